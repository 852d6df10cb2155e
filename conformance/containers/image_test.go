//go:build containers

package containers

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sys/unix"

	"peregrine/conformance/harness"
	"peregrine/conformance/manual"
)

// A site has three images, and a network for their containers.
type site struct {
	built, archived, previous string // by make image, by make package, and with the program of the last release
	network, subnet           string // subnet has the first three numbers of its addresses
	version                   string
	namespaces                sync.Map // the path of each server's network namespace, by its host name
}

func TestImage(t *testing.T) {
	s := newSite(t)
	t.Run("both ways give the same settings", func(t *testing.T) {
		for _, field := range []string{"User", "Volumes", "ExposedPorts", "Entrypoint", "Cmd"} {
			if built, archived := inspect(t, s.built, ".Config."+field), inspect(t, s.archived, ".Config."+field); built != archived {
				t.Errorf("%s is %s in the Dockerfile, and %s in the archive", field, built, archived)
			}
		}
	})
	t.Run("one server", func(t *testing.T) { s.oneServer(t, s.built) })
	t.Run("one server from the archive", func(t *testing.T) { s.oneServer(t, s.archived) })
	t.Run("three servers", s.threeServers)
}

func newSite(t *testing.T) *site {
	s := &site{built: "localhost/" + own("built"), archived: "localhost/" + own("archived"), previous: "localhost/" + own("previous")}
	for _, image := range []string{s.built, s.archived, s.previous} {
		removeAtEnd(t, "image", image)
	}
	p := manual.Open(t, "docs/installing.md", "Containers")
	s.version = regexp.MustCompile(`peregrine (\d+\.\d+\.\d+)`).FindStringSubmatch(p.Shell("peregrine --version"))[1]
	p.Shell("make image DOCKER=podman IMAGE=" + s.built)

	released := "localhost/peregrine:" + s.version
	if _, err := tryPodman("image", "exists", released); err == nil {
		t.Fatalf("loading the archive would replace your image %s: rename it first", released)
	}
	p.Shell("make package FORMATS=oci ARCHES=" + runtime.GOARCH + " && podman load -i built/packages/*.oci.tar")
	podman(t, "tag", released, s.archived)
	podman(t, "untag", released, released)

	previous, ok := harness.PreviousBinary(t)
	if !ok {
		t.Fatal("this checkout has no history with the last release: name its program in PREVIOUS_BIN")
	}
	script := filepath.Join(manual.Root(t), "packaging/image")
	p.Shell(fmt.Sprintf("%q podman %q %q %s", script, previous, harness.File(t, "no-roots.crt", ""), s.previous))

	s.createNetwork(t)
	return s
}

func (s *site) createNetwork(t *testing.T) {
	s.network = own("network")
	removeAtEnd(t, "network", s.network)
	podman(t, "network", "create", "--internal", "--disable-dns", s.network)
	s.subnet = strings.TrimSuffix(podman(t, "network", "inspect", "--format", "{{(index .Subnets 0).Subnet}}", s.network), "0/24")
}

func (s *site) address(n int) string { return fmt.Sprint(s.subnet, 10+n) }

// start runs server n with a volume that outlasts it, and with the restrictions that docs/installing.md recommends.
func (s *site) start(t *testing.T, n int, image string, options []string, args ...string) (name string) {
	t.Helper()
	name = own(fmt.Sprint("n", n))
	if _, err := tryPodman("volume", "exists", name); err != nil {
		removeAtEnd(t, "volume", name)
	}
	run(t, name, slices.Concat([]string{
		"--network", s.network, "--ip", s.address(n), "--volume", name + ":/var/lib/peregrine",
		"--read-only", "--read-only-tmpfs=false", "--cap-drop", "all", "--security-opt", "no-new-privileges",
		"--memory", "256m", "--cpus", "0.5", "--pids-limit", "128",
	}, options, []string{image}, args)...)
	s.locate(t, n, name)
	return name
}

// locate notes the network namespace of server n, which changes with each start.
func (s *site) locate(t *testing.T, n int, name string) {
	s.namespaces.Store(fmt.Sprint("n", n), inspect(t, name, ".NetworkSettings.SandboxKey"))
}

