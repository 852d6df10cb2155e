package server

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/account"
	"peregrine/internal/delivery"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream"
	"peregrine/loop"
	"peregrine/sublist"
)

// jetStream connects JetStream with the server's accounts and loops. It implements
// jetstream.Core.
type jetStream struct {
	srv        *Server
	js         *jetstream.JetStream
	turns      []func()   // by loop: passes on the messages that a turn has collected
	coming     []incoming // by loop
	armed      []bool     // by loop: turns[i] runs at the end of this turn
	spare      sync.Pool
	namespaces sync.Map // jetstream.Namespace by account name
	order      streamOrder

	cluster    *peers.Cluster // nil: a single server
	closeLanes func()
	stopped    atomic.Bool
	loading    sync.Map // by account name, see lookupState

	mu    sync.Mutex         // guards held, and changes of rooms
	rooms atomic.Uint64      // number of calls of Room
	held  []*delivery.Origin // publishers that are not read until JetStream has room
}

// startJetStream opens the server's streams and serves them, if JetStream is
// configured.
func (s *Server) startJetStream() error {
	o := s.options()
	if o.JetStream == nil {
		return nil
	}
	if err := o.checkJetStream(); err != nil {
		return err
	}
	begun := time.Now()
	s.log.Noticef("Starting JetStream")
	j := &jetStream{srv: s, turns: make([]func(), o.allLoops()), coming: make([]incoming, o.allLoops()), armed: make([]bool, o.allLoops())}
	for i := range j.turns {
		j.turns[i] = func() {
			j.armed[i] = false
			j.js.EndTurn(i)
		}
	}
	settings := *o.JetStream
	if o.Shards > 0 {
		settings.Shards = o.Shards
	}
	settings.ServerName = o.ServerName
	settings.ClusterName = o.ClusterName
	settings.ServerID = s.id
	settings.Version = Version
	settings.MaxPayload = int(o.MaxPayload)
	settings.MaxPending = int(min(o.MaxPending, math.MaxInt))
	if err := j.open(settings); err != nil {
		return err
	}
	if j.cluster != nil {
		s.hub.SetSequencer(j.cluster.Sequencer)
	}
	s.jetStream.Store(j)
	j.findStored()
	err := j.enableAll()
	s.log.Noticef("Took %s to start JetStream", time.Since(begun))
	if err != nil {
		return errOnAccounts(err)
	}
	for _, name := range j.js.Stored() {
		s.log.Warnf("JetStream account '%s' has streams that are not served: the account is unknown, or has no JetStream. "+
			"Their data is kept (see docs/operations.md#data-is-kept-and-not-served)", name)
	}
	return nil
}

// reloadJetStream applies the present options: it turns JetStream on or off for the server
// and for each account.
func (s *Server) reloadJetStream() error {
	s.extension.switching.Lock()
	defer s.extension.switching.Unlock()
	o := s.options()
	j := s.jetStream.Load()
	switch {
	case j == nil:
		return s.startJetStream()
	case o.JetStream == nil:
		s.stopJetStream()
		s.jetStream.Store(nil)
		return nil
	case j.stopped.Load(): // a restart has failed
		return s.startJetStream()
	}
	j.js.Reload(o.JetStream)
	return j.enableAll()
}

// stopJetStream writes the state of streams and consumers to disk and stops
// them.
func (s *Server) stopJetStream() {
	j := s.jetStream.Load()
	if j == nil || j.stopped.Swap(true) {
		return
	}
	s.log.Noticef("Initiating JetStream Shutdown...")
	j.closeLanes()
	if err := j.js.Close(); err != nil {
		s.log.Errorf("JetStream: %v", err)
	}
	s.hub.SetSequencer(nil)
	s.log.Noticef("JetStream Shutdown")
}

// Loops implements jetstream.Core.
func (j *jetStream) Loops() int { return len(j.turns) }

// TracksDeliveries tells JetStream that the loops report the results of deliveries.
func (j *jetStream) TracksDeliveries() {}

// Batch implements jetstream.Core.
func (j *jetStream) Batch() jetstream.Batch {
	b, _ := j.spare.Get().(*streamBatch)
	if b == nil {
		b = &streamBatch{j: j}
		b.delivered = func() {
			done := b.done
			b.free()
			done()
		}
	}
	return b
}

// streamBatch is messages of JetStream on their way to a loop. It implements
// jetstream.Batch.
type streamBatch struct {
	j         *jetStream
	batch     delivery.Batch
	done      func() // of the caller of Send
	delivered func()
}

// Add implements jetstream.Batch.
func (b *streamBatch) Add(m jetstream.Outgoing) { addOutgoing(&b.batch, &m) }

func addOutgoing(b *delivery.Batch, m *jetstream.Outgoing) {
	b.Add(&delivery.Outgoing{
		Account: m.Namespace.(*namespace).acc, Subject: m.To, As: m.Subject, Reply: m.Reply, Header: m.Header, Payload: m.Payload, Asks: m.Asks,
		Retried: m.Retried, Paced: m.Paced, Sender: m.Sender, Tracker: m.Tracker,
	})
}

