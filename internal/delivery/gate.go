package delivery

import (
	"sync/atomic"

	"peregrine/internal/seams/peers"
)

// In a JetStream cluster, the publishes of clients pass a peers.Gate before any receiver has them. The gate may keep a publish
// for its stream. All other receivers get the publish at once, and a mark tells the streams to leave it alone, see marks.go
// and legacy.go.

// gating is the gate of a hub.
type gating struct {
	peers.Gate
	alert     *atomic.Int32
	sequencer peers.Sequencer // may be nil
	loops     []gateLoop
}

// gateLoop is the state of the gating on one loop, which owns it. It implements peers.Loop.
type gateLoop struct {
	d        *Dispatcher
	publish  peers.Publish
	from     *Origin      // of publish
	marked   Subscription // stands for a remote subscription, and names a mark as its queue group
	markings []*marking   // by depth
	subs     []*Subscription
	stopped  []*Origin // see peers.KeptFull
	full     fullGate
	batch    Batch
	_        [64]byte // keeps different loops in different cache lines
}

// gateBudget is the number of requests that a connection shows to a gate without an alert in one turn. Each gateBytes of payload
// count as one more. So a publisher that awaits its answers shows all, and a bulk load costs nearly nothing.
const gateBudget, gateBytes = 64, 4 << 10

// SetGate shows the publishes of clients to g from now on. nil ends that. Any goroutine may call it.
func (h *Hub) SetGate(g peers.Gate) {
	if g == nil {
		h.gate.Store(nil)
		return
	}
	next := &gating{Gate: g, alert: g.Alert(), loops: make([]gateLoop, len(h.dispatchers))}
	next.sequencer, _ = g.(peers.Sequencer)
	h.gate.Store(next)
}

func (g *gating) on(d *Dispatcher) *gateLoop {
	l := &g.loops[d.Index]
	if l.d == nil {
		l.d = d
	}
	return l
}

// alerted reports whether the gate has to see each publish.
func (h *Hub) alerted() bool {
	g := h.gate.Load()
	return g != nil && (g.alert.Load() > 0 || h.silentLinks.Load() > 0)
}

// admit shows a message to the gate, if that needs to see it. It reports whether the message is for a replicated stream.
// noResponders says whether the publisher understands that status.
func (d *Dispatcher) admit(g *gating, acc *Account, m *Message, noResponders bool) (related bool) {
	d.sequence(g, acc, m)
	return m.gated() && ((len(m.Reply) > 0 && m.From.spendBudget(m.Size)) || d.hub.alerted()) && d.ask(g, acc, m, noResponders)
}

// gated reports whether the gate is responsible for a message.
func (m *Message) gated() bool {
	return m.From != nil && !m.From.Relays && m.From.Conn != nil && m.Trace == nil && m.as == nil
}

// spendBudget reports whether gateBudget has room for a request.
func (o *Origin) spendBudget(size int) bool {
	if turn := uint32(o.Dispatcher.Loop.Now()); o.budgetTurn != turn {
		o.budgetTurn = turn
		o.budgetSpent = 0
	}
	if o.budgetSpent >= gateBudget {
		return false
	}
	o.budgetSpent += uint8(min(1+size/gateBytes, gateBudget))
	return true
}

// ask marks a message as the gate decides.
func (d *Dispatcher) ask(g *gating, acc *Account, m *Message, noResponders bool) (related bool) {
	if m.captured() {
		return false
	}
	l := g.on(d)
	p := &l.publish
	*p = peers.Publish{Account: acc.Name, Place: acc, Subject: m.Subject, Reply: m.Reply, NoResponders: noResponders}
	p.Header, p.Payload = m.Content()
	p.Own = m.From == nil
	p.Sender = d.own.sender
	l.from = m.From
	admission := g.Admit(d.Index, l, p)
	switch admission {
	case peers.Admitted:
		if p.IdempotencyKey.Number != 0 || p.Leader != 0 {
			m.marking = l.newMarking(markIdempotent, p.IdempotencyKey)
			m.marking.leader = p.Leader
		}
	case peers.KeptFull:
		if p.Own {
			l.full.Store(true)
			p.Sender.WaitFor(&l.full)
		} else {
			m.From.Hold()
			l.stopped = append(l.stopped, m.From)
		}
		m.marking = keptMarking
	case peers.Kept:
		m.marking = keptMarking
	case peers.Refused:
		m.marking = refusedMarking
	case peers.Unrelated:
	}
	*p = peers.Publish{}
	l.from = nil
	return admission != peers.Unrelated
}

// Post implements peers.Loop.
func (l *gateLoop) Post(f func()) { l.d.Loop.PostTask(f) }

// HoldPublisher implements peers.Holder.
func (l *gateLoop) HoldPublisher() (release func()) {
	o := l.from
	o.Hold()
	return func() { l.d.Loop.Post(o.Release) }
}
