package delivery

import (
	"strings"

	"peregrine/account"
)

// A consumer counts a message as delivered when a subscription has taken it. This file reports that result.

// deliverTracked delivers items that have the same tracker and the same receivers, up to the first one that nobody takes.
func (d *Dispatcher) deliverTracked(items []batchItem, r *Receivers) {
	tracker := items[0].tracker
	if tracker.Failed() {
		return
	}
	_, reported := tracker.Reported()
	if len(items) > 1 && !reported && d.deliverSame(items, r) {
		reached := len(items)
		for reached > 0 && !items[reached-1].reached {
			reached--
		}
		tracker.NoteReceiver(soleConnection(r))
		tracker.Add(reached)
		if reached < len(items) {
			tracker.Fail()
		}
		return
	}
	d.tracking = true
	for i := range items {
		tracker.Deliver(func() bool {
			d.output = pacedMessage{paced: true, awaited: reported || tracker.Sender.RequestsReports()}
			d.deliverItem(&items[i])
			if items[i].reached {
				tracker.NoteReceiver(soleConnection(d.msg.among))
			}
			if d.msg.copied {
				tracker.NoteCopies()
			}
			counts := items[i].reached || d.msg.skipped || (d.msg.filtered && tracker.Sender.MaySkip())
			if d.output.handedOn && !d.output.taken {
				tracker.NoteHandedOn()
				reported = true
			} else if reported && counts {
				d.notePassed(items[i].acc, items[i].replySubject())
			}
			return counts
		})
	}
	d.tracking = false
}

// soleConnection returns the id of the only connection or link among r, or 0. r may be nil.
func soleConnection(r *Receivers) uint64 {
	if r == nil || len(r.Plain) != 1 || len(r.Groups) > 0 {
		return 0
	}
	sub := r.Plain[0]
	if sub.Client != nil {
		return sub.Client.Conn.ID()
	}
	if link := linkOf(sub); link != nil {
		return link.Conn.ID()
	}
	return 0
}

// hasLeft reports whether a subscription has declined a message because its subscriber is gone. The interest of another route counts
// as gone: only the consumer knows whether it has sent a copy there.
func (sub *Subscription) hasLeft() bool {
	if link := linkOf(sub); link != nil {
		return link.Kind == account.Routes
	}
	switch via := sub.Via.(type) {
	case *replyTable, *bridgeImport:
		return true
	case *shadow:
		return via.owner.hasLeft()
	}
	return sub.Client != nil && (sub.closed.Load() || sub.Client.Conn.Gone())
}

// membersHaveLeft is hasLeft for a queue group. A group gets one copy of a message, so its members on other servers have none.
func membersHaveLeft(members []*Subscription) bool {
	for _, sub := range members {
		if !sub.Remote && !sub.hasLeft() {
			return false
		}
	}
	return true
}

// deliverRelayed is deliverAll for d.msg, which another server has sent.
func (d *Dispatcher) deliverRelayed(acc *Account, m *Message, r *Receivers) {
	d.beginRelayed(m)
	reached := d.deliverAll(m, r)
	d.endRelayed(acc, m, reached, m.awaited && !reached && !m.denied && !m.skipped)
}

// NoteDeniedToLink records that the permissions of a link withhold the message that is being delivered.
func (d *Dispatcher) NoteDeniedToLink(sub *Subscription) {
	if d.tracking && !sub.isBystander() {
		d.msg.denied = true
	}
}

// NoteFilteredByLink is NoteDeniedToLink for a denied stored subject. The consumer may skip the message, as for noteDenied.
func (d *Dispatcher) NoteFilteredByLink(sub *Subscription) {
	if d.tracking && !sub.isBystander() {
		d.msg.denied = true
		d.msg.filtered = true
	}
}

// isBystander reports whether a subscription begins with a wildcard, which no worker's inbox does. Behind gateways and leaf links, the
// consumer cannot know how many receivers a message had, so a report about a bystander would take it back from the worker.
func (s *Subscription) isBystander() bool {
	first, _, _ := strings.Cut(s.Subject, ".")
	return first == "*" || first == ">"
}

// NoteTooLarge records that a link with a subscriber has dropped m because of its size. For a consumer that counts as an attempt,
// so that the message can reach max_deliver and does not block the others.
func (m *Message) NoteTooLarge() { m.skipped = true }

// noteDenied records that g withholds a consumer's message. If the message was also denied when the subscription began, the permissions
// act as a filter, as in nats-server: the delivery counts, unless the stream would delete the message. A message that only a reload
// has denied is always taken back.
func (d *Dispatcher) noteDenied(g *guard, m *Message, sub *Subscription) {
	routed := m.From != nil && m.From.Kind == account.Routes
	if routed || !sub.isBystander() {
		d.msg.denied = true
	}
	if g.initial == nil || !d.passes(g.initial, m, sub) {
		d.msg.filtered = true
	}
}
