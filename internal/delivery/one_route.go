package delivery

import (
	"slices"

	"peregrine/internal/seams/peers"
)

// BehindRoute returns a value for Outgoing.To that stands for the subscribers behind one route. If the route has ended, nobody gets
// the message.
func BehindRoute(acc *Account, route peers.LinkID) *Subscription {
	return &Subscription{Via: &oneRoute{acc, route}}
}

type oneRoute struct {
	acc *Account
	id  peers.LinkID
}

// Receive implements Receiver. Only a Batch calls it, so d.scratch is free.
func (o *oneRoute) Receive(d *Dispatcher, m *Message, _ *Subscription) (reached bool) {
	offer := func(subs []*Subscription) {
		if i := slices.IndexFunc(subs, o.leadsTo); i >= 0 && d.receive(m, subs[i]) {
			reached = true
		}
	}
	r := d.cache.MatchInto(o.acc.Interest, m.Subject, &d.scratch)
	offer(r.Plain)
	for i := range r.Groups {
		offer(r.Groups[i].Members)
	}
	d.endMessage(m)
	return reached
}

func (o *oneRoute) leadsTo(sub *Subscription) bool {
	link := linkOf(sub)
	return link != nil && peers.LinkID(link.linkID()) == o.id
}
