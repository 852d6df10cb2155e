package cluster

import (
	"slices"
	"time"

	"peregrine/delivery"
	"peregrine/loop"
)

// telling is what a link still has to tell after it has become ready. Many subscriptions take many turns.
type telling struct {
	accounts []*delivery.Account // that come next
	g        *Ledger             // of the present account
	stripe   int                 // that comes next
	parts    []*ledgerPart       // of the last stripe, that come next
	keys     []Interest          // of the last part, not told yet
	wake     loop.Timer
}

const (
	tellTurn  = 512 // entries that one turn tells at most
	tellLines = 128 // entries for which a stripe stays locked, and that a turn tells even if it is late
	// tellAhead is the output, in bytes, at which telling pauses until the other server has read some of it.
	tellAhead = 1 << 20
	tellPause = 2 * time.Millisecond
)

// listen adds the link to the audience of all accounts that it carries, and tells their
// interest. On the link's loop.
func (l *Link) listen(accounts []*delivery.Account) { l.tellOn(&telling{accounts: accounts}) }

func (l *Link) tellOn(t *telling) {
	own := l.Conn.Loop()
	if l.Conn.Pending() >= tellAhead && !l.Conn.Gone() {
		own.AfterFunc(&t.wake, tellPause, func() { l.tellOn(t) })
		return
	}
	for seen := 0; !l.Conn.Gone() && !l.closing; {
		switch {
		case seen >= tellTurn || seen >= tellLines && own.Overdue():
			own.Later(func() { l.tellOn(t) })
			return
		case len(t.keys) > 0:
			n := min(len(t.keys), tellLines)
			l.tell(t.g, t.keys[:n])
			t.keys = t.keys[n:]
			seen += n
		case len(t.parts) > 0:
			t.keys = t.g.stripes.Load()[t.stripe-1].keys(t.parts[0])
			t.parts = t.parts[1:]
		case t.g != nil && t.g.stripes.Load() != nil && t.stripe < ledgerStripes:
			t.parts = t.g.stripes.Load()[t.stripe].all()
			t.stripe++
		case t.g != nil:
			if l.around != nil {
				l.around(l, t.g.acc.Name, true)
				seen++
			}
			t.g = nil
		case len(t.accounts) == 0:
			return
		default:
			g := ledgerOf(t.accounts[0])
			t.accounts = t.accounts[1:]
			if !l.dialect.Carries(l, g.acc.Name) || g.has(l) {
				continue
			}
			if l.around != nil {
				l.around(l, g.acc.Name, false)
			}
			g.add(l)
			t.g, t.stripe = g, 0
		}
	}
}

// all returns the parts of the stripe that have entries now.
func (s *ledgerStripe) all() (parts []*ledgerPart) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.whole(func(p *ledgerPart) { parts = append(parts, p) })
	return parts
}

// keys returns what a part of the stripe contains now.
func (s *ledgerStripe) keys(p *ledgerPart) (keys []Interest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p.whole(func(p *ledgerPart) { // it may have been divided meanwhile
		keys = slices.Grow(keys, len(p.entries))
		for i := range p.entries {
			keys = append(keys, i)
		}
	})
	return keys
}

// clusters returns the clusters of leaf nodes about which the link gets lines of their own, after "" for all others.
func (l *Link) clusters(e *Entry) []string {
	if len(e.Behind) == 0 {
		return others
	}
	all := []string{""}
	for n := range e.Behind {
		if b := &e.Behind[n]; l.dialect.Apart(l, b) && !slices.Contains(all, b.Cluster) {
			all = append(all, b.Cluster)
		}
	}
	return all
}

var others = []string{""}

// tell tells the present weight of some interest in one stripe.
func (l *Link) tell(g *Ledger, keys []Interest) {
	own := l.Conn.Loop()
	q := own.Queue(l.Conn, 0)
	if q == nil {
		return
	}
	s, _ := g.at(keys[0])
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, i := range keys {
		_, hash := g.at(i)
		e := s.get(hash, i) // empty if it has ended meanwhile
		for _, cluster := range l.clusters(&e) {
			if weight := l.dialect.Weight(l, cluster, &e); weight > 0 {
				own.Commit(q, l.dialect.AppendInterest(own.Reserve(q, interestMax(g, i, cluster)), l, g.acc.Name, i, cluster, weight))
			}
		}
	}
}

// tellAgain tells all interest once more. The other server ignores what it knows.
func (l *Link) tellAgain() {
	for _, acc := range l.links.c.Accounts() {
		if g := ledgerOf(acc); l.dialect.Carries(l, acc.Name) && g.has(l) {
			l.tellOn(&telling{g: g})
		}
	}
}
