package link

import (
	"slices"
	"sync/atomic"

	"peregrine/internal/delivery"
)

// InterestTable counts the subscriptions of one account by subject and queue group, and sends updates to
// the links that carry the account. It implements delivery.Ledger.
//
// The loop of a subscriber sends the line that begins interest, so that the line precedes messages which
// that loop sends later. The link's own loop then checks the table again, and sends the end. See
// docs/decisions/0014-links.md.
type InterestTable struct {
	registry *Registry
	acc      *delivery.Account
	stripes  atomic.Pointer[[tableStripes]tableStripe] // nil until the first subscription
	audience atomic.Pointer[[]*Link]                   // the links that carry the account; never nil
	version  atomic.Uint64                             // rises when a link gets new interest
	syncs    atomic.Uint64                             // rises before a route is sent existing subscriptions
}

// Interest is a subject, perhaps with a queue group. It does not name the account.
type Interest struct{ Subject, Queue string }

// Entry is the number of subscribers to an Interest. It is immutable.
type Entry struct {
	Own               int32    // on this server
	Leaders, Captures int32    // subscriptions of streams on this server, see streams.go
	Plain             bool     // they are in no queue group, so every weight above 0 means the same
	Behind            []Behind // on the far side of links; only kinds of links that pass interest on are here
}

// Behind is a number of subscribers behind a link.
type Behind struct {
	Link    *Link
	Cluster string // the subscribers are leaf nodes of this cluster; "": it has no name, or they are no leaf nodes
	Weight  int32
	role    delivery.StreamRole // of a change without a link
}

func newInterestTable(links *Registry, acc *delivery.Account) *InterestTable {
	table := &InterestTable{registry: links, acc: acc}
	table.audience.Store(new([]*Link))
	return table
}

// TableOf returns the interest table of an account.
func TableOf(acc *delivery.Account) *InterestTable {
	return delivery.ExchangeOf(acc).Ledger().(*InterestTable)
}

// Joined implements delivery.Ledger.
func (table *InterestTable) Joined(d *delivery.Dispatcher, subject, queue string) {
	table.changeOwn(d, Interest{subject, queue}, 1)
}

// Left implements delivery.Ledger.
func (table *InterestTable) Left(d *delivery.Dispatcher, subject, queue string, count int32) {
	table.changeOwn(d, Interest{subject, queue}, -count)
}

// SetBehind sets the number of subscribers behind a link, and updates the other links. d is the
// dispatcher of the caller's loop.
func (table *InterestTable) SetBehind(d *delivery.Dispatcher, i Interest, b Behind) {
	table.change(d, i, b)
}

// With returns e with the weight of now for now's link. If now has no link, its weight is added to this server's subscribers.
func (e Entry) With(now Behind) Entry {
	if now.Link == nil {
		count := &e.Own
		switch now.role {
		case delivery.StreamLeader:
			count = &e.Leaders
		case delivery.StreamCapture:
			count = &e.Captures
		}
		*count = max(*count+now.Weight, 0)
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

func (table *InterestTable) change(d *delivery.Dispatcher, i Interest, now Behind) {
	s, hash := table.at(i)
	s.mu.Lock()
	old := s.get(hash, i)
	old.Plain = i.Queue == ""
	e := old.With(now)
	s.set(hash, i, e)
	links := *table.audience.Load() // a link that joins the audience later finds the change in the interest table
	s.mu.Unlock()
	if len(links) > 0 {
		(&interestUpdate{table: table, i: i, cluster: now.Cluster, old: old, now: e, links: links}).broadcast(d)
	}
}

// interestMax bounds the length of a line about i.
func interestMax(table *InterestTable, i Interest, cluster string) int {
	return len(table.acc.Name) + len(cluster) + len(i.Subject) + len(i.Queue) + interestExtra
}

// interestExtra is room for the verb, the blanks and the weight.
const interestExtra = 32

// Audience returns the links that carry the account. The caller must not change the slice.
func (table *InterestTable) Audience() []*Link { return *table.audience.Load() }

// has reports whether a link is in the audience.
func (table *InterestTable) has(l *Link) bool { return slices.Contains(*table.audience.Load(), l) }

// add adds a link to the audience. It returns false if the link is there already.
func (table *InterestTable) add(l *Link) bool {
	for {
		old := table.audience.Load()
		if slices.Contains(*old, l) {
			return false
		}
		next := append((*old)[:len(*old):len(*old)], l)
		if table.audience.CompareAndSwap(old, &next) {
			return true
		}
	}
}

// remove removes a link from the audience.
func (table *InterestTable) remove(l *Link) {
	for {
		old := table.audience.Load()
		next := make([]*Link, 0, len(*old))
		for _, other := range *old {
			if other != l {
				next = append(next, other)
			}
		}
		if len(next) == len(*old) || table.audience.CompareAndSwap(old, &next) {
			return
		}
	}
}

// Wants reports whether a link gets an interest now.
func (table *InterestTable) Wants(l *Link, i Interest) bool {
	s, hash := table.at(i)
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.get(hash, i)
	return l.weight("", &e) > 0
}

// WeightBehind returns the number of subscribers behind a link.
func (table *InterestTable) WeightBehind(l *Link, i Interest) int32 {
	s, hash := table.at(i)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.get(hash, i).Behind {
		if b.Link == l {
			return b.Weight
		}
	}
	return 0
}
