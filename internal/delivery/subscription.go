package delivery

import (
	"reflect"
	"sync/atomic"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/internal/base/share"
	"peregrine/sublist"
)

// Account is an account of this server. Its interest holds Subscriptions.
type Account = account.Account[Subscription]

// Subscription is an interest in a subject. Client or Via receives its messages, from
// any loop. A client's subscription is in the account's interest and in Client.Subs.
type Subscription struct {
	Client  *Client // nil: Via receives the messages
	Via     Receiver
	Subject string
	Queue   string
	Remote  bool // another server has the subscribers, which Via reaches
	// Distance tells which members of a queue group come first.
	Distance Distance
	Role     StreamRole
	Created  uint32 // from CoarseTime
	SID      string
	prefix   string // "MSG <subject> <sid> " if the subject is literal
	middle   string // " <sid> "
	shadows  *shadow

	Delivered atomic.Int64
	Max       atomic.Int64 // 0: no maximum
	closed    atomic.Bool
	inLedger  atomic.Uint32         // see ledgerDue
	guard     atomic.Pointer[guard] // nil: every message may be delivered
}

// Distance is how far the subscribers are from this server.
type Distance uint8

// All distances.
const (
	Near       Distance = iota // in this cluster
	ViaLeaf                    // behind a link to a leaf node or a hub
	ViaGateway                 // in another cluster
)

// admit counts one delivery. ok is false if the subscription has ended. last is true
// for the message that reaches the auto-unsubscribe maximum (I1).
func (sub *Subscription) admit() (last, ok bool) {
	if sub.closed.Load() {
		return false, false
	}
	n := sub.Delivered.Add(1)
	if max := sub.Max.Load(); max > 0 {
		return n == max, n <= max
	}
	return false, true
}

// newSubscription copies what f contains into one string, which all parts share.
func newSubscription(c *Client, f *codec.Frame) *Subscription {
	n := len(f.Subject)
	all := make([]byte, 0, len("MSG   ")+n+len(f.SID)+len(f.Queue))
	all = append(append(append(all, "MSG "...), f.Subject...), ' ')
	all = append(append(append(all, f.SID...), ' '), f.Queue...)
	text := string(all)
	at := len("MSG ") + n // end of the subject
	end := at + 1 + len(f.SID) + 1
	sub := &Subscription{Client: c, Subject: text[len("MSG "):at], SID: text[at+1 : end-1], Queue: text[end:]}
	sub.middle = text[at:end]
	if !sublist.HasWildcard(sub.Subject) {
		sub.prefix = text[:end]
	}
	return sub
}

// Subscribe adds a subscription to the account's interest, unless its sid is in use. If
// the subject is invalid or the queue group is reserved, Subscribe returns false and changes nothing.
func (c *Client) Subscribe(f *codec.Frame) bool {
	return c.Subs[string(f.SID)] != nil || !isMark(string(f.Queue)) && !share.IsSubgroup(string(f.Queue)) && c.add(newSubscription(c, f))
}

// add adds a subscription with a new sid. It returns false if the subject is invalid.
func (c *Client) add(sub *Subscription) bool {
	sub.Created = CoarseTime(c.Dispatcher.Loop.Now())
	if c.perms.rules != nil {
		c.protect(sub)
	}
	if err := c.Account.Interest.Insert(sub.Subject, sub.Queue, c.Dispatcher.Index, 1, sub); err != nil {
		return false
	}
	if c.Subs == nil {
		c.Subs = make(map[string]*Subscription, 1)
	}
	c.Subs[sub.SID] = sub
	if c.subsCopy != nil {
		c.subsCopy.to[sub.SID] = sub
	}
	c.countSubscribed(sub.memory())
	ExchangeOf(c.Account).joined(c.Dispatcher, sub)
	c.addShadows(sub)
	c.NumSubs.Store(int64(len(c.Subs)))
	return true
}

// Unsubscribe handles UNSUB: the subscription ends now, or after f.Max messages in all.
func (c *Client) Unsubscribe(f *codec.Frame) {
	sub := c.Subs[string(f.SID)]
	if sub == nil {
		return
	}
	if f.HasMax && f.Max > 0 && f.Max > sub.Delivered.Load() {
		sub.Max.Store(f.Max)
		// Another loop may have delivered message number f.Max meanwhile.
		if sub.Delivered.Load() < f.Max {
			return
		}
	}
	c.DropSub(sub)
}

// DropSub ends a subscription of this client. On the client's loop.
func (c *Client) DropSub(sub *Subscription) {
	if c.Subs[sub.SID] != sub {
		return
	}
	c.subsPeak = max(c.subsPeak, len(c.Subs))
	delete(c.Subs, sub.SID)
	c.shrinkSubs(sub.SID)
	c.countSubscribed(-sub.memory())
	c.NumSubs.Store(int64(len(c.Subs)))
	sub.closed.Store(true)
	c.Account.Interest.Remove(sub.Subject, sub.Queue, sub)
	if !sub.closeUnused() {
		c.ended = true
	}
	dropShadows(c.Dispatcher, sub)
	x := ExchangeOf(c.Account)
	x.left(c.Dispatcher, sub)
	x.interestGone(sub.Subject)
	if c.Dispatcher.Trace {
		c.Tracef("<-> [DELSUB %s]", sub.SID)
	}
}

