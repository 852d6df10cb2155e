package bench

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"peregrine/internal/base/machine"
	"peregrine/internal/base/machine/probe"
)

// Target is a server under load.
type Target struct {
	// These are for a server of --url, see guest.go.
	scope     string // ends the names of streams, and the first token of each subject but inboxes
	jetStream bool

	Name     string // seat name in reports
	Addr     string // host:port
	PID      int    // 0: unknown, so there are no figures about the process
	TLS      *tls.Config
	Dir      string                                                       // folder for the files of a run, on the disk of the server's streams; "": none
	data     string                                                       // the server's store_dir; "": none
	web      string                                                       // host:port for WebSocket; "": clients do not speak it
	mqtt     string                                                       // host:port for MQTT; "": there is none
	far      *Target                                                      // the other server of the cluster; nil: none
	join     func(ctx context.Context, extra ...string) (*process, error) // starts that server; nil: it is there
	leafs    string                                                       // host:port for leaf nodes; "": there is none
	routes   string                                                       // host:port for the other servers of the cluster; "": there is none
	members  []*process                                                   // all servers with replicated streams, this one first; nil: there is no such cluster
	restart  func(ctx context.Context, member int) (*process, error)      // starts a member that has ended; the caller ends the new process
	proxies  *proxies                                                     // carry the connections between the members; nil: there are none
	httpAuth *httpAuth                                                    // nil: the scenario is of another group
	hub      *hub                                                         // nil: the scenario has no edges
	profiler string                                                       // host:port of its profiles; may be empty
	pages    []string                                                     // host:port for monitoring, of all servers; may be empty
	// Wire marks the relay. It does not look at messages, so stamps have no
	// meaning.
	Wire  bool
	login login
	// segment is the largest TCP segment in bytes that clients accept; 0: the system's. On loopback
	// that is 64 KiB, and the system then buffers megabytes for each connection.
	segment int
	// Patience is the time for which the server may stay silent; 0:
	// defaultPatience.
	Patience time.Duration
	exit     <-chan struct{} // closed when the process has ended; nil if the benchmark has not started it
	why      func() string   // returns the last output of the process
}

func (t *Target) patience() time.Duration {
	if t.Patience > 0 {
		return t.Patience
	}
	return defaultPatience
}

// Command describes how to start a server.
type Command struct {
	Name      string // seat name in reports
	Path      string
	Lead      []string // arguments before the listen address
	Args      []string // arguments after it
	Env       []string // added to the environment
	CPUs      []int    // the server is pinned to these; empty: all CPUs
	Peregrine bool     // accepts Peregrine's own flags
	Version   string   // output of --version
}

// process is a started server.
type process struct {
	Target
	cmd  *exec.Cmd
	done chan struct{}
	tail *tailBuffer
	page string // host:port for monitoring; "": unknown
}

// startTimeout is the time within which a server has to accept clients. With full streams it takes long.
const startTimeout = time.Minute

// start starts c on a free loopback port. It returns when the server accepts
// clients.
func (c Command) start(ctx context.Context, extra ...string) (*process, error) {
	var err error
	for range 3 { // another process may take the port before the server does
		var p *process
		if p, err = c.startOnce(ctx, extra); err == nil {
			return p, nil
		}
		if ctx.Err() != nil || errors.Is(err, exec.ErrNotFound) {
			break
		}
	}
	return nil, err
}

func (c Command) startOnce(ctx context.Context, extra []string) (*process, error) {
	port, err := freePort()
	if err != nil {
		return nil, err
	}
	return c.launch(ctx, slices.Concat(c.Lead, []string{"-a", "127.0.0.1", "-p", strconv.Itoa(port)}, c.Args, extra), port)
}

// launch runs c with exactly these arguments, and returns when it accepts connections on the loopback port.
func (c Command) launch(ctx context.Context, args []string, port int) (*process, error) {
	cmd := exec.Command(c.Path, args...)
	cmd.Env = append(os.Environ(), c.Env...)
	tail := &tailBuffer{}
	cmd.Stdout, cmd.Stderr = tail, tail
	probe.DieWithParent(cmd)
	p := &process{cmd: cmd, done: make(chan struct{}), tail: tail}
	started := make(chan error)
	go p.run(c.CPUs, started)
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start %s: %w", c.Name, err)
	}
	p.Target = Target{
		Name: c.Name, PID: cmd.Process.Pid, exit: p.done, why: tail.last,
		Addr: net.JoinHostPort("127.0.0.1", strconv.Itoa(port)),
	}
	if err := p.awaitReady(ctx, p.Addr); err != nil {
		p.stop()
		return nil, err
	}
	return p, nil
}

// run starts the server, sends the result to started, and waits for the server's end. It keeps its thread meanwhile: Linux sends the
// signal of dieWithParent when the starting thread ends, and giveWay ends threads.
func (p *process) run(cpus []int, started chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer close(p.done)
	err := probe.OnCPUs(cpus, p.cmd.Start)
	started <- err
	if err == nil {
		p.cmd.Wait()
	}
}

// awaitReady returns when the server accepts connections at address.
func (p *process) awaitReady(ctx context.Context, address string) error {
	deadline := time.NewTimer(startTimeout)
	defer deadline.Stop()
	for {
		if c, err := net.DialTimeout("tcp", address, time.Second); err == nil {
			c.Close()
			return nil
		}
		select {
		case <-p.done:
			return fmt.Errorf("%s ended at once: %s", p.Name, p.tail.last())
		case <-deadline.C:
			return fmt.Errorf("%s does not listen on %s after %v: %s", p.Name, address, startTimeout, p.tail.last())
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// stop ends the server, first by a signal that it can handle, and waits until
// it has ended.
func (p *process) stop() {
	p.cmd.Process.Signal(machine.Terminate)
	select {
	case <-p.done:
	case <-time.After(3 * time.Second):
		p.cmd.Process.Kill()
		<-p.done
	}
}

// tailBuffer keeps the last 4 KiB of a server's output.
type tailBuffer struct {
	mu sync.Mutex
	b  []byte
}

func (t *tailBuffer) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.b = append(t.b, b...)
	if drop := len(t.b) - 4096; drop > 0 {
		t.b = append(t.b[:0], t.b[drop:]...)
	}
	return len(b), nil
}

// last returns the final lines, for an error message.
func (t *tailBuffer) last() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	lines := bytes.Split(bytes.TrimSpace(t.b), []byte("\n"))
	if len(lines) > 3 {
		lines = lines[len(lines)-3:]
	}
	if len(lines[0]) == 0 {
		return "it wrote nothing"
	}
	return string(bytes.Join(lines, []byte(" | ")))
}

// identify asks the binary for its version.
func (c *Command) identify(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, c.Path, "--version").Output()
	if err != nil {
		return fmt.Errorf("%s --version: %w", c.Path, err)
	}
	line, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	c.Version = line
	c.Peregrine = strings.Contains(line, "peregrine")
	if c.Name == "" {
		c.Name = "nats-server"
		if c.Peregrine {
			c.Name = "peregrine"
		}
	}
	return nil
}
