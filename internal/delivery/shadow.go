package delivery

import (
	"peregrine/account"
	"peregrine/sublist"
)

// shadow connects a subscription with a stream import: it subscribes in the exporting
// account and passes messages to the importer's subscription, its owner. The owner's
// loop creates and ends it; any loop delivers to it.
//
//	exporter's interest: "s.>" ──▶ shadow ──▶ owner: "p.s.>" of the importer
//
// The owner sees the message's subject as the import maps it. Messages through a shadow
// count towards the owner's maximum.
type shadow struct {
	sub    Subscription // in the exporter's interest
	owner  *Subscription
	source streamSource
	into   *Account // the owner's account
	next   *shadow  // the owner's next shadow
}

// streamSource is a stream import and the exchange of the exporting account.
type streamSource struct {
	im   *account.StreamImport
	from *Exchange
}

// streamSources are the stream imports of an account. They are immutable.
type streamSources struct {
	all   []streamSource
	index sublist.Patterns // of their local subjects
}

var noSources streamSources

func indexSources(all []streamSource) *streamSources {
	s := &streamSources{all: all}
	for _, source := range all {
		s.index.Add(source.im.Local)
	}
	return s
}

// Receive implements Receiver.
func (s *shadow) Receive(d *Dispatcher, m *Message, _ *Subscription) bool {
	h := s.enter(d, m)
	if h == nil {
		return false
	}
	var ok bool
	if m.Trace != nil {
		ok = s.receiveTraced(d, h)
	} else {
		ok = d.deliver(&h.msg, s.owner)
	}
	d.leave(h)
	return ok
}

// enter returns m as the owner's account sees it, or nil if the message may not go
// there.
func (s *shadow) enter(d *Dispatcher, m *Message) *hop {
	if m.crossed() {
		return nil // stream imports pass on neither requests to services nor their answers
	}
	h := d.enter(m, nil)
	if h != nil {
		h.subject = s.source.im.AppendLocal(h.subject[:0], m.Subject)
		h.frame.Subject = h.subject
		h.nameAccount(d, s.source.from.Account, s.into)
	}
	return h
}

// Repeats implements RunReceiver. Any dead letter may have a stored sender.
func (s *shadow) Repeats(d *Dispatcher, m *Message) bool {
	if m.HeaderLen > 0 && account.IsCopy(m.Subject) {
		return false
	}
	return d.senders[s.into.Name] == nil && d.senders[s.source.from.Account.Name] == nil
}

func (s *shadow) ReceiveRun(d *Dispatcher, r *Run) {
	if h := s.enter(d, &r.first); h != nil {
		d.deliverRun(h.runOf(r), s.owner)
		h.run.end()
		d.leave(h)
	}
}

// addShadows connects sub with the stream imports of its account.
func (c *Client) addShadows(sub *Subscription) {
	if sources := ExchangeOf(c.Account).sources.Load(); len(sources.all) > 0 {
		renewShadows(c.Dispatcher, sub, sources, c.newShadow)
	}
}

// newShadow connects sub with source. It returns nil if no subject of sub comes from
// there.
func (c *Client) newShadow(sub *Subscription, source streamSource) *shadow {
	s, err := newShadow(c.Account, c.Dispatcher, sub, source)
	if s == nil {
		return nil
	}
	c.Debugf("Creating import subscription on %q from account %q", s.sub.Subject, source.im.Account)
	if err != nil {
		c.Debugf("Could not add shadow import subscription for account %q", source.im.Account)
		return nil
	}
	return s
}

// newShadow connects a subscription in the account into with source. d belongs to the caller's loop; it is nil
// for a listener. The shadow is nil if no subject of sub comes from there.
func newShadow(into *Account, d *Dispatcher, sub *Subscription, source streamSource) (*shadow, error) {
	subject, ok := source.im.Source(sub.Subject)
	if !ok {
		return nil, nil
	}
	s, index := &shadow{owner: sub, source: source, into: into}, 0
	if d != nil {
		index = d.Index
	}
	s.sub.Via, s.sub.Subject, s.sub.Queue = s, subject, sub.Queue
	if sub.Role != 0 {
		s.sub.Role, s.sub.SID = sub.Role, sub.SID
	}
	if err := source.from.Account.Interest.Insert(subject, sub.Queue, index, 1, &s.sub); err != nil {
		return s, err
	}
	source.from.joined(d, &s.sub)
	return s, nil
}

// dropShadows ends the shadows of sub. d is nil for those of a listener.
func dropShadows(d *Dispatcher, sub *Subscription) {
	for s := sub.shadows; s != nil; s = s.next {
		s.end(d)
	}
	sub.shadows = nil
}

func (s *shadow) end(d *Dispatcher) {
	if s.leave() {
		s.source.from.left(d, &s.sub)
	}
}

// leave removes the shadow from the exporter's interest, without telling the ledger.
func (s *shadow) leave() bool {
	return s.source.from.Account.Interest.Remove(s.sub.Subject, s.sub.Queue, &s.sub)
}

// RenewShadows follows a change of the account's stream imports for all subscriptions.
// Unchanged shadows stay, and new ones begin before old ones end.
func (c *Client) RenewShadows() {
	sources := ExchangeOf(c.Account).sources.Load()
	for _, sub := range c.Subs {
		renewShadows(c.Dispatcher, sub, sources, c.newShadow)
	}
}

// renewShadows connects sub with sources. connect makes the shadows that are missing. The shadows have the order of the
// imports, so that takeShadow finds an unchanged one at once.
func renewShadows(d *Dispatcher, sub *Subscription, sources *streamSources, connect func(*Subscription, streamSource) *shadow) {
	old := sub.shadows
	sub.shadows = nil
	tail := &sub.shadows
	var room [8]int
	for _, i := range sources.index.AppendColliding(room[:0], sub.Subject) {
		source := sources.all[i]
		s := takeShadow(&old, source)
		if s == nil {
			s = connect(sub, source)
		}
		if s != nil {
			s.next = nil
			*tail = s
			tail = &s.next
		}
	}
	for ; old != nil; old = old.next {
		old.end(d)
	}
}

// takeShadow removes the shadow of source from the list and returns it; nil if there is
// none.
func takeShadow(list **shadow, source streamSource) *shadow {
	for at := list; *at != nil; at = &(*at).next {
		if s := *at; s.source == source {
			*at = s.next
			return s
		}
	}
	return nil
}
