package jetstream

import (
	"encoding/json"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"peregrine/internal/seams/delays"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/control/meta"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/sublist"
)

// testCore is a messaging core of one account: each loop is a goroutine.
type testCore struct {
	CoreDefaults
	t         *testing.T
	js        atomic.Pointer[JetStream]
	namespace *testNamespace
	loops     []chan func()
	done      sync.WaitGroup
	room      chan struct{}

	options *Options // nil: those of most tests
	limits  *AccountLimits
	delays  *delays.Recorder  // may be nil
	events  atomic.Int64      // advisories that JetStream has sent
	mute    atomic.Bool       // requests of JetStream itself are lost
	logged  func(line string) // also gets the warnings and errors of the log; may be nil
}

// testNamespace is an account: patterns with who listens on them.
type testNamespace struct {
	mu        sync.Mutex // guards listeners and watchers
	next      int
	listeners map[int]testListener
	watchers  map[int]*testWatcher
	refusing  atomic.Bool // Join fails
}

type testListener struct {
	pattern  string
	receiver Receiver             // of JetStream
	client   func(m *testMessage) // of a client
}

type testWatcher struct {
	subject   string
	listening bool
	changed   func(bool)
}

type testMessage struct{ To, Subject, Reply, Header, Payload string }

func newTestCore(t *testing.T, loops int) *testCore {
	c := &testCore{t: t, namespace: &testNamespace{listeners: map[int]testListener{}, watchers: map[int]*testWatcher{}},
		room: make(chan struct{}, 1)}
	for range loops {
		turns := make(chan func(), 1<<16)
		c.loops = append(c.loops, turns)
		c.done.Go(func() {
			for turn := range turns {
				turn()
			}
		})
	}
	return c
}

// drainLoops returns when the loops have run all that is queued, so that none of it reaches a restarted server.
func (c *testCore) drainLoops() {
	for _, loop := range c.loops {
		done := make(chan struct{})
		loop <- func() { close(done) }
		<-done
	}
}

func (c *testCore) Loops() int { return len(c.loops) }

func (c *testCore) Delays() *delays.Recorder { return c.delays }

func (c *testCore) Room() {
	select {
	case c.room <- struct{}{}:
	default:
	}
}

func (c *testCore) Batch() Batch { return &testBatch{core: c} }

type testBatch struct {
	core *testCore
	msgs []*testMessage
}

func (b *testBatch) Answer(in Namespace, to, payload []byte) {
	b.Add(Outgoing{Namespace: in, To: to, Payload: payload})
}

func (b *testBatch) Add(m Outgoing) {
	shown := m.Subject
	if shown == nil {
		shown = m.To
	}
	b.msgs = append(b.msgs, &testMessage{string(m.To), string(shown), string(m.Reply), string(m.Header), string(m.Payload)})
}

func (b *testBatch) Send(loop int, done func()) {
	c := b.core
	c.loops[loop] <- func() {
		for _, m := range b.msgs {
			if strings.HasPrefix(m.To, "$JS.EVENT.") {
				c.events.Add(1)
			}
			if !c.mute.Load() || !strings.HasPrefix(m.To, apiPrefix) {
				c.deliver(loop, m)
			}
		}
		c.js.Load().EndTurn(loop)
		done()
	}
}

// deliver gives a message to everybody who listens. It tells whether anybody did.
func (c *testCore) deliver(loop int, m *testMessage) (taken bool) {
	for _, l := range c.namespace.matching(m.To) {
		if l.client != nil {
			l.client(m)
			taken = true
			continue
		}
		in := &Incoming{Loop: loop, Subject: []byte(m.Subject), Reply: []byte(m.Reply), Header: []byte(m.Header), Payload: []byte(m.Payload)}
		taken = l.receiver.Take(in) != Passed || taken
	}
	return taken
}

func (p *testNamespace) matching(subject string) (found []testListener) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.listeners {
		if sublist.SubsetMatch(subject, l.pattern) {
			found = append(found, l)
		}
	}
	return found
}

func (p *testNamespace) Name() string { return "A" }

func (p *testNamespace) Listening(subject string) bool { return len(p.matching(subject)) > 0 }

func (p *testNamespace) Imports(string) bool { return false }

