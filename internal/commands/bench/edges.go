package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/internal/base/machine/probe"
)

// In the scenarios of this group, a hub collects the streams of leaf nodes. The leaf nodes run the same program as the hub.
const groupEdges = "a hub and its edges"

const edgesBacklog = "edges-backlog"

var edgeScenarios = []*Scenario{
	{Name: "edges-fleet", Title: "500 leaf links into one stream with three replicas", Main: "cpu_us_per_msg", Group: groupEdges,
		replicas: true, AtLeast: 3 * time.Second, takes: 100 * time.Second, run: collectFleet(false),
		Doc: "Each link has a stream and a source. CPU and memory are those of the hub's three servers, at ten messages of 128 B a second " +
			"and link. A client fills the stream to a million messages. Then the hub gets one more source, changes its leader, and " +
			"restarts. Each time ends when the hub has a new message of every link, or after 30 s, and then counts with that time."},
	{Name: edgesBacklog, Title: "the same, but the million is the backlog of the links", Main: "backlog_us_per_msg", Group: groupEdges,
		replicas: true, AtLeast: 3 * time.Second, takes: 60 * time.Second, run: collectFleet(true),
		Doc: "All links catch up at once. On two cores nats-server needs about ten minutes for that, so it takes no part."},
	{Name: "edges-line", Title: "catch-up over 1 Mbit/s with a round trip of 100 ms", Main: "line_pct", Group: groupEdges,
		AtLeast: 10 * time.Second, takes: 14 * time.Second, run: catchUpOverLine,
		Doc: "A source copies a backlog of random messages of 4 KiB. A client of the hub asks a service of the edge 20 times a second. " +
			"A request fails after 5 s, and then counts with that time."},
}

func edgeMetrics() []Metric {
	return []Metric{
		{Name: "line_pct", Title: "goodput as a share of bandwidth", Short: "goodput", Unit: "%"},
		{Name: "failed_requests", Title: "requests that failed", Unit: "requests", Lower: true, Difference: true},
		{Name: "backlog_us_per_msg", Title: "hub's CPU per message of a backlog", Short: "CPU in a backlog", Unit: "µs", Lower: true},
		{Name: "copy_start_s", Title: "start until sourcing resumes", Short: "after a start", Unit: "s", Lower: true},
		{Name: "copy_leader_s", Title: "new leader until sourcing resumes", Short: "after a new leader", Unit: "s", Lower: true},
		{Name: "copy_source_s", Title: "one more source until sourcing resumes", Short: "after a new source", Unit: "s", Lower: true},
	}
}

// hubConfig returns the block with which a hub accepts leaf nodes. The edges do not talk to each other.
func hubConfig(address string) string {
	return fmt.Sprintf("leafnodes { listen: %q, no_advertise: true, isolate_leafnode_interest: true }\n", address)
}

// onceEdges is once for this group.
func (b *Bench) onceEdges(ctx context.Context, s *Scenario, c Command, o Options) (Result, error) {
	if s.replicas {
		return b.onceReplicated(ctx, s, c, o)
	}
	dir, err := os.MkdirTemp(b.Dir, "bench-*")
	if err != nil {
		return Result{}, err
	}
	defer os.RemoveAll(dir)
	port, err := freePort()
	if err != nil {
		return Result{}, err
	}
	p, err := c.startInDomain(ctx, dir, "hub", hubConfig(webAddress(port)))
	if err != nil {
		return Result{}, err
	}
	defer p.stop()
	p.Dir = dir
	p.hub = &hub{command: c, leafs: []string{webAddress(port)}}
	o.Patience = max(o.Patience, clusterPatience)
	return runScenario(ctx, s, &p.Target, o)
}

// hub has the facts that a scenario needs to start the edges of a server.
type hub struct {
	command Command
	leafs   []string // host:port of each server for leaf nodes
}

// startInDomain starts a server whose name is also its JetStream domain. more is the rest of its configuration.
func (c Command) startInDomain(ctx context.Context, dir, name, more string) (*process, error) {
	path := filepath.Join(dir, name)
	text := fmt.Sprintf("server_name: %s\njetstream { store_dir: %q, domain: %[1]s, max_file_store: 64GB }\n%[3]s", name, path, more)
	if err := os.WriteFile(path+".conf", []byte(text), 0o600); err != nil {
		return nil, err
	}
	return c.start(ctx, "-c", path+".conf")
}

const (
	fleetLinks    = 500
	fleetStored   = 1_000_000
	fleetInterval = 100 * time.Millisecond // between two messages of a link
	fleetPayload  = 128
	// recoveryMost bounds the wait after a change of the hub. On two cores nats-server needs minutes.
	recoveryMost = 30 * time.Second
	// linksPerProcess spares the machine 500 processes. Each link has its own account, stream, API prefix and connection, so the hub
	// sees no difference.
	linksPerProcess = 101
	collected       = "ALL"
	fillSubject     = "fill"
)

// edges is a hub with its edges. Its methods end the scenario at an error.
type edges struct {
	*queue
	processes []*process            // that the scenario has started
	clients   []jetstream.JetStream // a client of each link's account
	sent      uint64                // messages that the hub must store
	refusal   error                 // of the last request
}

