package migrate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/jetstream/api"
)

// Options of a migration.
type Options struct {
	// Account names the account in messages. It may be empty if there is only one.
	Account  string
	From, To Endpoint
	// Streams are the names of the streams to copy. Empty means all.
	Streams []string
	// Exclude are the names of streams that are not copied.
	Exclude []string
	// Quiet is the time without a change that counts as the pause of the clients.
	Quiet time.Duration
	// Replicas replaces the number of replicas, unless it is 0. NoPlacement drops the tags and the cluster of each stream.
	Replicas    int
	NoPlacement bool
	// Replace allows the deletion of a different stream with the same name on the target.
	Replace bool
	// CompareAll compares every message instead of a sample.
	CompareAll bool
	// AcceptLoss goes on although some state cannot be copied or verified.
	AcceptLoss bool

	// These are called one at a time. Note gets each text once.
	Note     func(text string)
	Progress func(done, total int64, stream string)
	// CaughtUp is called once, when the messages that the source had at the start are copied.
	CaughtUp func()
	// Waiting is called after each later round in which the source has changed.
	Waiting func(what string)
}

// qualify puts the account before a text that begins with the name of a stream.
func (o *Options) qualify(text string) string {
	if o.Account == "" {
		return text
	}
	return o.Account + " > " + text
}

// describe adds the account to an error.
func (o *Options) describe(err error) error {
	if err == nil || o.Account == "" {
		return err
	}
	return fmt.Errorf("account %s: %w", o.Account, err)
}

// A Result describes a stream on the target.
type Result struct {
	Name        string
	State       api.StreamState
	Consumers   int
	Copied      bool   // false: the target had an equal stream already
	Skipped     bool   // the stream is not copied, and Losses or Doubts has the reason
	Compared    uint64 // messages that were read from both sides
	Differences []string
	Losses      []string // state that was not copied, with Options.AcceptLoss
	Doubts      []string // state that may differ
	Unaccepted  bool     // only the comparison has found Doubts, and Options.AcceptLoss is not set
}

// mode tells what ends the copy.
type mode int

const (
	awaitingPause mode = iota // the operator stops the clients
	cuttingOver               // the endpoint closes
	rehearsing                // the copy ends while the source goes on
)

// migration is one run for one account.
type migration struct {
	Options
	from, to      *side
	stop          context.CancelCauseFunc // ends the requests to both sides
	checkDistinct func() error            // calls probe once
	hasLeafNodes  func() bool             // calls findLeafNodes once
	others        []Result                // the streams that only the target has
	otherNames    []string                // of these streams, without the account
	copies        map[string]*streamCopy
	replaced      []string // the streams of the target that a cutover deletes after its checks
	mode          mode
	shown         *shownLosses  // nil in a plain copy
	clientCheck   *clientCheck  // of the source, in a cutover
	acks          *ackWatch     // may be nil
	publishes     *publishWatch // may be nil
	toNATS        atomic.Bool   // the target has turned out to be nats-server
	takesFeeds    atomic.Bool   // or to be Peregrine
	toCluster     bool          // detectNATSCluster has found a clustered JetStream
	detecting     sync.Mutex    // lets the first feed detect the kind of server alone
	restoring     sync.Mutex    // allows one restore at a time
	pause         pause
	mqtt          mqttState
	snapshots     chan struct{} // has an element for each open snapshot of messages

	mu          sync.Mutex // guards the rest, and the callbacks
	noted       map[string]bool
	done, total int64 // bytes
}

// Run copies the streams of the accounts, and returns when the clients of all have paused and both sides are compared. After
// an error, a Peregrine target keeps only complete streams. The callbacks of different accounts may run at the same time.
func Run(ctx context.Context, accounts []Options) ([]Result, error) {
	g := new(group)
	g.ctx, g.stop = context.WithCancelCause(ctx)
	defer g.close()
	if err := g.open(accounts); err != nil {
		return nil, err
	}
	if err := g.follow(); err != nil {
		return nil, err
	}
	if err := g.each((*migration).moveMQTT); err != nil {
		return nil, err
	}
	return g.compare()
}