// subsCopy is an incomplete copy of Client.Subs. Each change of that map applies to the copy too.
type subsCopy struct {
	from *reflect.MapIter
	to   map[string]*Subscription
}

// shrinkSubs follows each removal. A map never shrinks, so a sparse one is replaced by a copy. Each removal copies a few entries,
// because a large map takes milliseconds.
func (c *Client) shrinkSubs(removed string) {
	const entriesEach = 32
	if c.subsCopy == nil {
		if c.subsPeak <= 64+4*len(c.Subs) {
			return
		}
		c.subsCopy = &subsCopy{reflect.ValueOf(c.Subs).MapRange(), map[string]*Subscription{}}
	}
	from, to := c.subsCopy.from, c.subsCopy.to
	delete(to, removed)
	for range entriesEach {
		if !from.Next() {
			c.Subs = to
			c.subsCopy = nil
			c.subsPeak = 0
			return
		}
		sub := from.Value().Interface().(*Subscription)
		to[sub.SID] = sub
	}
}

// closeUnused reports whether a closed subscription has taken no message and will take none. Another loop may have checked
// closed just before it was set. closeUnused therefore sets a maximum and uses it up, so that admit fails on that loop too.
func (sub *Subscription) closeUnused() bool {
	if sub.Delivered.Load() > 0 {
		return false
	}
	sub.Max.Store(1)
	return sub.Delivered.CompareAndSwap(0, 1)
}

// AwaitDeliveries reports whether other loops may still hold messages for subscriptions that have ended since the last call. If
// so, it stops reading from the client, and calls done when those messages are in the client's output (I3). Both run on the client's loop.
func (c *Client) AwaitDeliveries(done func()) (waits bool) {
	if !c.ended {
		return false
	}
	c.ended = false
	waits = c.Dispatcher.Loop.AwaitOthers(func() {
		done()
		c.Release()
	})
	if waits {
		c.Hold()
	}
	return waits
}

// expire ends a subscription that has reached its maximum. Any loop may have delivered
// the last message, but only the loop of the client removes the subscription: it alone
// knows the client's account.
func (d *Dispatcher) expire(sub *Subscription) {
	c := sub.Client
	if d.Debug {
		c.Debugf("Auto-unsubscribe limit of %d reached for sid '%s'", sub.Max.Load(), sub.SID)
	}
	if c.Dispatcher == d {
		c.DropSub(sub)
		return
	}
	sub.closed.Store(true)
	c.Dispatcher.Loop.PostFrom(d.Loop, func() { c.DropSub(sub) })
}

// dropBatch bounds the subscriptions that leave the interest in one turn.
const dropBatch = 128

// DropAllSubs ends every subscription of the client (I2). If there are many, they leave
// the account's interest over the next turns.
func (c *Client) DropAllSubs() {
	subs := c.Subs
	if len(subs) == 0 {
		return
	}
	c.Subs = nil
	c.subsCopy = nil
	c.countSubscribed(-c.subscribed)
	c.NumSubs.Store(0)
	if !c.Conn.Gone() { // a connection that has gone receives nothing anyway
		for _, sub := range subs {
			sub.closed.Store(true)
		}
	}
	c.leave(&leaving{acc: c.Account, subs: subs})
}

// leaving is what remains to be done for the subscriptions that a client had in an account.
type leaving struct {
	acc  *Account
	subs map[string]*Subscription // in the account's interest
	// groups counts the members that have left queue groups. The ledgers hear of them last, so that other servers are told
	// one change of each group.
	groups map[membership]int32
}

// group is a queue group with one subject. A plain subscription has no queue.
type group struct{ subject, queue string }

type membership struct {
	in *Exchange
	group
}

// gone notes that a subscription has left the interest of an account.
func (l *leaving) gone(d *Dispatcher, in *Exchange, sub *Subscription) {
	if sub.Queue == "" {
		in.left(d, sub)
		return
	}
	if !in.uncount(sub) {
		return
	}
	if l.groups == nil {
		l.groups = make(map[membership]int32)
	}
	l.groups[membership{in, group{sub.Subject, sub.Queue}}]++
}

// leave removes the subscriptions in l from the account's interest, and continues in the next turn if there are many.
func (c *Client) leave(l *leaving) {
	d, x, done := c.Dispatcher, ExchangeOf(l.acc), 0
	// The end of one subscription takes long if many links have to hear of it.
	enough := func() bool { done++; return done > dropBatch || done > 1 && x.counts() && d.Loop.Overdue() }
	for sid, sub := range l.subs {
		if enough() {
			d.Loop.Later(func() { c.leave(l) })
			return
		}
		delete(l.subs, sid)
		sub.closed.Store(true)
		l.acc.Interest.Remove(sub.Subject, sub.Queue, sub)
		l.gone(d, x, sub)
		for s := sub.shadows; s != nil; s = s.next {
			if s.leave() {
				l.gone(d, s.source.from, &s.sub)
			}
		}
		sub.shadows = nil
		if d.Trace {
			c.Tracef("<-> [DELSUB %s]", sid)
		}
	}
	for m, count := range l.groups {
		if enough() {
			d.Loop.Later(func() { c.leave(l) })
			return
		}
		delete(l.groups, m)
		m.in.ledger.Left(d, m.subject, m.queue, count)
	}
	if x.waiting.count.Load() > 0 {
		x.scanWaiting()
	}
}