func withEdges(r *run, scenario func(*edges)) error {
	f := new(edges)
	defer func() {
		for _, p := range f.processes {
			p.cmd.Process.Kill()
			<-p.done
		}
	}()
	return withQueue(r, func(q *queue) error {
		f.queue = q
		scenario(f)
		return nil
	})
}

// startEdges starts n links to the addresses, each with an empty stream, and waits until the hub reaches them.
func (f *edges) startEdges(n int, addresses []string) {
	urls := `"nats://` + strings.Join(addresses, `", "nats://`) + `"`
	for first := 0; first < n; first += linksPerProcess {
		var accounts, remotes strings.Builder
		last := min(first+linksPerProcess, n)
		for i := first; i < last; i++ {
			fmt.Fprintf(&accounts, "E%d { jetstream: enabled, users: [{user: e%[1]d, password: bench}], "+
				"mappings { \"$JS.e%[1]d.API.>\": \"$JS.API.>\" } }\n", i)
			fmt.Fprintf(&remotes, "{ urls: [%s], account: E%d }\n", urls, i)
		}
		p, err := f.target.hub.command.startInDomain(f.ctx, f.target.Dir, fmt.Sprint("site", first),
			fmt.Sprintf("accounts {\n%s}\nleafnodes { remotes: [\n%s] }\n", &accounts, &remotes))
		f.check(err)
		f.processes = append(f.processes, p)
		for i := first; i < last; i++ {
			f.clients = append(f.clients, f.connect(fmt.Sprintf("nats://e%d:bench@%s", i, p.Addr)))
		}
	}
	errs := make([]error, n)
	var creating sync.WaitGroup
	for i, js := range f.clients {
		creating.Go(func() {
			_, errs[i] = js.CreateStream(f.ctx, jetstream.StreamConfig{Name: "EDGE", Subjects: []string{edgeSubject(i)}})
		})
	}
	creating.Wait()
	f.check(errors.Join(errs...))
	for i := range n {
		f.await(fmt.Sprint("the link of edge ", i), func() bool { return f.answers(fmt.Sprintf("$JS.e%d.API.INFO", i), "") })
	}
}

func edgeSubject(i int) string { return fmt.Sprint("edge.", i) }

// answers reports whether the hub's client soon gets an answer that is no error.
func (f *edges) answers(subject, body string) bool {
	return f.answersWithin(time.Second, subject, body)
}

func (f *edges) answersWithin(limit time.Duration, subject, body string) bool {
	var answer struct{ Error *jetstream.APIError }
	m, err := f.js.Conn().Request(subject, []byte(body), limit)
	if err == nil {
		err = json.Unmarshal(m.Data, &answer)
	}
	f.refusal = err
	if answer.Error != nil {
		f.refusal = answer.Error
	}
	return f.refusal == nil
}

func (f *edges) await(what string, done func() bool) {
	for end := time.Now().Add(2 * f.Patience); !done(); f.check(f.pause(10 * time.Millisecond)) {
		if time.Now().After(end) {
			f.check(fmt.Errorf("%w: %s is missing after %v: %v", errSilent, what, 2*f.Patience, f.refusal))
		}
	}
}

// collect makes the first n edges the sources of the hub's stream. verb is CREATE or UPDATE.
func (f *edges) collect(verb string, n int) {
	sources := make([]string, n)
	for i := range sources {
		sources[i] = fmt.Sprintf(`{"name":"EDGE","external":{"api":"$JS.e%d.API"}}`, i)
	}
	config := fmt.Sprintf(`{"name":%q,"subjects":[%q],"num_replicas":%d,"sources":[%s]}`,
		collected, fillSubject, max(len(f.target.members), 1), strings.Join(sources, ","))
	f.await("the hub's stream", func() bool { return f.answersWithin(10*time.Second, "$JS.API.STREAM."+verb+"."+collected, config) })
}

// publish gives each of the first n edges a number of messages, without waiting for them.
func (f *edges) publish(n, each int) {
	payload := words(fleetPayload)
	for i, js := range f.clients[:n] {
		for range each {
			f.check(js.Conn().Publish(edgeSubject(i), payload))
		}
	}
	f.sent += uint64(n * each)
}

// stores reports whether the hub has a message with this sequence. An info would cost the hub a line for each source.
func (f *edges) stores(seq uint64) bool {
	return f.answers("$JS.API.STREAM.MSG.GET."+collected, fmt.Sprintf(`{"seq":%d}`, seq))
}

func (f *edges) awaitStored(seq uint64) {
	f.await(fmt.Sprint("message ", seq, " of the hub"), func() bool { return f.stores(seq) })
}

func (f *edges) info() (info *jetstream.StreamInfo) {
	f.await("the leader of the hub's stream", func() bool {
		ctx, cancel := context.WithTimeout(f.ctx, 2*time.Second)
		defer cancel()
		s, err := f.js.Stream(ctx, collected)
		if err == nil {
			info = s.CachedInfo()
		}
		return err == nil && (len(f.target.members) == 0 || (info.Cluster != nil && info.Cluster.Leader != ""))
	})
	return info
}