// Dial connects to an address such as n1:4222. This machine has no route into the internal network, so Dial uses the loopback
// interface of that server's container.
func (s *site) Dial(_, address string) (conn net.Conn, err error) {
	host, port, _ := strings.Cut(address, ":")
	path, ok := s.namespaces.Load(host)
	if !ok {
		return nil, fmt.Errorf("%s is no server of the test", host)
	}
	namespace, err := os.Open(path.(string))
	if err != nil {
		return nil, err
	}
	defer namespace.Close()
	var dialling sync.WaitGroup
	dialling.Go(func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		if err = unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err == nil {
			conn, err = net.DialTimeout("tcp", "127.0.0.1:"+port, 10*time.Second)
		}
	})
	dialling.Wait()
	return conn, err
}

// page returns a monitoring page of server n, or "" if it gives none.
func (s *site) page(n int, path string) string {
	dial := func(_ context.Context, network, address string) (net.Conn, error) { return s.Dial(network, address) }
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	response, err := client.Get(fmt.Sprint("http://n", n, ":8222", path))
	if err != nil {
		return ""
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return string(body)
}

func (s *site) awaitHealth(t *testing.T, servers ...int) {
	t.Helper()
	for _, n := range servers {
		harness.Poll(t, fmt.Sprint("the health of server ", n), func() bool { return strings.Contains(s.page(n, "/healthz"), `"ok"`) })
	}
}

func (s *site) oneServer(t *testing.T, image string) {
	start := func() string {
		name := s.start(t, 1, image, nil, "-c", "/etc/peregrine/peregrine.conf", "-js")
		s.awaitHealth(t, 1)
		return name
	}
	name := start()
	if image == s.built { // Podman 4.3 reads a health check only from Docker's format
		podman(t, "healthcheck", "run", name)
	}
	podman(t, "exec", name, "/peregrine", "healthcheck", "http://127.0.0.1:8222")

	process := "/proc/" + inspect(t, name, ".State.Pid")
	for file, pattern := range map[string]string{
		"/status":  `(?s)Uid:\s+10001\s.*CapEff:\s+0+\n.*Seccomp:\s+2\n`,
		"/mounts":  `(?m)^\S+ / \S+ ro,`,
		"/environ": `STATE_DIRECTORY=/var/lib/peregrine`,
		"/root/etc/ssl/certs/ca-certificates.crt": `BEGIN CERTIFICATE`,
	} {
		if text, err := os.ReadFile(process + file); err != nil || !regexp.MustCompile(pattern).Match(text) {
			t.Errorf("%s does not match %s (%v):\n%.3000s", file, pattern, err, text)
		}
	}
	limit := regexp.MustCompile(`(?m)^peregrine_memory_limit_bytes (\S+)$`).FindStringSubmatch(s.page(1, "/metrics"))
	if limit == nil {
		t.Fatal("the server knows no limit of its memory")
	}
	if size, err := strconv.ParseFloat(limit[1], 64); err != nil || size > 256<<20 {
		t.Errorf("the server takes %s bytes for its limit (%v)", limit[1], err)
	}

	orders := s.newOrders(t, "n1")
	orders.publish(100)
	podman(t, "stop", "--time", "60", name)
	if status := inspect(t, name, ".State.ExitCode"); status != "0" {
		t.Errorf("the server has ended with status %s", status)
	}
	podman(t, "rm", name)
	start()
	orders.readBack()
}

// The servers have the configuration and the stop signal of compose.yaml. Server 3 begins with the last release.
func (s *site) threeServers(t *testing.T) {
	config := harness.File(t, "compose.conf", readFile(t, "packaging/compose.conf"))
	harness.Must(t, os.Chmod(config, 0o644))
	start := func(n int, image string) string {
		options := []string{
			"--env", fmt.Sprint("NAME=n", n), "--volume", config + ":/etc/peregrine/peregrine.conf:ro", "--stop-signal", "SIGUSR2",
		}
		for peer := 1; peer <= 3; peer++ {
			options = append(options, "--add-host", fmt.Sprint("n", peer, ":", s.address(peer)))
		}
		return s.start(t, n, image, options)
	}
	names := []string{1: start(1, s.built), 2: start(2, s.archived), 3: start(3, s.previous)}
	s.awaitHealth(t, 1, 2, 3)
	isCurrent := func() bool { return strings.Contains(s.page(3, "/"), "Peregrine "+s.version) }
	if isCurrent() {
		t.Fatalf("the last release has version %s too", s.version)
	}
	orders := s.newOrders(t, "n1", "n2", "n3")
	orders.publish(100)

	leader := orders.leader()
	podman(t, "kill", names[leader])
	orders.publish(100)
	podman(t, "start", names[leader])
	s.locate(t, leader, names[leader])
	s.awaitHealth(t, 1, 2, 3)

	podman(t, "stop", "--time", "40", names[3])
	if status := inspect(t, names[3], ".State.ExitCode"); status != "0" {
		t.Errorf("lame duck mode has ended with status %s", status)
	}
	podman(t, "rm", names[3])
	orders.publish(100)
	start(3, s.built)
	s.awaitHealth(t, 1, 2, 3)
	if !isCurrent() {
		t.Error("server 3 has not been updated")
	}

	podman(t, "kill", names[1]) // the updated server is now needed for a majority
	orders.publish(100)
	orders.readBack()
	for _, name := range names[2:] {
		if state := inspect(t, name, ".State.Status"); state != "running" {
			t.Errorf("%s is %s", name, state)
		}
	}
}

// orders is a stream whose messages have their sequence as their payload.
type orders struct {
	t    *testing.T
	js   jetstream.JetStream
	sent int
}

// newOrders creates the stream with a replica on each of the hosts.
func (s *site) newOrders(t *testing.T, hosts ...string) *orders {
	nc, err := nats.Connect(strings.Join(hosts, ","), nats.SetCustomDialer(s), nats.SkipHostLookup(),
		nats.Timeout(time.Minute), nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond))
	harness.Must(t, err)
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	harness.Must(t, err)
	o := &orders{t: t, js: js}
	o.retry("the stream", func(ctx context.Context) error {
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Replicas: len(hosts), Duplicates: time.Hour})
		return err
	})
	return o
}

