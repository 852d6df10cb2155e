package gateway

import (
	"strings"
	"sync"

	"peregrine/cluster/internal/link"
	"peregrine/codec"
	"peregrine/internal/delivery"
	"peregrine/sublist"
)

// Servers before 2.9 do not send all of their interest. In optimistic mode, such a server gets each message until it
// answers that the subject, or the whole account, has no subscribers.

// How messages for another cluster are chosen.
const (
	modeOptimistic    = "Optimistic"
	modeTransitioning = "Transitioning"
	modeInterestOnly  = "Interest-Only"
)

// optimisticAccount sends all messages of an account to a server that has not sent its interest. A subscription to
// all subjects takes the place of that interest.
type optimisticAccount struct {
	to  *link.Forwarder
	sub delivery.Subscription
	acc *delivery.Account

	mu       sync.Mutex // guards unwanted
	unwanted map[string]struct{}
}

// unwantedMax bounds the subjects that a server does not want. Messages on further subjects are still sent.
const unwantedMax = 100_000

// Receive implements delivery.Receiver.
func (opt *optimisticAccount) Receive(d *delivery.Dispatcher, m *delivery.Message, sub *delivery.Subscription) bool {
	opt.mu.Lock()
	_, no := opt.unwanted[string(m.Subject)]
	opt.mu.Unlock()
	return !no && opt.to.Receive(d, m, sub)
}

// beginOptimisticAll puts all accounts into optimistic mode.
func (t *dialect) beginOptimisticAll(l *link.Link) {
	for _, acc := range l.Registry.Config.Accounts() {
		t.beginOptimistic(l, acc)
	}
}

// AccountAdded implements link.Dialect.
func (t *dialect) AccountAdded(l *link.Link, acc *delivery.Account) {
	if t.optimistic {
		t.beginOptimistic(l, acc)
	}
}

// beginOptimistic puts an account into optimistic mode, unless the other server has sent all of the account's interest.
func (t *dialect) beginOptimistic(l *link.Link, acc *delivery.Account) {
	if t.optimisticAccounts[acc] != nil || t.modes[acc.Name] == modeInterestOnly {
		return
	}
	opt := &optimisticAccount{to: l.Forwarder(acc), acc: acc, unwanted: make(map[string]struct{})}
	opt.sub.Via = opt
	opt.sub.Subject = ">"
	opt.sub.Remote = true
	opt.sub.Distance = delivery.ViaGateway
	if err := acc.Interest.Insert(">", "", l.Dispatcher.Index, 0, &opt.sub); err != nil {
		panic("cluster: " + err.Error()) // the subject is valid
	}
	t.optimisticAccounts[acc] = opt
	t.modes[acc.Name] = modeOptimistic
}

func (opt *optimisticAccount) end() { opt.acc.Interest.Remove(">", "", &opt.sub) }

// handleAccount handles A+ and A-.
func (t *dialect) handleAccount(l *link.Link, f *codec.LinkFrame) {
	acc := l.LookupAccount(f.Account)
	if acc == nil || t.modes[acc.Name] != modeOptimistic {
		return
	}
	if opt := t.optimisticAccounts[acc]; opt != nil && f.Verb == codec.LinkAccountOff {
		opt.end()
		delete(t.optimisticAccounts, acc)
	} else if opt == nil && f.Verb == codec.LinkAccountOn {
		t.beginOptimistic(l, acc)
	}
}

// handleOptimisticInterest handles a line about plain interest in optimistic mode. The other server only names
// the subjects that it does not want, or wants again. The method is the link's OnInterest.
func (t *dialect) handleOptimisticInterest(l *link.Link, f *codec.LinkFrame) bool {
	if f.Queue != nil || t.modes[string(f.Account)] != modeOptimistic {
		return false
	}
	acc := l.LookupAccount(f.Account)
	opt := t.optimisticAccounts[acc]
	if opt == nil {
		if f.Verb == codec.LinkSub && acc != nil {
			t.beginOptimistic(l, acc)
		}
		return true
	}
	opt.mu.Lock()
	defer opt.mu.Unlock()
	subject := string(f.Subject)
	switch {
	case f.Verb == codec.LinkUnsub:
		if len(opt.unwanted) < unwantedMax {
			opt.unwanted[subject] = struct{}{}
		}
	case strings.ContainsAny(subject, "*>"):
		for s := range opt.unwanted {
			if sublist.SubsetMatch(s, subject) {
				delete(opt.unwanted, s)
			}
		}
	default:
		delete(opt.unwanted, subject)
	}
	return true
}

// switchToInterestOnly handles a server that begins to send all interest of an account, or has sent all of it.
func (t *dialect) switchToInterestOnly(l *link.Link, name string, complete bool) {
	text := ""
	t.modes[name] = modeTransitioning
	if complete {
		t.modes[name], text = modeInterestOnly, " complete"
		if acc := l.LookupAccount([]byte(name)); acc != nil && t.optimisticAccounts[acc] != nil {
			t.optimisticAccounts[acc].end()
			delete(t.optimisticAccounts, acc)
		}
	}
	l.Debugf("Gateway %q: switching account %q to %s mode%s", t.joined.Load().name, name, modeInterestOnly, text)
}
