package harness

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"peregrine/internal/testworld/poll"
)

// ClusterOptions describe a Cluster.
type ClusterOptions struct {
	Seat      Seat
	Size      int
	Config    string // is added to the configuration of each server
	JetStream string // is added to the block jetstream
	Without   []int  // these servers have no JetStream
	Cuttable  bool   // all connections between servers pass the test, so that Cut works

	Host func(i int) string // the IP address of server i; nil: a loopback address

	// A test may change the following options before each Start.

	// Unlisted servers are missing from the routes of the others, so a new cluster does not wait for them.
	Unlisted []int

	Other   []int                             // these servers are of the other seat
	Command func(i int) []string              // runs server i instead of the seat's program; may be nil
	Edit    func(i int, config string) string // changes the configuration of server i; may be nil
}

// Cluster is a cluster of server processes with JetStream. Server i has the name "n<i>" and keeps its ports and its
// directory across restarts. Only the goroutine of the test may start, stop and cut servers.
type Cluster struct {
	ClusterOptions
	Servers []*Server // the latest process of each server; nil before its first start

	t       *testing.T
	dir     string
	clients []string // addresses
	routes  []string
	pages   []string
	links   *links // nil unless Cuttable
}

// NewCluster prepares a cluster and starts no server.
func NewCluster(t *testing.T, o ClusterOptions) *Cluster {
	t.Helper()
	c := &Cluster{ClusterOptions: o, Servers: make([]*Server, o.Size), t: t, dir: t.TempDir()}
	host := OwnAddress()
	for i := range o.Size {
		own := host
		if o.Host != nil {
			own = o.Host(i)
		}
		free := func() string { return FreeAddress(t, own) }
		c.clients, c.routes, c.pages = append(c.clients, free()), append(c.routes, free()), append(c.pages, free())
	}
	if o.Cuttable {
		c.links = newLinks(t, host, c.routes)
	}
	return c
}

// StartCluster starts all servers of a new cluster and waits until they are healthy.
func StartCluster(t *testing.T, o ClusterOptions) *Cluster {
	t.Helper()
	c := NewCluster(t, o)
	c.Start(c.All()...)
	c.AwaitHealth(c.All()...)
	if c.Seat == Reference {
		c.AwaitRoutes()
	}
	return c
}

// All returns the numbers of all servers except for the given ones.
func (c *Cluster) All(except ...int) (all []int) {
	for i := range c.Size {
		if !slices.Contains(except, i) {
			all = append(all, i)
		}
	}
	return all
}

// Dir returns the store_dir of server i.
func (c *Cluster) Dir(i int) string { return filepath.Join(c.dir, fmt.Sprint("n", i)) }

// URL returns the client addresses of the given servers in the form that clients expect.
func (c *Cluster) URL(servers ...int) string {
	var urls []string
	for _, i := range servers {
		urls = append(urls, "nats://"+c.clients[i])
	}
	return strings.Join(urls, ",")
}

func (c *Cluster) config(i int) string {
	routes, advertise := slices.Clone(c.routes), ""
	if c.links != nil {
		routes, advertise = slices.Clone(c.links.addresses), fmt.Sprintf("advertise: %q", c.links.addresses[i])
		routes[i] = c.routes[i]
	}
	if !slices.Contains(c.Unlisted, i) {
		for _, unlisted := range c.Unlisted {
			routes[unlisted] = ""
		}
		routes = slices.DeleteFunc(routes, func(address string) bool { return address == "" })
	}
	jetStream := fmt.Sprintf("jetstream { store_dir: %q\n%s }", c.Dir(i), c.JetStream)
	if slices.Contains(c.Without, i) {
		jetStream = ""
	}
	// Leaders stay where they are, unless the test has a block peregrine of its own.
	if c.Seat == Peregrine && !slices.Contains(c.Other, i) && c.Command == nil {
		jetStream += "\nperegrine { no_leader_balancing: true }"
	}
	return fmt.Sprintf(`server_name: n%d
listen: %q
http: %q
%s
cluster { name: C, listen: %q, routes: ["nats://%s"]
%s }
%s
`, i, c.clients[i], c.pages[i], jetStream, c.routes[i], strings.Join(routes, `", "nats://`), advertise, c.Config)
}

// Launch runs server i, and does not wait for it.
func (c *Cluster) Launch(i int) *Server {
	c.t.Helper()
	seat, config := c.Seat, c.config(i)
	if slices.Contains(c.Other, i) {
		seat = Peregrine + Reference - seat
	}
	if c.Edit != nil {
		config = c.Edit(i, config)
	}
	if err := os.WriteFile(c.Dir(i)+".conf", []byte(config), 0o600); err != nil {
		c.t.Fatal(err)
	}
	command := []string{Binary(c.t, seat)}
	if c.Command != nil {
		command = c.Command(i)
	}
	command = slices.Concat(command, []string{"-c", c.Dir(i) + ".conf"})
	c.Servers[i] = Run(c.t, seat, slices.Concat(command, engineFlags(seat, command))...)
	return c.Servers[i]
}

