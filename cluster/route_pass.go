package cluster

import (
	"maps"
	"slices"

	"peregrine/delivery"
)

// Routes tell the ledgers about the interest behind them only if the server has leaf nodes or gateways. If a reload adds the first
// remote, the routes tell what they have heard so far.

// groupAt is a queue group of another server. cluster is as in Dialect.Heard.
type groupAt struct {
	acc *delivery.Account
	Interest
	cluster string
}

// weigh remembers the number of members of a group; 0 is its end.
func (t *routeLink) weigh(g groupAt, weight int32) {
	if weight <= 1 {
		delete(t.weights, g)
		return
	}
	if t.weights == nil {
		t.weights = make(map[groupAt]int32)
	}
	t.weights[g] = weight
}

// passRoutesOn makes the ledgers follow the interest behind routes. It returns before they have all of it.
func (s *Links) passRoutesOn() {
	r := s.routes.Load()
	if s.passOn.Swap(true) || r == nil {
		return
	}
	r.each(func(l *Link) {
		p := &passing{l: l, carriers: slices.Collect(maps.Values(l.carriers))}
		p.goOn()
	})
}

// passing is what a route still has to tell the ledgers. Much interest takes many turns.
type passing struct {
	l        *Link
	carriers []*carrier // that come next
	c        *carrier   // of the present account
	subjects []uint64   // keys of its heard.subjects that come next
	subs     []string   // the same for heard.subs
}

// goOn tells interest that still exists.
func (p *passing) goOn() {
	l, t := p.l, p.l.dialect.(*routeLink)
	for !l.closing {
		switch {
		case len(p.subjects) > 0:
			for subject := range p.c.acc.Interest.WithKey(p.subjects[0], p.c.heard.plain) {
				t.Heard(l, p.c.acc, Interest{Subject: subject}, "", 1)
			}
			p.subjects = p.subjects[1:]
		case len(p.subs) > 0:
			if key := p.subs[0]; p.c.heard.subs[key] != nil {
				i, cluster := cutHeardKey(key)
				t.Heard(l, p.c.acc, i, cluster, max(t.weights[groupAt{p.c.acc, i, cluster}], 1))
			}
			p.subs = p.subs[1:]
		case len(p.carriers) > 0:
			p.c, p.carriers = p.carriers[0], p.carriers[1:]
			p.subjects, p.subs = slices.Collect(maps.Keys(p.c.heard.subjects)), slices.Collect(maps.Keys(p.c.heard.subs))
		default:
			t.weights = nil
			return
		}
		if l.Dispatcher.Loop.Overdue() {
			l.Dispatcher.Loop.Later(p.goOn)
			return
		}
	}
}
