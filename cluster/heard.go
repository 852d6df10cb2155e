package cluster

import (
	"strings"

	"peregrine/codec"
	"peregrine/delivery"
	"peregrine/sublist"
)

// The interest of the other server is in the subject lists of the accounts, like the
// subscriptions of clients. A carrier receives its messages.

// heard is the interest of the other server in one account. Many subjects share a subscription, because the list of the
// account stores the subjects, and their messages all go to one carrier.
type heard struct {
	// subjects has the keys of the literal subjects with plain interest, see sublist.InsertPlain: the garbage collector does
	// not look at numbers. plain receives the messages.
	subjects map[uint64]struct{}
	plain    *delivery.Subscription
	// ageless is set if it does not matter when interest began, see Subscription.Began. Otherwise subjects is empty.
	ageless bool
	// subs has all other interest. Its keys are from appendHeardKey.
	subs   map[string]*delivery.Subscription
	latest *delivery.Subscription // the newest one
}

// appendHeardKey appends what identifies an interest of the other server within an account: the subject, and behind it
// the queue group and the cluster of leaf nodes, if there is one of them. Names have no blanks.
func appendHeardKey(dst, subject, queue, origin []byte) []byte {
	dst = append(dst, subject...)
	if len(queue)+len(origin) > 0 {
		dst = append(append(dst, ' '), queue...)
		dst = append(append(dst, ' '), origin...)
	}
	return dst
}

// cutHeardKey returns the parts of a key.
func cutHeardKey(key string) (i Interest, origin string) {
	i.Subject, i.Queue, _ = strings.Cut(key, " ")
	i.Queue, origin, _ = strings.Cut(i.Queue, " ")
	return i, origin
}

// account returns the account that a line names, or that the link belongs to. It is nil if this
// server does not know it.
func (l *Link) account(name []byte) *delivery.Account {
	if name == nil || l.last != nil && string(name) == l.last.Name {
		return l.last
	}
	acc := l.accounts[string(name)]
	if acc == nil {
		if acc = l.links.c.Account(string(name)); acc == nil {
			return nil
		}
		l.accounts[acc.Name] = acc
	}
	l.last = acc
	return acc
}

// BelongTo makes the link carry one account, which its lines do not name.
func (l *Link) BelongTo(acc *delivery.Account) {
	l.last, l.parser.OneAccount = acc, true
}

// hear handles a line about the interest of the other server.
func (l *Link) hear(f *codec.LinkFrame) {
	acc := l.account(f.Account)
	if acc == nil {
		l.hearStrange(f)
		return
	}
	c := l.carrier(acc)
	if f.Queue == nil && f.Origin == nil && c.heard.ageless {
		c.hearPlain(f)
		return
	}
	l.key = appendHeardKey(l.key[:0], f.Subject, f.Queue, f.Origin)
	sub := c.heard.subs[string(l.key)]
	if f.Verb == codec.LinkUnsub {
		if sub != nil {
			c.forget(string(l.key), sub)
		}
		return
	}
	if sub != nil && f.Queue == nil || !l.dialect.Accepts(l, acc, f) {
		return
	}
	key := string(l.key)
	i, origin := cutHeardKey(key)
	isNew := sub == nil
	if isNew {
		sub = c.subscription(i.Queue, origin)
	}
	if err := acc.Interest.Insert(i.Subject, i.Queue, l.Dispatcher.Index, f.Weight, sub); err != nil {
		l.Send(codec.AppendErr(nil, "Invalid Subscription"))
		return
	}
	if isNew {
		c.heard.subs[key] = sub
		l.numSubs.Add(1)
	}
	l.dialect.Heard(l, acc, i, origin, max(f.Weight, 1))
}

// hearPlain is hear for interest outside of queue groups. The list of the account knows whether it is new.
func (c *carrier) hearPlain(f *codec.LinkFrame) {
	l, subject := c.l, string(f.Subject)
	if f.Verb == codec.LinkUnsub {
		c.forgetPlain(subject)
		return
	}
	if !l.dialect.Accepts(l, c.acc, f) {
		return
	}
	key, isNew, err := c.acc.Interest.InsertPlain(subject, l.Dispatcher.Index, c.heard.plain)
	switch {
	case err != nil:
		l.Send(codec.AppendErr(nil, "Invalid Subscription"))
		return
	case !isNew:
		return
	case key != 0:
		c.heard.subjects[key] = struct{}{}
	default:
		c.heard.subs[subject] = c.heard.plain
	}
	l.numSubs.Add(1)
	l.dialect.Heard(l, c.acc, Interest{Subject: subject}, "", 1)
}

func (c *carrier) forgetPlain(subject string) {
	if !c.acc.Interest.Remove(subject, "", c.heard.plain) {
		return
	}
	if key := sublist.KeyOf(subject); key == 0 {
		delete(c.heard.subs, subject)
	} else if !c.hasKey(key) {
		delete(c.heard.subjects, key)
	}
	c.l.numSubs.Add(-1)
	c.l.dialect.Heard(c.l, c.acc, Interest{Subject: subject}, "", 0)
}