func (o *orders) retry(what string, attempt func(context.Context) error) {
	o.t.Helper()
	harness.Poll(o.t, what, func() bool {
		ctx, cancel := context.WithTimeout(o.t.Context(), 5*time.Second)
		defer cancel()
		return attempt(ctx) == nil
	})
}

func (o *orders) publish(count int) {
	o.t.Helper()
	for range count {
		o.sent++
		text := strconv.Itoa(o.sent)
		o.retry("the acknowledgement of "+text, func(ctx context.Context) error {
			_, err := o.js.Publish(ctx, "ORDERS", []byte(text), jetstream.WithMsgID(text))
			return err
		})
	}
}

func (o *orders) stream() (stream jetstream.Stream) {
	o.t.Helper()
	o.retry("the info of the stream", func(ctx context.Context) (err error) {
		stream, err = o.js.Stream(ctx, "ORDERS")
		return err
	})
	return stream
}

// leader returns the number of the server that leads the stream.
func (o *orders) leader() int {
	n, err := strconv.Atoi(strings.TrimPrefix(o.stream().CachedInfo().Cluster.Leader, "n"))
	harness.Must(o.t, err)
	return n
}

// readBack fails the test unless the stream has each published message once, and in order.
func (o *orders) readBack() {
	o.t.Helper()
	stream := o.stream()
	if state := stream.CachedInfo().State; state.Msgs != uint64(o.sent) {
		o.t.Errorf("%d messages were acknowledged, and the stream has %+v", o.sent, state)
	}
	for seq := 1; seq <= o.sent; seq++ {
		var m *jetstream.RawStreamMsg
		o.retry(fmt.Sprint("message ", seq), func(ctx context.Context) (err error) {
			m, err = stream.GetMsg(ctx, uint64(seq))
			return err
		})
		if string(m.Data) != strconv.Itoa(seq) {
			o.t.Fatalf("message %d is %q", seq, m.Data)
		}
	}
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(manual.Root(t), name))
	harness.Must(t, err)
	return string(text)
}
