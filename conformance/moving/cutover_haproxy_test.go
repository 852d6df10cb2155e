package moving

import (
	"cmp"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

var proxiedAccounts = []string{"A", "B", "C"}

// proxiedMove has two clusters with TLS behind HAProxy.
type proxiedMove struct {
	t               *testing.T
	old, ours       *harness.Cluster
	cert            string
	clients, leaves string   // the addresses of the endpoint
	flags           []string // of the command
}

func newProxiedMove(t *testing.T) *proxiedMove {
	free := func() string { return harness.FreeAddress(t, "127.0.0.1") }
	cert, key := harness.Certificate(t)
	m := &proxiedMove{t: t, cert: cert, clients: free(), leaves: free()}
	secure := fmt.Sprintf("tls { cert_file: %q, key_file: %q, timeout: 30 }\n", cert, key)
	common := secure + `accounts { "$SYS" { users: [{user: admin, password: x}] }` + "\n"
	for _, name := range proxiedAccounts {
		common += fmt.Sprintf("%s { jetstream: enabled, users: [{user: %[1]s, password: x}] }\n", name)
	}
	var clientServers, leafServers string
	start := func(seat harness.Seat, side, state string) *harness.Cluster {
		return harness.StartCluster(t, harness.ClusterOptions{Seat: seat, Size: 3, Config: common + "}\n", JetStream: "domain: hub",
			Edit: func(i int, config string) string {
				clients, leaves := free(), free()
				clientServers += fmt.Sprintf(" server nats-%s%d %s %s\n", side, i, clients, state)
				leafServers += fmt.Sprintf(" server nats-%s%d %s %s\n", side, i, leaves, state)
				config = regexp.MustCompile(`(?m)^listen: .*`).ReplaceAllString(config, fmt.Sprintf("listen: %q", clients))
				config = strings.Replace(config, "name: C,", "name: "+side+", no_advertise: true,", 1)
				if seat == harness.Reference && *keptSource != "" {
					dir := filepath.Join(*keptSource, fmt.Sprint(i))
					config = regexp.MustCompile(`store_dir: .*`).ReplaceAllLiteralString(config, fmt.Sprintf("store_dir: %q", dir))
				}
				return config + fmt.Sprintf("leafnodes { listen: %q, no_advertise: true, %s }\n", leaves, secure)
			}})
	}
	m.old = start(harness.Reference, "old", "")
	m.ours = start(harness.Peregrine, "new", "disabled")

	dir, err := os.MkdirTemp("", "haproxy") // the path of a socket must be short
	harness.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	socket := filepath.Join(dir, "admin")
	config := fmt.Sprintf("global\n maxconn 200\n stats socket %s level admin\ndefaults\n mode tcp\n timeout connect 30s\n"+
		" timeout client 10m\n timeout server 10m\nlisten clients\n bind %s\n%slisten leaves\n bind %s\n%s",
		socket, m.clients, clientServers, m.leaves, leafServers)
	haproxy, _ := exec.LookPath("haproxy")
	harness.Run(t, harness.Reference, cmp.Or(haproxy, "/usr/sbin/haproxy"), "-db", "-f", harness.File(t, "haproxy.cfg", config))
	harness.Poll(t, "HAProxy", func() bool {
		conn, err := net.Dial("tcp", m.clients)
		return err == nil && conn.Close() == nil
	})

	var file string
	for i, name := range proxiedAccounts {
		file += fmt.Sprintf("%s { from: %q, to: %q }\n", name, login(m.old.Servers[i], name), login(m.ours.Servers[i], name))
	}
	script, err := filepath.Abs("../../packaging/haproxy-switch")
	harness.Must(t, err)
	command := fmt.Sprintf("%q %q ", script, socket)
	m.flags = []string{"--accounts", harness.File(t, "accounts.conf", file), "--from-tlsca", cert, "--to-tlsca", cert,
		"--system", login(m.old.Servers[0], "admin"), "--system-tlsca", cert, "--state", filepath.Join(dir, "state.json"),
		"--close", command + "none", "--open", command + "new", "--undo", command + "old", "--max-pause", "1m"}
	return m
}

func (m *proxiedMove) login(account string) []nats.Option {
	return []nats.Option{nats.UserInfo(account, "x"), nats.RootCAs(m.cert)}
}

func (m *proxiedMove) connect(side *harness.Cluster, account string) *client {
	return &client{m.t, harness.Connect(m.t, side.Servers[0], m.login(account)...)}
}

func (m *proxiedMove) run(more ...string) {
	m.t.Helper()
	m.finish(startMigrate(m.t, "", "", append(more, m.flags...)...))
}

func (m *proxiedMove) finish(run *harness.Server) string {
	m.t.Helper()
	out := finish(m.t, run, 0)
	m.t.Log(regexp.MustCompile(`(?m)^.* copied\n`).ReplaceAllString(out, ""))
	return out
}

// Account A has Go clients, B has a JavaScript client, and C has a leaf node with a client and a stream that the hub sources.
func TestCutoverBehindHAProxy(t *testing.T) {
	t.Parallel()
	script := filepath.Join(harness.Node(t, "../jetstream/clients/testdata/package.json"), "cutover.mjs")
	source, err := os.ReadFile("testdata/cutover.mjs")
	harness.Must(t, err)
	harness.Must(t, os.WriteFile(script, source, 0o644))
	m := newProxiedMove(t)
	leaf := harness.Start(t, harness.Reference, "-c", harness.File(t, "leaf.conf", fmt.Sprintf(`server_name: edge
jetstream { store_dir: %q, domain: edge }
leafnodes { remotes: [{url: "tls://C:x@%s", tls { ca_file: %q, timeout: 30 }}] }`, t.TempDir(), m.leaves, m.cert)))
	edge := &client{t, harness.Connect(t, leaf)}
	edge.stream("READINGS", "")

	a, b, c := m.connect(m.old, "A"), m.connect(m.old, "B"), m.connect(m.old, "C")
	a.stream("LOG", `,"num_replicas":3`)
	a.stream("JOBS", `,"num_replicas":3,"retention":"workqueue"`)
	b.stream("SCRIPT", `,"num_replicas":3`)
	b.api("CONSUMER.CREATE.SCRIPT.reader",
		`{"stream_name":"SCRIPT","config":{"durable_name":"reader","ack_policy":"explicit","ack_wait":1000000000}}`)
	c.api("STREAM.CREATE.HUB", `{"name":"HUB","num_replicas":3,"sources":[{"name":"READINGS","external":{"api":"$JS.edge.API"}}]}`)
	goLoad := startLiveLoad(t, m.clients, []string{"LOG", "JOBS"}, 10*time.Millisecond, m.login("A")...)
	edgeLoad := startLiveLoad(t, leaf.Addr, []string{"READINGS"}, 20*time.Millisecond)
	node := harness.Run(t, harness.Reference, "node", script, m.clients, m.cert, "B")
	node.Await("publishing to old")
	harness.Poll(t, "the first reading on the hub", func() bool { return c.lastSequence("HUB") > 0 })
	for _, admin := range []*client{a, b, c} {
		admin.Close()
	}

	m.run("--rehearse")
	m.run()
	m.old.Kill(m.old.All()...)

	node.Await("publishing to new")
	node.Signal(syscall.SIGTERM)
	published := node.Await(`consumed all (\d+)`)[1]
	if stored := m.connect(m.ours, "B").lastSequence("SCRIPT"); published != fmt.Sprint(stored) {
		t.Errorf("JavaScript has published %s messages, and the target has %d", published, stored)
	}
	goLoad.check(m.connect(m.ours, "A"))
	edgeLoad.check(edge)
	hub := &liveStream{name: "HUB", acked: edgeLoad.streams[0].acked}
	hub.checkStored(m.connect(m.ours, "C"))
}

var (
	soakMegabytes = flag.Int("megabytes", 2000, "the size of all streams of TestCutoverOfManyStreams with SOAK=1")
	loadAfter     = flag.Int("load-after", 0, "with SOAK=1, TestCutoverOfManyStreams copies so many streams before its publishers start")
	keptSource    = flag.String("keep", "", "a directory in which TestCutoverOfManyStreams keeps its filled source for further runs")
)

// With SOAK=1, this moves 100 streams with 2 GB under 2,000 messages a second, and limits the pause. That needs an idle machine.
func TestCutoverOfManyStreams(t *testing.T) {
	soak := os.Getenv("SOAK") != ""
	streams, backlog := 6, 10
	if soak {
		streams, backlog = 100, *soakMegabytes*10/16
	} else {
		t.Parallel()
	}
	m := newProxiedMove(t)
	names := map[string][]string{}
	for i := range streams {
		account, name := proxiedAccounts[i%3], fmt.Sprint("S", i)
		c := m.connect(m.old, account)
		c.stream(name, `,"num_replicas":3`)
		c.pour(name, backlog-int(c.lastSequence(name)), 16000)
		for _, earlier := range c.names("CONSUMER.NAMES."+name, "consumers") {
			c.remove("CONSUMER", "."+name, earlier)
		}
		c.Close()
		names[account] = append(names[account], name)
	}
	loads := map[string]*liveLoad{}
	for account, list := range names {
		loads[account] = newLiveLoad(t, m.clients, list, m.login(account)...)
	}
	published := func() (n int) {
		for _, load := range loads {
			for _, s := range load.streams {
				acked, _ := s.counts()
				n += acked
			}
		}
		return n
	}
	t.Log("the source is filled")
	startLoads := func() {
		for _, load := range loads {
			load.start(50 * time.Millisecond)
		}
	}
	if *loadAfter == 0 {
		startLoads()
	}
	run := startMigrate(t, "", "", m.flags...)
	if *loadAfter > 0 {
		m.awaitSnapshots(*loadAfter)
		startLoads()
	}
	before := published()
	begun := time.Now()
	run.Log.Await("closing the endpoint", 10*harness.Patience) // finish reports a failure
	rate := float64(published()-before) / time.Since(begun).Seconds()
	t.Logf("%.0f messages a second during the copy of %v", rate, time.Since(begun).Round(time.Second))
	pause, err := time.ParseDuration(regexp.MustCompile(`was closed for (\S+)\.`).FindStringSubmatch(m.finish(run))[1])
	harness.Must(t, err)
	if soak && (pause > 3*time.Second || rate < 1900) {
		t.Errorf("the endpoint was closed for %v at %.0f messages a second", pause, rate)
	}
	if *keptSource != "" {
		m.old.Stop(m.old.All()...)
	} else {
		m.old.Kill(m.old.All()...)
	}
	for _, load := range loads {
		load.stop()
	}
	for account, load := range loads {
		load.check(m.connect(m.ours, account))
	}
}

func (m *proxiedMove) awaitSnapshots(count int) {
	reached := poll.WithBackoff(10*harness.Patience, pauseMax, func() bool {
		completed := 0
		for _, server := range m.old.Servers {
			completed += server.Log.Count("Completed snapshot")
		}
		return completed >= count
	})
	if !reached {
		m.t.Fatalf("the source has not completed %d snapshots", count)
	}
}
