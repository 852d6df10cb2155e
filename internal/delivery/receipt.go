package delivery

import (
	"peregrine/codec"
	"peregrine/internal/base/receipt"
	"peregrine/sublist"
)

// A message with a receipt also has receivers without a subscription on this server, such as the stored MQTT sessions of a server that is
// down. So its Receipt is notified of each account that the message enters, whether or not anybody subscribes there.

// Receipt accompanies one message through all accounts. The methods run on the publisher's loop, and borrow their arguments.
type Receipt interface {
	receipt.Receipt
	// Imported reports that a stream import brings the message into acc. All such calls precede the first delivery.
	Imported(acc *Account, m *Message)
	// Entering reports that m is about to be delivered in acc: the publisher's account, or one behind a service import. It returns
	// another header block for m, which the caller owns, or nil.
	Entering(acc *Account, m *Message) (header []byte)
	// StoredHeader returns the header block with which a stream stores the message. The result is valid until the next call.
	StoredHeader(subject, header []byte) []byte
}

// Receipt returns the receipt of the message that the dispatcher is delivering, in whichever account, or nil.
func (d *Dispatcher) Receipt() Receipt { return d.receipt }

// PublishWithReceipt delivers a message in acc. from is its publisher. For a message of the server, from is nil, and the caller
// must be a task of the loop.
func (d *Dispatcher) PublishWithReceipt(acc *Account, from *Client, f *codec.Frame, r Receipt) {
	m := &d.msg
	*m = Message{Frame: f}
	if from != nil {
		m.From = &from.Origin
	}
	d.reportImports(acc, m, r)
	if header := r.Entering(acc, m); header != nil {
		m.Frame = withHead(f, header, f.Body())
	}
	d.receipt = r
	if from != nil {
		from.Publish(m.Frame, nil, nil, nil)
	} else {
		d.deliverOwn(acc, ownMessage{})
		d.flushTally(acc)
	}
	d.receipt = nil
}

func (d *Dispatcher) reportImports(acc *Account, m *Message, r Receipt) {
	importers := ExchangeOf(acc).importers.Load()
	if importers == nil {
		return
	}
	for _, sub := range d.cache.MatchInto(importers, m.Subject, &d.scratch).Plain {
		s := sub.Via.(*shadow)
		if h := s.enter(d, m); h != nil {
			r.Imported(s.into, &h.msg)
			d.leave(h)
		}
	}
}

// reportCrossing tells the receipt that the message of h enters acc as a request or an answer.
func (d *Dispatcher) reportCrossing(h *hop, acc *Account) {
	if header := d.receipt.Entering(acc, &h.msg); header != nil {
		h.frame = *withHead(&h.frame, header, h.frame.Body())
		h.msg.shared = nil
		h.head = nil
	}
}

// registerImports lists the account's stream imports with their exporters. Each entry is a shadow without an owner.
func (x *Exchange) registerImports() {
	old := x.registered
	x.registered = nil
	tail := &x.registered
	for _, source := range x.streams() {
		s := takeShadow(&old, source)
		if s == nil {
			s = &shadow{source: source, into: x.Account}
			s.sub.Via = s
			if source.from.importers.Load() == nil {
				source.from.importers.CompareAndSwap(nil, sublist.New[Subscription](sublist.Options{Shards: 1}))
			}
			_ = source.from.importers.Load().Insert(source.im.Subject, "", 0, 1, &s.sub) // account.Book has checked the subject
		}
		s.next = nil
		*tail = s
		tail = &s.next
	}
	for ; old != nil; old = old.next {
		old.source.from.importers.Load().Remove(old.source.im.Subject, "", &old.sub)
	}
}

// Destination follows a subscription through a stream import. It returns the link to the subscribers' server, or else the local
// receiver. Both are nil for a NATS client.
func Destination(sub *Subscription) (local Receiver, link *Origin) {
	local = sub.Via
	switch via := local.(type) {
	case *shadow:
		local = via.owner.Via
	case *bridgeImport:
		local = via.b.to
	}
	if l, ok := local.(LinkReceiver); ok {
		return nil, l.Link()
	}
	return local, nil
}

// deferral is the state of Dispatcher.Defer.
type deferral uint8

const (
	deferralOff deferral = iota
	deferralAllowed
	deferralUsed
)

// Defer lets a member of a queue group leave a relayed message to the other members on this server. If the result is true, the
// member must decline the message, and gets it again if none of them takes it.
func (d *Dispatcher) Defer() bool {
	if d.deferral == deferralOff {
		return false
	}
	d.deferral = deferralUsed
	return true
}
