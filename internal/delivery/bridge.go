package delivery

import "peregrine/internal/delivery/internal/tracing"

// Bridge connects the subscriptions of another server in an account with the stream imports of that account. It
// subscribes in the exporting accounts, as shadows do for the subscriptions of clients.
//
//	exporter's interest: "s.>" ──▶ bridge ──▶ link: "p.s.>" of the importer
//
// A message crosses the link once for each import, however many subscriptions it matches. The loop of the link owns
// the bridge; any loop delivers to it.
type Bridge struct {
	into    *Account
	to      BridgeLink
	index   int // of the link's loop
	tell    func(acc *Account, subject, queue string, weight int32)
	sources *streamSources // in the order of imports
	imports []*bridgeImport
}

// BridgeLink is the path to the other server. Any loop may call it.
type BridgeLink interface {
	Receiver
	// Admits reports whether the other server gets m, which an import has brought from another account. sub is the
	// subscription there.
	Admits(m *Message, from *Account, sub *Subscription) bool
}

// bridgeImport brings the messages of one stream import.
type bridgeImport struct {
	b      *Bridge
	source streamSource
	subs   map[group]*bridgeSub // by what they subscribe to in the exporting account
	loops  []bridgeTurn         // by loop, each owned by it
}

// bridgeSub is a subscription in the exporting account.
type bridgeSub struct {
	sub     Subscription
	weights map[string]int32 // numbers of subscribers, by the subject in the importing account
}

// weight returns the number of all subscribers.
func (e *bridgeSub) weight() (n int32) {
	for _, w := range e.weights {
		n += w
	}
	return n
}

// bridgeTurn is the state of a bridgeImport on one loop.
type bridgeTurn struct {
	waiting []bridgeWaiting // messages being delivered; each delivery is nested in the previous one
	end     func()          // sends the last one
	_       [64]byte
}

type bridgeWaiting struct {
	m    *Message
	subs []*Subscription
}

// NewBridge returns a bridge for a link whose loop is d's. tell is called whenever the other server's subscriber count
// changes for a subject of an exporting account.
func NewBridge(d *Dispatcher, into *Account, to BridgeLink, tell func(acc *Account, subject, queue string, weight int32)) *Bridge {
	return &Bridge{sources: &noSources, into: into, to: to, index: d.Index, tell: tell}
}

// Set changes the number of the other server's subscribers. A weight of 0 removes the subscription.
func (b *Bridge) Set(d *Dispatcher, subject, queue string, weight int32) {
	var room [8]int
	for _, i := range b.sources.index.AppendColliding(room[:0], subject) {
		b.imports[i].set(d, subject, queue, weight)
	}
}

// Renew is called after a change of the account's stream imports. each calls its argument for everything that the other
// server has subscribed to.
func (b *Bridge) Renew(d *Dispatcher, each func(set func(subject, queue string, weight int32))) {
	old := make(map[streamSource]*bridgeImport, len(b.imports))
	for _, s := range b.imports {
		old[s.source] = s
	}
	b.sources, b.imports = ExchangeOf(b.into).sources.Load(), nil
	for _, source := range b.sources.all {
		if s := old[source]; s != nil {
			b.imports = append(b.imports, s)
			delete(old, source)
			continue
		}
		s := b.newImport(d, source)
		b.imports = append(b.imports, s)
		each(func(subject, queue string, weight int32) { s.set(d, subject, queue, weight) })
	}
	for _, s := range old {
		each(func(subject, queue string, _ int32) { s.set(d, subject, queue, 0) })
	}
}

func (b *Bridge) newImport(d *Dispatcher, source streamSource) *bridgeImport {
	s := &bridgeImport{b: b, source: source, subs: make(map[group]*bridgeSub), loops: make([]bridgeTurn, len(d.hub.dispatchers))}
	for i, d := range d.hub.dispatchers {
		t := &s.loops[i]
		t.end = func() { s.send(d, t) }
	}
	return s
}

