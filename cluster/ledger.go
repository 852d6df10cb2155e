package cluster

import (
	"slices"
	"sync/atomic"

	"peregrine/delivery"
)

// Ledger counts the subscriptions of one account by subject and queue group, and tells them to
// the links that carry the account. It implements delivery.Ledger.
//
// The loop of a subscriber tells that interest begins, so that the line precedes messages which
// that loop sends later. The link's own loop then looks at the ledger again, and tells the end. See
// docs/decisions/0014-links.md.
type Ledger struct {
	links    *Links
	acc      *delivery.Account
	stripes  atomic.Pointer[[ledgerStripes]ledgerStripe] // nil until the first subscription
	audience atomic.Pointer[[]*Link]                     // the links that carry the account; never nil
}

// Interest is what one line about interest names, without the account.
type Interest struct{ Subject, Queue string }

// Entry is the number of subscribers to an Interest. It is immutable.
type Entry struct {
	Own    int32    // on this server
	Plain  bool     // they are in no queue group, so every weight above 0 means the same
	Behind []Behind // on the far side of links; only kinds of links that pass interest on are here
}

// Behind is a number of subscribers behind a link.
type Behind struct {
	Link    *Link
	Cluster string // the subscribers are leaf nodes of this cluster; "": it has no name, or they are no leaf nodes
	Weight  int32
}

func newLedger(links *Links, acc *delivery.Account) *Ledger {
	g := &Ledger{links: links, acc: acc}
	g.audience.Store(new([]*Link))
	return g
}

// ledgerOf returns the ledger of an account.
func ledgerOf(acc *delivery.Account) *Ledger { return delivery.ExchangeOf(acc).Ledger().(*Ledger) }

// Joined implements delivery.Ledger.
func (g *Ledger) Joined(d *delivery.Dispatcher, subject, queue string) {
	g.change(d, Interest{subject, queue}, Behind{Weight: 1})
}

// Left implements delivery.Ledger.
func (g *Ledger) Left(d *delivery.Dispatcher, subject, queue string, count int32) {
	g.change(d, Interest{subject, queue}, Behind{Weight: -count})
}

// SetBehind sets the number of subscribers behind a link, so that other links hear of them. d is the
// dispatcher of the caller's loop.
func (g *Ledger) SetBehind(d *delivery.Dispatcher, i Interest, b Behind) { g.change(d, i, b) }

// with returns e with a changed number of subscribers: that of b, or as many more of this server if b has no link.
func (e Entry) with(now Behind) Entry {
	if now.Link == nil {
		e.Own = max(e.Own+now.Weight, 0)
		return e
	}
	behind := make([]Behind, 0, len(e.Behind)+1)
	for _, b := range e.Behind {
		if b.Link != now.Link || b.Cluster != now.Cluster {
			behind = append(behind, b)
		}
	}
	if now.Weight > 0 {
		behind = append(behind, now)
	}
	e.Behind = behind
	return e
}

func (g *Ledger) change(d *delivery.Dispatcher, i Interest, now Behind) {
	s, hash := g.at(i)
	s.mu.Lock()
	old := s.get(hash, i)
	old.Plain = i.Queue == ""
	e := old.with(now)
	s.set(hash, i, e)
	links := *g.audience.Load() // a link that joins the audience later finds the change in the ledger
	s.mu.Unlock()
	if len(links) > 0 {
		(&news{g: g, i: i, cluster: now.Cluster, old: old, now: e, links: links}).spread(d)
	}
}

// interestMax bounds the length of a line about i.
func interestMax(g *Ledger, i Interest, cluster string) int {
	return len(g.acc.Name) + len(cluster) + len(i.Subject) + len(i.Queue) + interestExtra
}

// interestExtra is room for the verb, the blanks and the weight.
const interestExtra = 32

// has reports whether a link is in the audience.
func (g *Ledger) has(l *Link) bool { return slices.Contains(*g.audience.Load(), l) }

// add adds a link to the audience. It returns false if the link is there already.
func (g *Ledger) add(l *Link) bool {
	for {
		old := g.audience.Load()
		for _, other := range *old {
			if other == l {
				return false
			}
		}
		next := append((*old)[:len(*old):len(*old)], l)
		if g.audience.CompareAndSwap(old, &next) {
			return true
		}
	}
}

// remove removes a link from the audience.
func (g *Ledger) remove(l *Link) {
	for {
		old := g.audience.Load()
		next := make([]*Link, 0, len(*old))
		for _, other := range *old {
			if other != l {
				next = append(next, other)
			}
		}
		if len(next) == len(*old) || g.audience.CompareAndSwap(old, &next) {
			return
		}
	}
}
