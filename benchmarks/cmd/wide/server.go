package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/internal/base/machine/probe"
	"peregrine/internal/commands/bench"
)

// A server is a process that the run starts.
type server struct {
	name, dir  string
	command    []string
	cpus       []int  // nil: those of this process
	conf       string // all but names and ports
	port, http int
	cmd        *exec.Cmd
	exited     chan struct{}
}

// givenPorts makes freePort return no port twice in a run, which may start dozens of servers.
var givenPorts = map[int]bool{}

func freePort() int {
	for {
		port := int(must(netip.ParseAddrPort(must(bench.FreeAddress()))).Port())
		if !givenPorts[port] {
			givenPorts[port] = true
			return port
		}
	}
}

func (r *run) newServer(conf string) *server {
	name := nth("s", len(r.servers))
	s := &server{name: name, dir: filepath.Join(r.root, name), conf: conf + "\n" + r.conf, port: freePort(), http: freePort()}
	check(os.MkdirAll(s.dir, 0o700))
	if r.containerMiB > 0 {
		s.command = r.container(name)
	}
	if a := r.audience; a != nil {
		s.cpus = a.cpus
		if a.priorities {
			s.command = append(s.command, "chrt", "--other", "0")
		}
	}
	s.command = slices.Concat(s.command, []string{r.variant.Binary, "-c", s.write()}, r.variant.Args)
	r.servers = append(r.servers, s)
	return s
}

// launch starts one more server.
func (r *run) launch(conf string) *server {
	s := r.newServer(conf)
	s.start()
	return s
}

// single starts the first server and connects to it.
func (r *run) single(conf string) *server {
	s := r.launch(conf)
	r.nc = r.connect(s, r.login...)
	return s
}

// cluster starts servers with routes and connects to the first.
func (r *run) cluster(size int, conf func(i int) string) {
	var ports []int
	var routes string
	for i := range size {
		ports = append(ports, freePort())
		routes += fmt.Sprintf(`"nats://127.0.0.1:%d",`, ports[i])
	}
	for i, port := range ports {
		r.launch(fmt.Sprintf("cluster { name: c, listen: \"127.0.0.1:%d\", routes: [%s] }\n%s", port, routes, conf(i)))
	}
	for _, s := range r.servers {
		r.awaitSlowly("routes", func() bool { return s.number("/routez", "num_routes") >= 4*(size-1) })
	}
	r.nc = r.connect(r.servers[0], r.login...)
}

// jet starts a server with JetStream for each replica, and the streams of the bystanders.
func (r *run) jet(keys string) {
	if r.variant.Sync != "" {
		keys += fmt.Sprintf("\nsync_interval: %q", r.variant.Sync)
	}
	if slices.ContainsFunc(r.kinds, func(k *kind) bool { return k.user != "" }) {
		r.conf += "\n" + twoAccounts
	}
	conf := func(i int) string {
		return fmt.Sprintf("jetstream {\nstore_dir: %q\n%s\n}", filepath.Join(r.root, nth("store", i)), keys)
	}
	if r.replicas == 1 {
		r.single(conf(0))
	} else {
		r.cluster(r.replicas, conf)
	}
	r.joinJet()
	r.createQuietStreams()
}

func (r *run) joinJet() {
	for _, s := range r.servers {
		r.awaitSlowly("health", func() bool { return strings.Contains(s.get("/healthz"), `"ok"`) })
	}
	r.js = must(jetstream.New(r.nc, jetstream.WithDefaultTimeout(patience)))
}

// restart ends all servers with a signal, and measures the time until they are healthy and test passes.
func (r *run) restart(phase string, signal syscall.Signal, test func()) {
	for _, s := range r.servers {
		s.stop(signal)
	}
	r.build(phase, func() int {
		for _, s := range r.servers {
			s.start()
		}
		r.nc = r.connect(r.servers[0], r.login...)
		r.joinJet()
		test()
		return r.n
	})
	if r.audience != nil {
		r.createQuietStreams() // nats-server forgets streams in memory
	}
}

func (s *server) url() string { return nth("nats://127.0.0.1:", s.port) }

func (s *server) write() string {
	file := filepath.Join(s.dir, "server.conf")
	check(os.WriteFile(file, fmt.Appendf(nil, "server_name: %s\nlisten: \"127.0.0.1:%d\"\nhttp: \"127.0.0.1:%d\"\n%s\n",
		s.name, s.port, s.http, s.conf), 0o600))
	return file
}

func (s *server) start() {
	log := must(os.OpenFile(filepath.Join(s.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600))
	defer log.Close()
	cmd, exited := exec.Command(s.command[0], s.command[1:]...), make(chan struct{})
	cmd.Stdout, cmd.Stderr = log, log
	probe.DieWithParent(cmd)
	check(probe.OnCPUs(s.cpus, cmd.Start))
	s.cmd, s.exited = cmd, exited
	go func() { cmd.Wait(); close(exited) }()
	for end := time.Now().Add(setUpLimit); s.running() && time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		if c, err := net.Dial("tcp", nth("127.0.0.1:", s.port)); err == nil {
			c.Close()
			return
		}
	}
	check(errors.New("the server does not listen"))
}

func (s *server) running() bool {
	select {
	case <-s.exited:
		return false
	default:
		return s.cmd != nil
	}
}

func (s *server) stop(signal syscall.Signal) {
	if s.running() {
		s.cmd.Process.Signal(signal)
		defer time.AfterFunc(setUpLimit, func() { s.cmd.Process.Kill() }).Stop()
		<-s.exited
	}
}

func (s *server) log() string { return readText(filepath.Join(s.dir, "log")) }

func (s *server) lastLines(n int) string {
	lines := strings.Split(strings.TrimSpace(s.log()), "\n")
	return strings.Join(lines[max(len(lines)-n, 0):], " | ")
}

var web = &http.Client{Timeout: patience, Transport: &http.Transport{DisableCompression: true}}

// get returns a monitoring page, or nothing.
func (s *server) get(path string) string {
	response, err := web.Get(nth("http://127.0.0.1:", s.http) + path)
	if err != nil {
		return ""
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return string(text)
}

// after returns the number that follows a key, or 0.
func after(text, key string) (n float64) {
	if _, rest, ok := strings.Cut(text, key); ok {
		if end := strings.IndexAny(rest, ",\n}"); end >= 0 {
			rest = rest[:end]
		}
		fmt.Sscan(rest, &n)
	}
	return n
}

// number returns the first field of that name in a monitoring page.
func (s *server) number(path, name string) int { return int(after(s.get(path), `"`+name+`":`)) }

// usage is the CPU time so far, and the peaks of memory in bytes.
type usage struct {
	cpu               time.Duration
	resident, private int64
}

// usage estimates the peak of private memory, which the kernel does not record: it is the resident peak less the present pages of files.
func (s *server) usage() usage {
	if !s.running() {
		return usage{}
	}
	pid := s.cmd.Process.Pid
	now, peak, _ := probe.ReadMemory(pid)
	return usage{must(probe.ExactCPU(pid)), peak, probe.ReadPrivateMemory(pid) + max(peak-now, 0)}
}

func (s *server) resetPeak() {
	if s.running() {
		_ = probe.ResetPeak(s.cmd.Process.Pid)
	}
}
