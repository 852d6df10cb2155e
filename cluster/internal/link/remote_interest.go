package link

import (
	"strings"

	"peregrine/codec"
	"peregrine/internal/delivery"
	"peregrine/internal/seams/peers"
	"peregrine/sublist"
)

// The interest of the other server is in the subject lists of the accounts, like the
// subscriptions of clients. A forwarder receives its messages.

// remoteInterest is the interest of the other server in one account. Many subjects share a subscription, because the list of the
// account stores the subjects, and their messages all go to one forwarder.
type remoteInterest struct {
	// subjects has the keys of the literal subjects with plain interest, see sublist.InsertPlain: the garbage collector does
	// not look at numbers. plain receives the messages.
	subjects map[uint64]struct{}
	plain    *delivery.Subscription
	// untimed is set if it does not matter when interest created, see Subscription.Created. Otherwise subjects is empty.
	untimed bool
	// subs has all other interest. Its keys are from appendInterestKey.
	subs   map[string]*delivery.Subscription
	latest *delivery.Subscription // the newest one
}

// appendInterestKey appends the key of a remote interest within an account: the subject, and behind it
// the queue group and the cluster of leaf nodes, if there is one of them. Names have no blanks.
func appendInterestKey(dst, subject, queue, origin []byte) []byte {
	dst = append(dst, subject...)
	if len(queue)+len(origin) > 0 {
		dst = append(append(dst, ' '), queue...)
		dst = append(append(dst, ' '), origin...)
	}
	return dst
}

// cutInterestKey returns the parts of a key.
func cutInterestKey(key string) (i Interest, origin string) {
	i.Subject, i.Queue, _ = strings.Cut(key, " ")
	i.Queue, origin, _ = strings.Cut(i.Queue, " ")
	return i, origin
}

// LookupAccount returns the account that a line names, or that the link belongs to. It is nil if this
// server does not know it.
func (l *Link) LookupAccount(name []byte) *delivery.Account {
	if name == nil || (l.last != nil && string(name) == l.last.Name) {
		return l.last
	}
	acc := l.accounts[string(name)]
	if acc == nil {
		if acc = l.Registry.Config.Account(string(name)); acc == nil {
			return nil
		}
		l.accounts[acc.Name] = acc
	}
	l.last = acc
	return acc
}

// BelongTo makes the link carry one account, which its lines do not name.
func (l *Link) BelongTo(acc *delivery.Account) {
	l.last = acc
	l.parser.OneAccount = true
}

// handleInterest handles a line about the interest of the other server.
func (l *Link) handleInterest(f *codec.LinkFrame) {
	acc := l.LookupAccount(f.Account)
	if acc == nil {
		l.handleUnknownAccount(f)
		return
	}
	if peers.IsTag(f.Origin) || (peers.IsTag(f.Queue) && !l.knowsTags()) {
		return
	}
	if peers.IsTag(f.Queue) { // plain interest, which is kept apart like that of a cluster of leaf nodes
		tagged := *f
		tagged.Origin = f.Queue
		tagged.Queue = nil
		f = &tagged
	}
	fw := l.Forwarder(acc)
	judged := fw.rules.Restricted != nil && fw.rules.Restricted.MayOverhear(string(f.Subject))
	if f.Queue == nil && f.Origin == nil && fw.interest.untimed && !judged {
		fw.handlePlain(f)
		return
	}
	l.key = appendInterestKey(l.key[:0], f.Subject, f.Queue, f.Origin)
	sub := fw.interest.subs[string(l.key)]
	if f.Verb == codec.LinkUnsub {
		if sub != nil {
			fw.remove(string(l.key), sub)
		}
		return
	}
	if (sub != nil && f.Queue == nil) || !l.dialect.Accepts(l, acc, f) {
		return
	}
	key := string(l.key)
	i, origin := cutInterestKey(key)
	isNew := sub == nil
	if isNew {
		sub = fw.subscription(i.Queue, origin)
	}
	if isNew && judged { // Forwarder.Receive needs the subject, so this subscription is not shared
		sub = &delivery.Subscription{
			Via: fw, Remote: true, Subject: i.Subject, Distance: sub.Distance, Created: sub.Created, Queue: sub.Queue, SID: sub.SID, Role: sub.Role,
		}
	}
	if judged && fw.rules.Restricted.GuardsLink(i.Subject) {
		fw.guarded.Store(true)
	}
	if err := acc.Interest.Insert(i.Subject, i.Queue, l.Dispatcher.Index, f.Weight, sub); err != nil {
		l.Send(codec.AppendErr(nil, "Invalid Subscription"))
		return
	}
	if isNew {
		fw.interest.subs[key] = sub
		l.countInterest(key, 1)
	}
	l.dialect.InterestChanged(l, acc, i, origin, max(f.Weight, 1))
}