// AddLater lets a shard leave the formatting of messages to the loop.
func (b *streamBatch) AddLater(cost int, fill func(add func(*jetstream.Outgoing))) {
	b.batch.AddLater(cost, func(to *delivery.Batch) { fill(func(m *jetstream.Outgoing) { addOutgoing(to, m) }) })
}

// Answer implements jetstream.Batch.
func (b *streamBatch) Answer(in jetstream.Namespace, to, payload []byte) {
	b.batch.Add(&delivery.Outgoing{Account: in.(*namespace).acc, Subject: to, Payload: payload})
}

// Send implements jetstream.Batch.
func (b *streamBatch) Send(loop int, done func()) {
	b.done = done
	if !b.j.order.holds(b, loop) {
		b.post(loop)
	}
}

// SendAll lets a shard leave most wake-ups to the loops.
func (j *jetStream) SendAll(n int, part func(i int) (b jetstream.Batch, loop int, done func())) {
	var posts loop.Posts
	for i := range n {
		batch, to, done := part(i)
		b := batch.(*streamBatch)
		b.done = done
		if !j.order.holds(b, to) && !b.batch.Post(&posts, j.srv.hub.Dispatchers()[to], b.delivered) {
			b.delivered()
		}
	}
	posts.Wake()
}

// post passes the batch to a loop.
func (b *streamBatch) post(loop int) {
	if !b.j.srv.hub.Dispatchers()[loop].Deliver(&b.batch, b.delivered) {
		b.delivered()
	}
}

// free gives the batch back.
func (b *streamBatch) free() {
	b.batch.Reset()
	b.done = nil
	b.j.spare.Put(b)
}

// Room implements jetstream.Core.
func (j *jetStream) Room() {
	j.mu.Lock()
	j.rooms.Add(1)
	held := j.held
	j.held = nil
	j.mu.Unlock()
	for _, o := range held {
		o.Dispatcher.Loop.Post(o.Release)
	}
}

// hold stops the reading of a publisher until there is room. rooms is the value of j.rooms before the
// verdict. If Room was called since then, no other call may follow, so the publisher is read on.
func (j *jetStream) hold(o *delivery.Origin, rooms uint64) {
	j.mu.Lock()
	full := j.rooms.Load() == rooms
	if full {
		j.held = append(j.held, o)
	}
	j.mu.Unlock()
	if full {
		o.Hold() // Room releases the publisher in a later turn of this loop
	}
}

// namespace is an account for JetStream. It implements jetstream.Namespace.
type namespace struct {
	j   *jetStream
	acc *delivery.Account
}

func (j *jetStream) namespace(a *delivery.Account) *namespace {
	p, _ := j.namespaces.LoadOrStore(a, &namespace{j: j, acc: a})
	return p.(*namespace)
}

// Name implements jetstream.Namespace.
func (p *namespace) Name() string { return p.acc.Name }

// Listening implements jetstream.Namespace.
func (p *namespace) Listening(subject string) bool {
	return delivery.Interested(p.acc, []byte(subject))
}

// Backlogged lets consumers and gets wait for their readers.
func (p *namespace) Backlogged(subject string) bool { return delivery.Backlogged(p.acc, subject) }

// Served lets a source see through the import that leads to its origin.
func (p *namespace) Served(subject string) bool { return delivery.Served(p.acc, []byte(subject)) }

// TellsSender lets streams keep the verified sender.
func (p *namespace) TellsSender(subject []byte) bool { return p.j.srv.hub.TellsSender(p.acc, subject) }

// Subscribed reports whether anybody subscribes to exactly this pattern.
func (p *namespace) Subscribed(pattern string) bool { return delivery.Subscribed(p.acc, pattern) }

// Imports implements jetstream.Namespace.
func (p *namespace) Imports(subject string) bool {
	return slices.ContainsFunc(p.acc.Definition.Load().Imports, func(im account.Import) bool {
		return im.Service && !im.Given && sublist.SubsetMatch(subject, cmp.Or(im.Local, im.Subject))
	})
}

// UsesRemoteAPI reports whether default_js_domain lets the plain API of the account cross leaf links.
func (p *namespace) UsesRemoteAPI() bool {
	domain, set := p.j.srv.options().DefaultDomains[p.acc.Name]
	return set && domain == ""
}

// Join implements jetstream.Namespace.
func (p *namespace) Join(pattern string, r jetstream.Receiver) (func(), error) {
	return p.JoinQueue(pattern, "", r)
}

// JoinQueue is like Join, but r is a member of a queue group unless queue is empty.
func (p *namespace) JoinQueue(pattern, queue string, r jetstream.Receiver) (func(), error) {
	join := delivery.Follow
	asked := serves(pattern)
	if asked {
		join = delivery.Listen
	}
	l, err := join(p.acc, pattern, queue, &streamReceiver{p.j, r, asked})
	if err != nil {
		return nil, err
	}
	p.j.order.subscribed(p.j.srv.hub, p.acc)
	return l.Close, nil
}

