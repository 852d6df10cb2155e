package delivery

import (
	"bytes"
	"slices"

	"peregrine/sublist"
)

// A server is silent if its link is open and nothing answers on it: the machine hangs or is cut off. The link keeps its
// interest, because the server may return at any moment.
//
//	a request to JetStream     does not take the link; if no other server takes it, the client gets "no responders"
//	an acknowledgement         takes the link until silentBacklog is reached, unless it asks for an answer
//	a queue group              uses the link only if no other member takes the message
//	other messages             wait in the link

// silentBacklog is the output of a silent link, in bytes, from which the link gets no more messages that are meant for JetStream.
// It is below the size at which a link slows its publishers down.
const silentBacklog = 4 << 20

// LinkReceiver is implemented by receivers that forward messages to another server.
type LinkReceiver interface {
	// Link returns the connection to that server.
	Link() *Origin
	// Unresponsive reports whether the link does not answer, but is not silent. That affects only queue groups.
	Unresponsive() bool
	// Avoided reports a message that does not take the link, because that is silent.
	Avoided(*Dispatcher, *Message)
}

// linkOf returns the link behind a subscription, or nil.
func linkOf(sub *Subscription) *Origin {
	if l, ok := sub.Via.(LinkReceiver); ok {
		return l.Link()
	}
	return nil
}

// linkBacklog returns the bytes that wait for all connections of a link.
func (o *Origin) linkBacklog() int64 {
	if o.Owner != nil {
		return o.Owner.Pending()
	}
	return o.Conn.Pending()
}

// SetSilent records whether the server behind a link is silent. The last call before the link's end must pass false. Any
// goroutine may call it.
func (o *Origin) SetSilent(silent bool) {
	switch h := o.Dispatcher.hub; {
	case o.silent.Swap(silent) == silent:
	case silent:
		h.silentLinks.Add(1)
	default:
		h.silentLinks.Add(-1)
	}
}

// Silent returns the last value of SetSilent. Any goroutine may call it.
func (o *Origin) Silent() bool { return o.silent.Load() }

// Subscribed reports whether anybody subscribes to exactly pattern. For a pattern with a wildcard, silent servers do not count,
// because they cannot withdraw their interest. Any goroutine may call it.
func Subscribed(acc *Account, pattern string) bool {
	if ExchangeOf(acc).hub.silentLinks.Load() == 0 || !sublist.HasWildcard(pattern) {
		return acc.Interest.HasSubject(pattern)
	}
	return slices.ContainsFunc(acc.Interest.AppendExact(nil, pattern), func(sub *Subscription) bool {
		link := linkOf(sub)
		return link == nil || !link.Silent()
	})
}

// receive passes a message to a subscription that has no client.
func (d *Dispatcher) receive(m *Message, sub *Subscription) bool {
	if sub.Role != 0 && m.bypasses(sub) {
		return false
	}
	if d.own.checkLinks {
		d.checkLink(sub.Via)
	}
	switch {
	case m.marking != nil:
		return d.receiveMarked(m, sub)
	case sub.Remote && (sub.Queue != "" || d.hub.silentLinks.Load() > 0):
		return d.forward(m, sub)
	}
	return sub.Via.Receive(d, m, sub)
}

// forward passes a message to a subscription of another server, which may be silent.
func (d *Dispatcher) forward(m *Message, sub *Subscription) bool {
	if isMark(sub.Queue) || (m.GroupsOnly() && m.duplicatesAt(sub)) {
		return false
	}
	via, ok := sub.Via.(LinkReceiver)
	switch {
	case !ok:
	case sub.Queue != "" && !m.lastResort && via.Unresponsive():
		m.avoided = true
		return false
	case via.Link() != nil && via.Link().Silent() && m.avoids(sub, via.Link()):
		via.Avoided(d, m)
		return false
	}
	return sub.Via.Receive(d, m, sub)
}

// avoids reports whether the message must not go to a subscription behind a silent link.
func (m *Message) avoids(sub *Subscription, link *Origin) bool {
	if acts, _ := jetStreamSubject(m.Subject); acts && !bytes.HasPrefix(m.Subject, eventSubject) {
		return len(m.Reply) > 0 || sub.Queue != "" || link.linkBacklog() > silentBacklog
	}
	if sub.Queue == "" || m.lastResort {
		return false
	}
	m.avoided = true
	return true
}

var eventSubject = []byte("$JS.EVENT.")

// offerToGroup offers the message to the members of a queue group, and to those on silent servers last.
func (d *Dispatcher) offerToGroup(m *Message, g *sublist.Group[Subscription]) bool {
	m.avoided = false
	taken := d.offerToMembers(m, g)
	if !taken && m.avoided {
		m.lastResort = true
		taken = d.offerToMembers(m, g)
		m.lastResort = false
	}
	return taken
}