// weight returns the number of subscribers to a subject of an exporting account, over all imports.
func (b *Bridge) weight(from *Exchange, key group) (n int32) {
	for _, s := range b.imports {
		if e := s.subs[key]; e != nil && s.source.from == from {
			n += e.weight()
		}
	}
	return n
}

// set changes the number of subscribers to a subject of the importing account.
func (s *bridgeImport) set(d *Dispatcher, subject, queue string, weight int32) {
	there, ok := s.source.im.Source(subject)
	if !ok {
		return
	}
	from := s.source.from
	key := group{there, queue}
	e := s.subs[key]
	isNew := e == nil
	if isNew {
		e = &bridgeSub{weights: make(map[string]int32)}
		e.sub = Subscription{Via: s, Subject: there, Queue: queue, Remote: true, Distance: ViaLeaf, Created: CoarseTime(d.Loop.Now())}
		s.subs[key] = e
	}
	e.weights[subject] = weight
	if weight == 0 {
		delete(e.weights, subject)
	}
	if all := e.weight(); all == 0 {
		delete(s.subs, key)
		from.Account.Interest.Remove(there, queue, &e.sub)
	} else if isNew || queue != "" {
		if err := from.Account.Interest.Insert(there, queue, s.b.index, all, &e.sub); err != nil {
			from.hub.log.Errorf("Stream import from account %q for %q: %v", from.Account.Name, subject, err)
			delete(s.subs, key)
			return
		}
	}
	s.b.tell(from.Account, there, queue, s.b.weight(from, key))
}

// Receive implements Receiver.
func (s *bridgeImport) Receive(d *Dispatcher, m *Message, sub *Subscription) bool {
	h := s.enter(d, m)
	if h == nil {
		return false
	}
	ok := s.b.to.Admits(&h.msg, s.source.from.Account, sub)
	d.leave(h)
	if !ok {
		return false
	}
	t := &s.loops[d.Index]
	if n := len(t.waiting); n == 0 || t.waiting[n-1].m != m {
		t.waiting = append(t.waiting, bridgeWaiting{m: m})
		d.AtMessageEnd(m, t.end)
	}
	w := &t.waiting[len(t.waiting)-1]
	w.subs = append(w.subs, sub)
	return true
}

// enter returns m as the importing account sees it, or nil if the import does not pass it on.
func (s *bridgeImport) enter(d *Dispatcher, m *Message) *hop {
	if m.crossed() {
		return nil
	}
	h := d.enter(m, nil)
	if h != nil {
		h.subject = s.source.im.AppendLocal(h.subject[:0], m.Subject)
		h.frame.Subject = h.subject
		h.msg.groupsOnly = m.groupsOnly
		h.nameAccount(d, s.source.from.Account, s.b.into)
	}
	return h
}

// send sends the last waiting message.
func (s *bridgeImport) send(d *Dispatcher, t *bridgeTurn) {
	last := len(t.waiting) - 1
	w := t.waiting[last]
	t.waiting[last] = bridgeWaiting{}
	t.waiting = t.waiting[:last]
	h := s.enter(d, w.m)
	if h == nil {
		return
	}
	if trace := w.m.Trace; trace != nil {
		trace.record.StreamImportOnce(s.b.into.Name, string(h.subject))
		if !s.source.im.AllowTrace {
			h.msg.Trace = nil
			h.setTraceDest(tracing.Off)
		}
		here := trace.record.Here
		trace.record.Here = s.b.into.Name
		defer func() { trace.record.Here = here }()
	}
	if h.msg.Trace != nil || w.m.Trace == nil || !w.m.Trace.record.Only {
		if d.own.checkLinks {
			d.checkLink(s.b.to)
		}
		for _, sub := range w.subs {
			s.b.to.Receive(d, &h.msg, sub)
		}
		d.endMessage(&h.msg)
	}
	d.leave(h)
}
