package delivery

import (
	"slices"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/internal/seams/peers"
)

// This file keeps and replays publishes without a number, for jetstream/internal/replication/legacy. Numbered publishes need none of it.

// Ticket returns the idempotency key that a stream has to note, or nil. The result is borrowed like the message.
func (m *Message) Ticket() *peers.IdempotencyKey {
	if m.marking == nil || m.marking.key.Number == 0 || m.marking.mark == markPosition {
		return nil
	}
	return &m.marking.key
}

// rescue handles a message of a client that no receiver has taken, and reports whether the gate has it. The leader may have
// gone a moment ago.
func (d *Dispatcher) rescue(acc *Account, m *Message, noResponders bool) bool {
	g := d.hub.gate.Load()
	switch {
	case m.marking == keptMarking:
		return true
	case g == nil || m.marking == refusedMarking || len(m.Reply) == 0 || !m.gated():
		return false
	case m.Ticket() != nil:
		g.Answered(peers.OwnServer, m.Reply)
	}
	m.marking = nil
	d.ask(g, acc, m, noResponders)
	if m.Ticket() != nil {
		g.Answered(peers.OwnServer, m.Reply) // "no responders" is its answer
	}
	return m.marking == keptMarking
}

// Resume implements peers.Loop.
func (l *gateLoop) Resume() {
	for _, o := range l.stopped {
		l.d.Loop.Post(o.Release)
	}
	l.stopped = nil
	l.full.Store(false)
}

// Leaders implements peers.Loop.
func (l *gateLoop) Leaders(dst []peers.LinkID, place any, pattern string) []peers.LinkID {
	l.subs = place.(*Account).Interest.AppendExact(l.subs[:0], pattern)
	for _, sub := range l.subs {
		if id, ok := serverOf(sub); ok && !slices.Contains(dst, id) {
			dst = append(dst, id)
		}
	}
	clear(l.subs)
	return dst
}

// serverOf returns the server whose JetStream a subscription may belong to, unless that server is silent or gone.
func serverOf(sub *Subscription) (id peers.LinkID, ok bool) {
	switch link := linkOf(sub); {
	case link == nil:
		return peers.OwnServer, isStream(sub)
	case link.Silent() || link.Conn.Gone():
		return 0, false
	case link.Kind != account.Routes || sub.Distance != Near:
		return peers.FarServer, true
	default:
		return peers.LinkID(link.Conn.ID()), true
	}
}

// Replay implements peers.Loop. It runs as a task, so d.msg and d.scratch are free.
func (l *gateLoop) Replay(p *peers.Publish, pattern string) {
	d := l.d
	acc := p.Place.(*Account)
	if p.NeedsLocalReply && !l.hasLocalSubscriber(acc, p.Reply) {
		return
	}
	if (pattern == "" || !l.replay(p, l.Leaders(nil, acc, pattern))) && p.NoResponders && len(p.Reply) > 0 {
		l.batch.Reset()
		l.batch.Add(&Outgoing{Account: acc, Subject: p.Reply, Header: codec.AppendNoResponders(nil, p.Subject)})
		d.deliverItem(&l.batch.items[0])
	}
	d.flushTally(acc)
	d.msg = Message{}
	d.mapFrame = codec.Frame{}
	l.batch.Reset()
}

// hasLocalSubscriber reports whether this server gets each message on a subject. A queue group may have members elsewhere.
func (l *gateLoop) hasLocalSubscriber(acc *Account, subject []byte) bool {
	r := l.d.cache.MatchInto(acc.Interest, subject, &l.d.scratch)
	return slices.ContainsFunc(r.Plain, func(sub *Subscription) bool { return !sub.Remote })
}

// replay reports whether one of the servers has taken the publish.
func (l *gateLoop) replay(p *peers.Publish, servers []peers.LinkID) (reached bool) {
	d := l.d
	acc := p.Place.(*Account)
	l.batch.Add(&Outgoing{Account: acc, Subject: p.Subject, Reply: p.Reply, Header: p.Header, Payload: p.Payload})
	item := &l.batch.items[0]
	item.frame(&d.mapFrame)
	d.msg = Message{Frame: &d.mapFrame, shared: item.shared, marking: l.newMarking(markReplay, p.IdempotencyKey)}
	for _, sub := range d.cache.MatchInto(acc.Interest, p.Subject, &d.scratch).Plain {
		if id, ok := serverOf(sub); ok && id != peers.FarServer && slices.Contains(servers, id) && d.receive(&d.msg, sub) {
			reached = true
		}
	}
	d.endMessage(&d.msg)
	return reached
}

// forwardSkipped sends a message over a route for the subscribers there. It returns false, because a stream may be the only one.
func (d *Dispatcher) forwardSkipped(m *Message, sub *Subscription, link *Origin) bool {
	if !link.Silent() || link.linkBacklog() <= silentBacklog {
		d.forwardMarked(m, sub, skipName)
	}
	return false
}
