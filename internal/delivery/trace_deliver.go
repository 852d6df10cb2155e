package delivery

import "peregrine/internal/delivery/internal/tracing"

// deliverAllTraced is deliverAll for a traced message.
func (d *Dispatcher) deliverAllTraced(m *Message, r *Receivers) (reached bool) {
	for _, sub := range r.Plain {
		if d.deliverTraced(m, sub) {
			reached = true
		}
	}
	return d.deliverGroups(m, r.Groups) || reached
}

// deliverTraced is deliver for a traced message. A Receiver handles the trace itself.
func (d *Dispatcher) deliverTraced(m *Message, sub *Subscription) bool {
	if sub.Client == nil {
		return d.receive(m, sub)
	}
	return d.deliverNoted(m, sub, sub)
}

// deliverNoted delivers the message to a client's subscription, unless it is
// trace-only, and records that. The record shows the subject of shown.
func (d *Dispatcher) deliverNoted(m *Message, sub, shown *Subscription) bool {
	t, to := m.Trace, sub.Client
	why := d.obstacle(m, sub)
	if why == "" && !t.record.Only && !d.deliver(m, sub) {
		why = traceGone
		if max := sub.Max.Load(); max > 0 && sub.Delivered.Load() > max {
			why = traceMaxExceeded
		}
	}
	t.record.Deliver(tracing.Peer{Kind: tracing.KindClient, CID: to.Conn.ID(), Name: to.name()}, shown.Subject, sub.Queue, why)
	return why == ""
}

// obstacle returns the reason why the message may not go to a client's subscription; ""
// if it may.
func (d *Dispatcher) obstacle(m *Message, sub *Subscription) string {
	switch g := sub.guard.Load(); {
	case &sub.Client.Origin == m.From && !m.From.Echo:
		return traceNoEcho
	case g != nil && !d.passes(g, m, sub):
		return traceDenied
	case sub.closed.Load():
		return traceSubClosed
	}
	return ""
}

// receiveTraced is Receive for a traced message; h is the message in the owner's
// account.
func (s *shadow) receiveTraced(d *Dispatcher, h *hop) bool {
	m := &h.msg
	t := m.Trace
	t.record.StreamImport(s.into.Name, string(h.subject))
	if !s.source.im.AllowTrace {
		m.Trace = nil
		return t.record.Only || d.deliver(m, s.owner)
	}
	here := t.record.Here
	t.record.Here = s.into.Name
	var reached bool
	if s.owner.Client == nil {
		reached = d.receive(m, s.owner)
	} else {
		reached = d.deliverNoted(m, s.owner, &s.sub)
	}
	t.record.Here = here
	return reached
}

// tracedHop is the state of a traced message at an account boundary.
type tracedHop struct {
	from    string // the subject before the boundary
	allowed bool   // the trace continues behind the boundary
	before  string // the account before the boundary
}

// crossTraced records that h's message enters the account of to. It returns false if
// the message must not be delivered there.
func (h *hop) crossTraced(d *Dispatcher, to *Exchange) bool {
	m := &h.msg
	t := m.Trace
	t.record.ServiceImport(to.Account.Name, h.traced.from, string(m.Subject))
	if h.traced.allowed {
		t.record.Here = to.Account.Name
		h.setTraceDest(to.replies.expectEvents(d, ExchangeOf(t.acc), t.Dest))
		return true
	}
	m.Trace = nil
	h.setTraceDest(tracing.Off)
	return !t.record.Only
}

// setTraceDest changes the trace destination that receivers see. The headers of a
// request are built later, when the first receiver needs them.
func (h *hop) setTraceDest(dest string) {
	if h.info.asked {
		h.traceDest = dest
		return
	}
	h.frame, h.msg.shared = *withHeader(&h.frame, tracing.DestHeader, dest), nil
}

// markTraced prepares h for an account boundary. allowed says whether the trace
// continues behind it.
func (h *hop) markTraced(m *Message, allowed bool) {
	h.traced = tracedHop{from: string(m.Subject), allowed: allowed, before: m.Trace.record.Here}
}