// Start starts servers and waits until they accept clients.
func (c *Cluster) Start(servers ...int) {
	c.t.Helper()
	for _, i := range servers {
		c.Launch(i)
	}
	for _, i := range servers {
		if _, err := c.Servers[i].awaitReady(); err != nil {
			c.t.Fatal(err)
		}
		if c.links != nil {
			c.links.identify(i, Page(c.t, c.Servers[i], "/varz")["server_id"].(string))
		}
	}
}

// Kill ends servers with SIGKILL, all at once.
func (c *Cluster) Kill(servers ...int) { c.end(syscall.SIGKILL, servers) }

// Stop shuts servers down, all at once.
func (c *Cluster) Stop(servers ...int) { c.end(os.Interrupt, servers) }

// StopInTurn shuts all servers down, one after the other, so that each one writes its checkpoints. If they stop at once, a leader
// may begin a hand-over that nobody commits, and then leaves its newest changes in the log.
func (c *Cluster) StopInTurn() {
	for _, i := range c.All() {
		c.Stop(i)
	}
}

func (c *Cluster) end(sig os.Signal, servers []int) {
	for _, i := range servers {
		select {
		case <-c.Servers[i].exited:
			c.t.Errorf("n%d died by itself\n%s", i, c.Servers[i].Log.Tail(60))
		default:
		}
		c.Servers[i].Signal(sig)
	}
	for _, i := range servers {
		c.Servers[i].Exit()
	}
}

// Pause freezes server i, see Server.Pause.
func (c *Cluster) Pause(i int) (resume func()) { return c.Servers[i].Pause() }

// Pause freezes the server with SIGSTOP until the returned function is called.
func (s *Server) Pause() (resume func()) {
	send := func(sig os.Signal) {
		if err := s.cmd.Process.Signal(sig); err != nil {
			s.tb.Errorf("process %d: %v: %v", s.PID(), sig, err)
		}
	}
	send(syscall.SIGSTOP)
	Poll(s.tb, fmt.Sprintf("process %d stands still", s.PID()), func() bool { return !awake(s.PID()) })
	return func() { send(syscall.SIGCONT) }
}

// awake reports whether a thread of a process runs or may wake up. After a SIGSTOP, all threads go on until the one with the signal gets a
// processor. Without /proc the result is false.
func awake(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid)) // the pattern is valid
	return slices.ContainsFunc(threads, func(name string) bool {
		status, _ := os.ReadFile(name) // the thread may have ended
		return strings.Contains(string(status), "State:\tR") || strings.Contains(string(status), "State:\tS")
	})
}

// Wipe deletes the directory of a server that is not running.
func (c *Cluster) Wipe(i int) {
	if err := os.RemoveAll(c.Dir(i)); err != nil {
		c.t.Fatal(err)
	}
}

// Cut stops all bytes between the given servers and the others until the returned function is called. As in a real
// partition, no connection is closed. Clients still reach all servers.
func (c *Cluster) Cut(servers ...int) (heal func()) {
	c.links.separate(servers)
	return func() { c.links.separate(nil) }
}

// Delay holds each read for d on the connections from one server to another that have carried marker. It replaces the previous
// delay, and needs Cuttable.
func (c *Cluster) Delay(from, to int, marker string, d time.Duration) {
	c.links.change(func() { c.links.delay = delay{from: from, to: to, marker: []byte(marker), time: d} })
}

// AwaitHealth waits until /healthz of each given server passes.
func (c *Cluster) AwaitHealth(servers ...int) {
	c.t.Helper()
	client := http.Client{Timeout: Patience}
	for _, i := range servers {
		healthy := poll.Within(Patience, 50*time.Millisecond, func() bool {
			r, err := client.Get("http://" + c.pages[i] + "/healthz")
			if err != nil {
				c.t.Fatalf("n%d: %v", i, err)
			}
			r.Body.Close()
			return r.StatusCode == http.StatusOK
		})
		if !healthy {
			c.t.Fatalf("n%d is not healthy: %v", i, Page(c.t, c.Servers[i], "/healthz?details=1"))
		}
	}
}

// AwaitRoutes waits until the servers have all routes of the default pool. A nats-server is healthy before that.
func (c *Cluster) AwaitRoutes() {
	c.t.Helper()
	const perPeer = 4 // the pool, and the route of the system account
	for _, s := range c.Servers {
		Poll(c.t, "all routes", func() bool { return Page(c.t, s, "/varz")["routes"].(float64) >= float64(perPeer*(c.Size-1)) })
	}
}