// serves tells whether a subject is one of requests to JetStream: those of other accounts come
// through service imports alone.
func serves(subject string) bool {
	tokens := strings.SplitN(subject, ".", 4)
	return len(tokens) > 2 && tokens[0] == "$JS" &&
		(slices.Contains([]string{"API", "ACK", "FC", "SNAPSHOT"}, tokens[1]) || tokens[2] == "API")
}

// Watch implements jetstream.Namespace.
func (p *namespace) Watch(subject, group string, changed func(bool)) func() {
	w, err := p.acc.Interest.Watch(subject, group, changed)
	if err != nil {
		return func() {}
	}
	return func() { w.Stop() }
}

// streamTrace notes in a trace what JetStream does. It implements jetstream.Tracer.
type streamTrace struct {
	trace   *delivery.Trace
	system  string
	subject []byte
}

// Asks implements jetstream.Tracer.
func (t *streamTrace) Asks() { t.trace.Request(t.system, t.subject) }

// Stores implements jetstream.Tracer.
func (t *streamTrace) Stores(stream string) func(jetstream.Traced) {
	done := t.trace.Store(stream)
	return func(what jetstream.Traced) {
		done(func(e *delivery.TraceStore) {
			e.Subject = what.Subject
			e.NoInterest = what.Nobody
			e.Error = what.Error
		})
	}
}

// incoming is the message that a loop passes to JetStream. Its memory is used again by the
// next one, so that a message costs no allocation.
type incoming struct {
	jetstream.Incoming
	_ [64]byte // those of other loops are in other cache lines
}

// streamClient is the publisher of a message. It implements jetstream.Client.
type streamClient delivery.Origin

// Describe implements jetstream.Client.
func (c *streamClient) Describe() []byte { return (*delivery.Origin)(c).InfoJSON() }

// Link tells JetStream whether the publisher is another server, and whether it is one behind a leaf link.
func (c *streamClient) Link() (linked, leaf bool) {
	return c.Owner != nil, c.Owner != nil && c.Kind == account.LeafNodes
}

// streamReceiver passes messages from loops to JetStream.
type streamReceiver struct {
	j     *jetStream
	to    jetstream.Receiver
	asked bool // to receives requests, whose subjects say what to do; streams store the subjects that clients see
}

// Receive implements delivery.Receiver.
func (r *streamReceiver) Receive(d *delivery.Dispatcher, m *delivery.Message, _ *delivery.Subscription) bool {
	j := r.j
	header, payload := m.Content()
	in := &j.coming[d.Index].Incoming
	subject := m.Subject
	if !r.asked {
		subject = m.Shown()
	}
	*in = jetstream.Incoming{}
	in.Loop = d.Index
	in.Subject = subject
	in.Reply = m.Reply
	in.Header = m.Kept(header)
	in.Payload = payload
	in.Trial = m.TraceOnly()
	in.Imported = m.Imported()
	in.CrossedLeafLink = r.asked && m.CrossedLeafLink()
	if m.Trace != nil {
		in.Trace = &streamTrace{m.Trace, j.srv.directory().System(), in.Subject}
	}
	if m.From != nil {
		in.Client = (*streamClient)(m.From)
		if link, ok := m.From.Owner.(fenced); ok {
			in.Fence = link.OpenFence()
		}
		in.Linked = m.From.Owner != nil
		in.Routed = in.Linked && m.From.Kind == account.Routes
	} else {
		in.Sender, in.Unpaced = d.OwnSender()
		in.Retried = d.OwnRetried()
	}
	if receipt := d.Receipt(); receipt != nil && !r.asked {
		in.Receipt = receipt
		in.Header = receipt.StoredHeader(in.Subject, in.Header)
	}
	in.After = m.After()
	in.NoStatus = m.NoStatus()
	rooms := j.rooms.Load()
	verdict := r.to.Take(in)
	if verdict == jetstream.Passed {
		return false
	}
	if !j.armed[d.Index] {
		j.armed[d.Index] = true
		d.AtTurnEnd(j.turns[d.Index])
	}
	if verdict == jetstream.TakenFull && m.From != nil {
		j.hold(m.From, rooms)
	}
	return true
}

// Repeats implements delivery.RunReceiver. A stream stores every message. Requests are different
// from each other, and a publisher that is held sends no more than it has to.
func (r *streamReceiver) Repeats(_ *delivery.Dispatcher, m *delivery.Message) bool {
	return !r.asked && (m.From == nil || !m.From.Held())
}

// ReceiveRun implements delivery.RunReceiver.
func (r *streamReceiver) ReceiveRun(d *delivery.Dispatcher, run *delivery.Run) {
	run.Each(d, func(m *delivery.Message) { r.Receive(d, m, nil) })
}