// openMigration connects to both sides.
func openMigration(ctx context.Context, o Options) (_ *migration, err error) {
	m := &migration{Options: o, copies: map[string]*streamCopy{}, noted: map[string]bool{}, snapshots: make(chan struct{}, snapshotsMax)}
	m.checkDistinct = sync.OnceValue(m.probe)
	m.hasLeafNodes = sync.OnceValue(m.findLeafNodes)
	ctx, m.stop = context.WithCancelCause(ctx)
	defer func() {
		if err != nil {
			m.close()
		}
	}()
	if m.from, err = connect(ctx, "source", o.From); err != nil {
		return nil, err
	}
	if m.to, err = connect(ctx, "target", o.To); err != nil {
		return nil, err
	}
	if err := m.from.checkJetStream(); err != nil {
		return nil, err
	}
	if err := m.to.checkJetStream(); err != nil {
		return nil, err
	}
	if err := m.to.checkTarget(); err != nil {
		return nil, err
	}
	m.detectNATSCluster(ctx)
	m.acks = watchAcks(ctx, o.From)
	return m, nil
}

func (m *migration) close() {
	if m.to != nil {
		m.abandonAll()
		m.to.Close()
	}
	if m.publishes != nil {
		m.publishes.Close()
	}
	if m.acks != nil {
		m.acks.Close()
	}
	if m.from != nil {
		m.from.Close()
	}
	m.stop(nil)
}

func (m *migration) abandonAll() {
	for _, c := range m.copies {
		c.abandon()
	}
	_ = m.to.FlushTimeout(time.Second)
}

func (o *Options) wanted(name string) bool {
	return (len(o.Streams) == 0 || slices.Contains(o.Streams, name)) && !slices.Contains(o.Exclude, name)
}

// follow makes rounds until the target serves all streams. An idle account waits for the others.
func (g *group) follow() error {
	first := g.accounts[0]
	for round := 0; ; round++ {
		begun := time.Now()
		err := g.each(func(m *migration) error {
			if err := m.round(); err != nil {
				return err
			}
			return m.pause.watch(m)
		})
		if err != nil {
			return err
		}
		paused := true
		var changing []string
		for _, m := range g.accounts {
			paused = paused && m.pause.lasted(begun, m.Quiet)
			for _, name := range m.pause.changing {
				changing = append(changing, m.qualify(name))
			}
		}
		switch {
		case round == 0:
			if err := g.each((*migration).warnOfLosses); err != nil {
				return err
			}
			first.CaughtUp()
		case len(changing) > 0:
			first.Waiting("changes to end in " + some(changing))
		case paused:
			err := g.each((*migration).completeAll)
			if err != nil || !slices.ContainsFunc(g.accounts, (*migration).incomplete) {
				return err
			}
		}
		if err := sleep(g.ctx, min(max(first.Quiet/8, 20*time.Millisecond), time.Second)); err != nil {
			return err
		}
	}
}

// round brings all copies up to date.
func (m *migration) round() error {
	if _, err := m.look(); err != nil {
		return err
	}
	return m.each((*streamCopy).refresh)
}

func (c *streamCopy) refresh() error {
	if err := c.attempt(c.update); err != nil || c.mode == awaitingPause {
		return err
	}
	return c.attempt(c.verify)
}

// sources returns the streams of the source as the last round has seen them.
func (m *migration) sources() map[string]*stream {
	streams := map[string]*stream{}
	for name, c := range m.copies {
		streams[name] = c.source
	}
	return streams
}

// look lists the streams of the source, and gives each of them a copy.
func (m *migration) look() (map[string]*stream, error) {
	streams, err := m.from.streams(m.Options.wanted)
	if err != nil {
		return nil, err
	}
	for _, name := range m.Streams {
		if streams[name] == nil {
			return nil, fmt.Errorf("the source has no stream %q", name)
		}
	}
	m.selectMQTT(streams)
	for name, c := range m.copies {
		if streams[name] == nil {
			m.note("%s: the source has deleted the stream", name)
			c.abandon()
			delete(m.copies, name)
		}
	}
	var served map[string]*stream
	for name, s := range streams {
		if !api.ValidName(name) {
			return nil, fmt.Errorf("the source has a stream with the invalid name %q", name)
		}
		c := m.copies[name]
		if c == nil {
			if served == nil {
				if served, err = m.to.streams(func(name string) bool { return streams[name] != nil }); err != nil {
					return nil, err
				}
			}
			c = &streamCopy{migration: m, name: name, served: served[name] != nil, stalePulls: map[string]bool{}}
			m.copies[name] = c
			m.total += int64(s.State.Bytes)
		}
		c.source = s
	}
	return streams, nil
}