func (p *testNamespace) Join(pattern string, r Receiver) (func(), error) {
	if p.refusing.Load() {
		return nil, fmt.Errorf("no subscriptions to %q", pattern)
	}
	if !sublist.IsValidSubject(pattern) {
		return nil, fmt.Errorf("no subject: %q", pattern)
	}
	return p.listen(testListener{pattern: pattern, receiver: r}), nil
}

func (p *testNamespace) listen(l testListener) (leave func()) {
	p.mu.Lock()
	p.next++
	id := p.next
	p.listeners[id] = l
	p.mu.Unlock()
	p.changed(l.pattern)
	return func() {
		p.mu.Lock()
		delete(p.listeners, id)
		p.mu.Unlock()
		p.changed(l.pattern)
	}
}

func (p *testNamespace) changed(pattern string) {
	p.mu.Lock()
	var call []func(bool)
	listening := p.exactly(pattern)
	for _, w := range p.watchers {
		if w.subject == pattern && w.listening != listening {
			w.listening = listening
			call = append(call, w.changed)
		}
	}
	p.mu.Unlock()
	for _, f := range call {
		f(listening)
	}
}

// exactly tells whether somebody listens on just this subject. The caller holds mu.
func (p *testNamespace) exactly(subject string) bool {
	for _, l := range p.listeners {
		if l.pattern == subject {
			return true
		}
	}
	return false
}

func (p *testNamespace) Watch(subject, _ string, changed func(bool)) func() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.next++
	id := p.next
	now := p.exactly(subject)
	p.watchers[id] = &testWatcher{subject, now, changed}
	changed(now)
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.watchers, id)
	}
}

type testLog struct{ t *testing.T }

func (l testLog) line(level, format string, args ...any) { l.t.Logf(level+" "+format, args...) }
func (l testLog) Noticef(format string, args ...any)     { l.line("INF", format, args...) }
func (l testLog) Warnf(format string, args ...any)       { l.line("WRN", format, args...) }
func (l testLog) Errorf(format string, args ...any)      { l.line("ERR", format, args...) }
func (l testLog) Debugf(format string, args ...any)      {}

// watchedLog passes warnings and errors to a function, which may be nil.
type watchedLog struct {
	testLog
	watch func(line string)
}

func (l watchedLog) Warnf(format string, args ...any)  { l.problem("WRN", format, args...) }
func (l watchedLog) Errorf(format string, args ...any) { l.problem("ERR", format, args...) }

func (l watchedLog) problem(level, format string, args ...any) {
	l.line(level, format, args...)
	if l.watch != nil {
		l.watch(fmt.Sprintf(format, args...))
	}
}

// start opens JetStream on a disk for the one account.
func (c *testCore) start(disk vfs.FS) {
	c.t.Helper()
	if c.options == nil {
		c.options, c.limits = &Options{Shards: 2, Strict: true, ServerName: "server", MaxPayload: 1 << 20, MaxPending: 64 << 20,
			MaxMemory: 1 << 30, MaxStorage: 1 << 30}, Unlimited()
	}
	js, err := open(*c.options, c, watchedLog{testLog{c.t}, c.logged}, disk)
	if err != nil {
		c.t.Fatal(err)
	}
	c.js.Store(js)
	ready := make(chan error, 1)
	js.Enable(c.namespace, c.limits, func(err error) { ready <- err })
	if err := <-ready; err != nil {
		c.t.Fatal(err)
	}
}

func (c *testCore) stop() {
	if err := c.js.Load().Close(); err != nil {
		c.t.Error(err)
	}
}

func newTest(t *testing.T) *testCore { return newTestOn(t, simfs.NewMem()) }

func newTestOn(t *testing.T, disk vfs.FS) *testCore {
	c := newTestCore(t, 2)
	c.delays = delays.New(noLog{}, func() int64 { return 0 })
	c.start(disk)
	t.Cleanup(func() {
		c.stop()
		for _, loop := range c.loops {
			close(loop)
		}
		c.done.Wait()
	})
	return c
}

const apiPrefix = meta.APIPrefix

// stream returns a served stream.
func (c *testCore) stream(name string) *host.Stream {
	return host.Of(c.js.Load().directory.Account("A").Stream([]byte(name)))
}

