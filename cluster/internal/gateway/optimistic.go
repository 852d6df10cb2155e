package gateway

import (
	"strings"
	"sync"

	"peregrine/cluster/internal/link"
	"peregrine/codec"
	"peregrine/delivery"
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
func (g *optimisticAccount) Receive(d *delivery.Dispatcher, m *delivery.Message, sub *delivery.Subscription) bool {
	g.mu.Lock()
	_, no := g.unwanted[string(m.Subject)]
	g.mu.Unlock()
	return !no && g.to.Receive(d, m, sub)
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
	g := &optimisticAccount{to: l.Forwarder(acc), acc: acc, unwanted: make(map[string]struct{})}
	g.sub.Via, g.sub.Subject, g.sub.Remote, g.sub.Distance = g, ">", true, delivery.ViaGateway
	if err := acc.Interest.Insert(">", "", l.Dispatcher.Index, 0, &g.sub); err != nil {
		panic("cluster: " + err.Error()) // the subject is valid
	}
	t.optimisticAccounts[acc] = g
	t.modes[acc.Name] = modeOptimistic
}

func (g *optimisticAccount) end() { g.acc.Interest.Remove(">", "", &g.sub) }

// handleAccount handles A+ and A-.
func (t *dialect) handleAccount(l *link.Link, f *codec.LinkFrame) {
	acc := l.LookupAccount(f.Account)
	if acc == nil || t.modes[acc.Name] != modeOptimistic {
		return
	}
	if g := t.optimisticAccounts[acc]; g != nil && f.Verb == codec.LinkAccountOff {
		g.end()
		delete(t.optimisticAccounts, acc)
	} else if g == nil && f.Verb == codec.LinkAccountOn {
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
	g := t.optimisticAccounts[acc]
	if g == nil {
		if f.Verb == codec.LinkSub && acc != nil {
			t.beginOptimistic(l, acc)
		}
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	subject := string(f.Subject)
	switch {
	case f.Verb == codec.LinkUnsub:
		if len(g.unwanted) < unwantedMax {
			g.unwanted[subject] = struct{}{}
		}
	case strings.ContainsAny(subject, "*>"):
		for s := range g.unwanted {
			if sublist.SubsetMatch(s, subject) {
				delete(g.unwanted, s)
			}
		}
	default:
		delete(g.unwanted, subject)
	}
	return true
}

// switchToInterestOnly handles a server that begins to send all interest of an account, or has sent all of it.
func (t *dialect) switchToInterestOnly(l *link.Link, name string, complete bool) {
	text := ""
	if t.modes[name] = modeTransitioning; complete {
		t.modes[name], text = modeInterestOnly, " complete"
		if acc := l.LookupAccount([]byte(name)); acc != nil && t.optimisticAccounts[acc] != nil {
			t.optimisticAccounts[acc].end()
			delete(t.optimisticAccounts, acc)
		}
	}
	l.Debugf("Gateway %q: switching account %q to %s mode%s", t.joined.Load().name, name, modeInterestOnly, text)
}