// handlePlain handles a line about interest outside of queue groups. The account's subject list knows whether the interest is new.
func (fw *Forwarder) handlePlain(f *codec.LinkFrame) {
	l := fw.l
	subject := string(f.Subject)
	if f.Verb == codec.LinkUnsub {
		fw.removePlain(subject)
		return
	}
	if !l.dialect.Accepts(l, fw.acc, f) {
		return
	}
	key, isNew, err := fw.acc.Interest.InsertPlain(subject, l.Dispatcher.Index, fw.interest.plain)
	switch {
	case err != nil:
		l.Send(codec.AppendErr(nil, "Invalid Subscription"))
		return
	case !isNew:
		return
	case key != 0:
		fw.interest.subjects[key] = struct{}{}
	default:
		fw.interest.subs[subject] = fw.interest.plain
	}
	l.countInterest(subject, 1)
	l.dialect.InterestChanged(l, fw.acc, Interest{Subject: subject}, "", 1)
}

func (fw *Forwarder) removePlain(subject string) {
	if !fw.acc.Interest.Remove(subject, "", fw.interest.plain) {
		return
	}
	if key := sublist.KeyOf(subject); key == 0 {
		delete(fw.interest.subs, subject)
	} else if !fw.hasKey(key) {
		delete(fw.interest.subjects, key)
	}
	fw.l.countInterest(subject, -1)
	fw.l.dialect.InterestChanged(fw.l, fw.acc, Interest{Subject: subject}, "", 0)
	delivery.RemoteInterestGone(fw.acc, subject)
}

// hasKey reports whether there is still interest in a subject with that key.
func (fw *Forwarder) hasKey(key uint64) bool {
	for range fw.acc.Interest.WithKey(key, fw.interest.plain) {
		return true
	}
	return false
}

// subscription returns the receiver of the messages for a new remote interest.
func (fw *Forwarder) subscription(queue, origin string) *delivery.Subscription {
	distance := fw.l.Traits.Distance
	created := delivery.CoarseTime(fw.l.Dispatcher.Loop.Now())
	var role delivery.StreamRole
	if peers.IsTag(origin) {
		role = delivery.StreamLeader
	} else if origin != "" {
		distance = delivery.ViaLeaf
	}
	if s := fw.interest.latest; s != nil && s.Queue == queue && s.SID == origin && s.Distance == distance &&
		(s.Created == created || distance != delivery.ViaLeaf) {
		return s
	}
	// SID is free in a subscription that belongs to no client.
	fw.interest.latest = &delivery.Subscription{
		Via: fw, Remote: true, Distance: distance, Created: created, Queue: queue, SID: origin, Role: role,
	}
	return fw.interest.latest
}

// remove forgets one interest of the other server.
func (fw *Forwarder) remove(key string, sub *delivery.Subscription) {
	i, origin := cutInterestKey(key)
	fw.acc.Interest.Remove(i.Subject, i.Queue, sub)
	delete(fw.interest.subs, key)
	fw.l.countInterest(key, -1)
	fw.l.dialect.InterestChanged(fw.l, fw.acc, i, origin, 0)
	delivery.RemoteInterestGone(fw.acc, i.Subject)
}