// asset returns the store of a stream. Only its shard may call asset and use the result.
func (c *testCore) asset(s *host.Stream) (found *engine.StreamAsset) {
	c.js.Load().engine.Shards()[s.Shard().Index()].Streams(func(asset *engine.StreamAsset) {
		if Title(asset.Meta(), nil) == "A > "+s.Handle().Name {
			found = asset
		}
	})
	return found
}

// withAsset runs f on the shard of a stream, and returns when its changes are safe.
func (c *testCore) withAsset(name string, f func(*engine.StreamAsset)) {
	s, done := c.stream(name), make(chan struct{})
	s.Shard().Do(func() {
		f(c.asset(s))
		s.Shard().AfterSafe(func() { close(done) })
	})
	<-done
}

// patience bounds every wait of a test.
const patience = 2 * time.Minute

// inbox is where a test client gets messages.
type testInbox struct {
	c       *testCore
	subject string
	got     chan *testMessage
	leave   func()
}

func (c *testCore) inbox(subject string) *testInbox {
	i := &testInbox{c: c, subject: subject, got: make(chan *testMessage, 1<<16)}
	i.leave = c.namespace.listen(testListener{pattern: subject, client: func(m *testMessage) { i.got <- m }})
	return i
}

func (i *testInbox) next() *testMessage {
	i.c.t.Helper()
	select {
	case m := <-i.got:
		return m
	case <-time.After(patience):
		i.c.t.Fatalf("nothing came on %s", i.subject)
		return nil
	}
}

// publish sends a message from a client on a loop.
func (c *testCore) publish(loop int, subject, reply, payload string, headers ...string) {
	header := ""
	if len(headers) > 0 {
		header = "NATS/1.0\r\n" + strings.Join(headers, "\r\n") + "\r\n\r\n"
	}
	c.loops[loop] <- func() {
		if !c.deliver(loop, &testMessage{subject, subject, reply, header, payload}) && reply != "" {
			c.deliver(loop, &testMessage{To: reply, Subject: reply, Header: "NATS/1.0 503\r\n\r\n"})
		}
		c.js.Load().EndTurn(loop)
	}
}

var inboxes atomic.Int64 // parallel tests share it

// ask sends a request and returns the first answer.
func (c *testCore) ask(subject, payload string, headers ...string) *testMessage {
	c.t.Helper()
	i := c.inbox(fmt.Sprintf("_INBOX.%d", inboxes.Add(1)))
	defer i.leave()
	c.publish(0, subject, i.subject, payload, headers...)
	return i.next()
}

// call sends an API request and decodes the answer.
func (c *testCore) call(endpoint string, request any, answer any) *api.Error {
	c.t.Helper()
	body := ""
	if request != nil {
		b, err := json.Marshal(request)
		if err != nil {
			c.t.Fatal(err)
		}
		body = string(b)
	}
	m := c.ask(apiPrefix+endpoint, body)
	var head api.Response
	if err := json.Unmarshal([]byte(m.Payload), &head); err != nil {
		c.t.Fatalf("%s answered %+v: %v", endpoint, m, err)
	}
	if head.Error == nil && answer != nil {
		if err := json.Unmarshal([]byte(m.Payload), answer); err != nil {
			c.t.Fatalf("%s answered %s: %v", endpoint, m.Payload, err)
		}
	}
	return head.Error
}

func (c *testCore) create(cfg api.StreamConfig) *api.StreamInfo {
	c.t.Helper()
	var r api.StreamCreateResponse
	if err := c.call("STREAM.CREATE."+cfg.Name, &cfg, &r); err != nil {
		c.t.Fatalf("create %s: %v", cfg.Name, err)
	}
	return r.StreamInfo
}

// calledFrom reports whether a file of package store is among the callers. It is for the hook of a simfs.Faulty, whose
// Call.Site is the same for all reads of blocks.
func calledFrom(file string) bool {
	var pcs [32]uintptr
	frames := runtime.CallersFrames(pcs[:runtime.Callers(1, pcs[:])])
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if strings.HasSuffix(frame.File, "/store/"+file) {
			return true
		}
	}
	return false
}