// hasKey reports whether there is still interest in a subject with that key.
func (c *carrier) hasKey(key uint64) bool {
	for range c.acc.Interest.WithKey(key, c.heard.plain) {
		return true
	}
	return false
}

// subscription returns what receives messages for a new interest of the other server.
func (c *carrier) subscription(queue, origin string) *delivery.Subscription {
	distance, began := c.l.distance(), delivery.Began(c.l.Dispatcher.Loop.Now())
	if origin != "" {
		distance = delivery.ViaLeaf
	}
	if s := c.heard.latest; s != nil && s.Queue == queue && s.SID == origin && s.Distance == distance && (s.Began == began || distance != delivery.ViaLeaf) {
		return s
	}
	// SID is free in a subscription that belongs to no client.
	c.heard.latest = &delivery.Subscription{Via: c, Remote: true, Distance: distance, Began: began, Queue: queue, SID: origin}
	return c.heard.latest
}

// forget forgets one interest of the other server.
func (c *carrier) forget(key string, sub *delivery.Subscription) {
	i, origin := cutHeardKey(key)
	c.acc.Interest.Remove(i.Subject, i.Queue, sub)
	delete(c.heard.subs, key)
	c.l.numSubs.Add(-1)
	c.l.dialect.Heard(c.l, c.acc, i, origin, 0)
}

// hearStrange keeps interest in an account that this server does not know yet. With operators, it learns of an
// account when its first client comes.
func (l *Link) hearStrange(f *codec.LinkFrame) {
	name, key := string(f.Account), string(appendHeardKey(nil, f.Subject, f.Queue, f.Origin))
	if f.Verb == codec.LinkUnsub {
		if delete(l.strange[name], key); len(l.strange[name]) == 0 {
			delete(l.strange, name)
		}
		return
	}
	l.Debugf("Unknown account %q for subscription on subject %q", f.Account, f.Subject)
	if l.strange == nil {
		l.strange = make(map[string]map[string]int32)
	}
	if l.strange[name] == nil {
		l.strange[name] = make(map[string]int32)
	}
	l.strange[name][key] = f.Weight
}

// meet is called when the server has learned of an account. On the link's loop.
func (l *Link) meet(acc *delivery.Account) {
	if !l.ready || l.closing {
		return
	}
	if t, ok := l.dialect.(*gatewayLink); ok && t.optimistic {
		t.begin(l, acc)
	}
	l.listen([]*delivery.Account{acc})
	told := l.strange[acc.Name]
	delete(l.strange, acc.Name)
	for key, weight := range told {
		i, origin := cutHeardKey(key)
		f := codec.LinkFrame{Verb: codec.LinkSub, Account: []byte(acc.Name), Weight: weight}
		f.Subject = []byte(i.Subject)
		if i.Queue != "" {
			f.Queue = []byte(i.Queue)
		}
		if origin != "" {
			f.Origin = []byte(origin)
		}
		l.hear(&f)
	}
}

// distance tells where the subscribers of the other server are.
func (l *Link) distance() delivery.Distance {
	switch l.dialect.(type) {
	case *leafLink:
		return delivery.ViaLeaf
	case *gatewayLink:
		return delivery.ViaGateway
	}
	return delivery.Near
}

// forgetAll removes the interest of the other server when the link has ended. That may take
// many turns: there may be a million subjects, or a thousand other links that hear of each.
func (l *Link) forgetAll() {
	own := l.Dispatcher.Loop
	for _, c := range l.carriers {
		if !c.forgetSome(func(string) bool { return true }, own.Overdue) {
			own.Later(l.forgetAll)
			return
		}
	}
}

// forgetSome forgets interest in the subjects that drop selects. It asks enough after each
// subject, and returns false if it has stopped because of the answer.
func (c *carrier) forgetSome(drop func(subject string) bool, enough func() bool) (done bool) {
	for key := range c.heard.subjects {
		for subject := range c.acc.Interest.WithKey(key, c.heard.plain) {
			if drop(subject) {
				c.forgetPlain(subject)
			}
		}
		if enough() {
			return false
		}
	}
	for key, sub := range c.heard.subs {
		if i, _ := cutHeardKey(key); drop(i.Subject) {
			c.forget(key, sub)
		}
		if enough() {
			return false
		}
	}
	return true
}

// each calls f for all interest of the other server.
func (c *carrier) each(f func(i Interest)) {
	for key := range c.heard.subjects {
		for subject := range c.acc.Interest.WithKey(key, c.heard.plain) {
			f(Interest{Subject: subject})
		}
	}
	for key := range c.heard.subs {
		i, _ := cutHeardKey(key)
		f(i)
	}
}