// completeAll makes the final plans at the pause, and ends the feeds.
func (m *migration) completeAll() error {
	if err := m.each((*streamCopy).reviewConsumers); err != nil {
		return err
	}
	losses, err := m.planAll(false)
	if err != nil {
		return err
	}
	if err := m.refuse(losses); err != nil {
		return err
	}
	return m.endFeeds()
}

// endFeeds makes the target serve the copies. Origins come before their mirrors and sources, which then find them at once.
func (m *migration) endFeeds() error {
	for _, follower := range []bool{false, true} {
		err := m.eachOf(lightWorkers, func(c *streamCopy) error {
			if config := &c.source.Config; c.upload == nil || follower != (config.Mirror != nil || len(config.Sources) > 0) {
				return nil
			}
			return c.attempt(c.complete)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// reviewConsumers reviews a served stream once more, because the round had not listed its consumers yet.
func (c *streamCopy) reviewConsumers() error {
	if !c.served {
		return nil
	}
	return c.attempt(c.review)
}

// incomplete reports whether the target does not serve all streams.
func (m *migration) incomplete() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(m.copies)), func(c *streamCopy) bool { return !c.served })
}

func (m *migration) compareAll() (results []Result, err error) {
	err = m.each(func(c *streamCopy) error {
		r, err := c.compare()
		if err == nil && len(r.Differences) > 0 && m.mode == cuttingOver { // the target may have advanced between two requests
			r, err = c.compare()
		}
		if err != nil {
			return fmt.Errorf("stream %q: %w", c.name, err)
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		r.Name = m.qualify(r.Name)
		results = append(results, r)
		return nil
	})
	if err != nil || m.mode != awaitingPause {
		return append(results, m.others...), err
	}
	if err := m.findOtherStreams(); err != nil {
		return nil, err
	}
	results = append(results, m.others...)
	streams, err := m.from.streams(m.wanted)
	for name := range streams {
		if m.copies[name] == nil {
			results = append(results, Result{Name: m.qualify(name), Differences: []string{"only the source has the stream"}})
		}
	}
	slices.SortFunc(results, func(a, b Result) int { return cmp.Compare(a.Name, b.Name) })
	return results, err
}

// These are the numbers of streams of an account that are worked on at once.
const (
	workers      = 8  // each may hold a window of messages
	lightWorkers = 64 // for steps that mostly wait for a server
)

// each calls do for all copies, in parallel. The first error ends the migration.
func (m *migration) each(do func(*streamCopy) error) error {
	heavy := make(chan struct{}, workers)
	return m.eachOf(lightWorkers, func(c *streamCopy) error {
		if !c.isLight() {
			heavy <- struct{}{}
			defer func() { <-heavy }()
		}
		return do(c)
	})
}

// isLight reports whether the next step of a cutover is expected to read little of the stream.
func (c *streamCopy) isLight() bool {
	if c.mode == awaitingPause || c.toNATS.Load() || c.next <= 1 {
		return false
	}
	const bytesMax = windowBytes * workers / lightWorkers
	backlog := max(c.source.State.LastSeq, c.next) - c.next + 1
	return backlog <= bytesMax/max(c.lastSize, 1) && c.source.averageSize() <= bytesMax/windowPerHit
}

func (m *migration) eachOf(workers int, do func(*streamCopy) error) error {
	var once sync.Once
	var first error
	_ = inParallel(slices.Sorted(maps.Keys(m.copies)), workers, func(name string) error {
		err := do(m.copies[name])
		if err != nil {
			once.Do(func() { first = err })
			m.stop(err)
		}
		return err
	})
	return first
}

// inParallel calls do for the items, and returns one of the errors. A worker ends at its first error.
func inParallel[T any](items []T, workers int, do func(T) error) error {
	queue := make(chan T, len(items))
	for _, item := range items {
		queue <- item
	}
	close(queue)
	errs := make([]error, min(workers, len(items)))
	var running sync.WaitGroup
	for i := range errs {
		running.Go(func() {
			for item := range queue {
				if errs[i] = do(item); errs[i] != nil {
					return
				}
			}
		})
	}
	running.Wait()
	return cmp.Or(errs...)
}

func (m *migration) note(format string, args ...any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if text := fmt.Sprintf(format, args...); !m.noted[text] {
		m.noted[text] = true
		m.Note(text)
	}
}

func (m *migration) count(stream string, bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	const step = 256 << 10
	before := m.done
	m.done += bytes
	if m.done/step != before/step {
		m.Progress(m.done, max(m.total, m.done), m.qualify(stream))
	}
}