// handleUnknownAccount keeps interest in an account that this server does not know yet. With operators, it learns of an
// account when its first client comes.
func (l *Link) handleUnknownAccount(f *codec.LinkFrame) {
	name := string(f.Account)
	key := string(appendInterestKey(nil, f.Subject, f.Queue, f.Origin))
	if f.Verb == codec.LinkUnsub {
		delete(l.unknownAccounts[name], key)
		if len(l.unknownAccounts[name]) == 0 {
			delete(l.unknownAccounts, name)
		}
		return
	}
	l.Debugf("Unknown account %q for subscription on subject %q", f.Account, f.Subject)
	if l.unknownAccounts == nil {
		l.unknownAccounts = make(map[string]map[string]int32)
	}
	if l.unknownAccounts[name] == nil {
		l.unknownAccounts[name] = make(map[string]int32)
	}
	l.unknownAccounts[name][key] = f.Weight
}

// accountAdded is called when the server has learned of an account. It runs on the link's loop.
func (l *Link) accountAdded(acc *delivery.Account) {
	if !l.ready || l.closing {
		return
	}
	l.syncAccounts([]*delivery.Account{acc})
	pending := l.unknownAccounts[acc.Name]
	delete(l.unknownAccounts, acc.Name)
	for key, weight := range pending {
		i, origin := cutInterestKey(key)
		f := codec.LinkFrame{Verb: codec.LinkSub, Account: []byte(acc.Name), Weight: weight,
			Subject: []byte(i.Subject)}
		if i.Queue != "" {
			f.Queue = []byte(i.Queue)
		}
		if origin != "" {
			f.Origin = []byte(origin)
		}
		l.handleInterest(&f)
	}
}

// removeAllInterest removes the interest of the other server when the link has ended. That may take
// many turns: there may be a million subjects, or a thousand other links that get an update for each subject.
func (l *Link) removeAllInterest() {
	own := l.Dispatcher.Loop
	for _, fw := range l.forwarders {
		if !fw.removeSome(func(string) bool { return true }, own.Overdue) {
			own.Later(l.removeAllInterest)
			return
		}
	}
}

// removeSome forgets interest in the subjects that drop selects. It asks enough after each
// subject, and returns false if it has stopped because of the answer.
func (fw *Forwarder) removeSome(drop func(subject string) bool, enough func() bool) (done bool) {
	for key := range fw.interest.subjects {
		for subject := range fw.acc.Interest.WithKey(key, fw.interest.plain) {
			if drop(subject) {
				fw.removePlain(subject)
			}
		}
		if enough() {
			return false
		}
	}
	for key, sub := range fw.interest.subs {
		if i, _ := cutInterestKey(key); drop(i.Subject) {
			fw.remove(key, sub)
		}
		if enough() {
			return false
		}
	}
	return true
}

// Each calls f for all interest of the other server.
func (fw *Forwarder) Each(f func(i Interest)) {
	for key := range fw.interest.subjects {
		for subject := range fw.acc.Interest.WithKey(key, fw.interest.plain) {
			f(Interest{Subject: subject})
		}
	}
	for key := range fw.interest.subs {
		i, _ := cutInterestKey(key)
		f(i)
	}
}

// DropInterest removes the remote interest in the subjects that drop selects. It runs on the link's loop.
func (l *Link) DropInterest(drop func(subject string) bool) {
	for _, fw := range l.forwarders {
		fw.removeSome(drop, func() bool { return false })
	}
}

// EachInterest calls f for all remote interest, including the interest in accounts that this server does not know.
// It runs on the link's loop.
func (l *Link) EachInterest(f func(account string, i Interest)) {
	for acc, fw := range l.forwarders {
		fw.Each(func(i Interest) { f(acc.Name, i) })
	}
	for name, keys := range l.unknownAccounts {
		for key := range keys {
			i, _ := cutInterestKey(key)
			f(name, i)
		}
	}
}