// copying runs work, which ends with new messages, and returns the time and the hub's CPU until the hub has stored them.
func (f *edges) copying(work func()) span {
	seen, err := f.across(func() error {
		work()
		f.awaitStored(f.sent)
		return nil
	})
	f.check(err)
	return seen
}

// collectFleet returns a scenario whose stored messages are the backlog of the links, or come from a client of the hub.
func collectFleet(asBacklog bool) func(*run) error {
	return func(r *run) error {
		return withEdges(r, func(f *edges) {
			n := max(int(fleetLinks*r.Scale), 2)
			f.startEdges(n+1, r.target.hub.leafs)
			f.collect("CREATE", n)
			f.copying(func() { f.publish(n, 1) })
			f.steady(n)

			rest := max(f.scaled(fleetStored)-int(f.sent), n)
			if asBacklog {
				r.values["backlog_us_per_msg"] = float64(f.copying(func() { f.publish(n, rest/n) }).exact.Microseconds()) / float64(rest/n*n)
			} else {
				f.store(rest - n)
				f.copying(func() { f.publish(n, 1) })
			}
			f.changeHub(n + 1)
		})
	}
}

// changeHub measures three changes. The first one makes n edges the sources.
func (f *edges) changeHub(n int) {
	start := time.Now()
	f.collect("UPDATE", n)
	f.publish(n, 1)
	f.recovery("copy_source_s", start)

	old := f.info().Cluster.Leader
	start = time.Now()
	f.await("the step-down", func() bool { return f.answers("$JS.API.STREAM.LEADER.STEPDOWN."+collected, "") })
	f.await("another leader", func() bool { return f.info().Cluster.Leader != old })
	f.publish(n, 1)
	f.recovery("copy_leader_s", start)

	if !f.recovery("copy_start_s", f.restartHub(n)) {
		return
	}
	if got := f.info().State.Msgs; got != f.sent {
		f.check(fmt.Errorf("the hub has %d messages, and should have %d", got, f.sent))
	}
}

// recovery records the time from start until the hub has all messages, and reports whether that has happened within recoveryMost.
func (f *edges) recovery(figure string, start time.Time) (stored bool) {
	f.await("the end of "+figure, func() bool {
		stored = f.stores(f.sent)
		return stored || time.Since(start) > recoveryMost
	})
	f.values[figure] = min(time.Since(start), recoveryMost).Seconds()
	return stored
}

// store publishes n messages to the hub's stream itself.
func (f *edges) store(n int) {
	payload := words(fleetPayload)
	for i := range n {
		var err error
		if i%2000 == 1999 || i == n-1 {
			_, err = f.js.Publish(f.ctx, fillSubject, payload)
		} else {
			err = f.js.Conn().Publish(fillSubject, payload)
		}
		f.check(err)
		f.sent++
	}
}

// steady measures the hub while the first n edges get messages in turn.
func (f *edges) steady(n int) {
	payload := words(fleetPayload)
	count := n * max(int(f.Duration/fleetInterval), 1)
	seen := f.copying(func() {
		for i, start := 0, time.Now(); i < count; i++ {
			if wait := time.Until(start.Add(time.Duration(i) * fleetInterval / time.Duration(n))); wait > 0 {
				f.check(f.pause(wait))
			}
			f.check(f.clients[i%n].Conn().Publish(edgeSubject(i%n), payload))
		}
		f.sent += uint64(count)
	})
	f.values["cpu_us_per_msg"] = float64(seen.exact.Microseconds()) / float64(count)
	for _, pid := range f.target.pids() {
		resident, _, err := probe.ReadMemory(pid)
		f.check(err)
		f.values["rss_all_mb"] += float64(resident) / (1 << 20)
		f.values["own_all_mb"] += float64(probe.ReadPrivateMemory(pid)) / (1 << 20)
	}
}

// restartHub stops all servers of the hub, and gives n edges a message meanwhile. It returns the time at which it has
// started them again.
func (f *edges) restartHub(n int) time.Time {
	f.js.Conn().Close()
	var stopping sync.WaitGroup
	for _, p := range f.target.members {
		stopping.Go(p.stop)
	}
	stopping.Wait()
	f.publish(n, 1)
	start := time.Now()
	started := make([]*process, len(f.target.members))
	errs := make([]error, len(started))
	var starting sync.WaitGroup
	for i := range started {
		starting.Go(func() { started[i], errs[i] = f.target.restart(f.ctx, i) })
	}
	starting.Wait()
	for _, p := range started {
		if p != nil {
			f.processes = append(f.processes, p)
		}
	}
	f.check(errors.Join(errs...))
	f.js = f.connect(started[0].Addr)
	return start
}

// respond makes a client answer the requests on a subject.
func (f *edges) respond(nc *nats.Conn, subject string) {
	_, err := nc.Subscribe(subject, func(m *nats.Msg) { _ = m.Respond(m.Data) }) // the asker counts a missing answer
	f.check(err)
	f.await("the service of the edge", func() bool { return f.answers(subject, "{}") })
}
