package cluster

import "peregrine/delivery"

// news is a change of a ledger that links have to hear of.
//
// A hub may have more leaf nodes than one turn has time for. The others then hear of the change in later
// turns. The connection that caused the change is not read meanwhile, so its next messages follow the news.
type news struct {
	g        *Ledger
	i        Interest
	cluster  string // see Dialect.Weight
	old, now Entry
	links    []*Link // that have not heard of it yet; shared
}

// newsPart is the number of links that hear of a change between two looks at the time.
const newsPart = 64

// spread tells the links. d is the dispatcher of the caller's loop, or nil. If no connection has caused the
// change, nobody can be made to wait for later turns, so all links hear of it at once.
func (n *news) spread(d *delivery.Dispatcher) {
	for n.tellPart(d); len(n.links) > 0; n.tellPart(d) {
		if d == nil || !d.Loop.Overdue() {
			continue
		}
		if cause := d.Current(); cause != nil {
			rest := *n // only this copy is on the heap
			cause.Hold()
			d.Loop.Later(func() { rest.goOn(d, cause) })
			return
		}
	}
}

// goOn tells further links in a later turn. It tells the present state of the interest, because the links
// may have heard of newer changes meanwhile.
func (n *news) goOn(d *delivery.Dispatcher, cause *delivery.Origin) {
	s, hash := n.g.at(n.i)
	for {
		s.mu.Lock()
		n.now = s.get(hash, n.i)
		s.mu.Unlock()
		switch n.tellPart(d); {
		case len(n.links) == 0:
			cause.Release()
			return
		case d.Loop.Overdue():
			d.Loop.Later(func() { n.goOn(d, cause) })
			return
		}
	}
}

// tellPart tells the next links.
func (n *news) tellPart(d *delivery.Dispatcher) {
	var begins, ends, checks []*Link
	part := n.links[:min(len(n.links), newsPart)]
	n.links = n.links[len(part):]
	for _, l := range part {
		before, after := l.dialect.Weight(l, n.cluster, &n.old), l.dialect.Weight(l, n.cluster, &n.now)
		switch {
		case before == after, n.i.Queue == "" && before > 0 && after > 0:
		case before == 0:
			begins = append(begins, l)
		case after == 0:
			ends = append(ends, l)
		default:
			checks = append(checks, l)
		}
	}
	if len(begins) > 0 {
		(&note{n.g, n.i, n.cluster, begun}).begin(d, begins)
	}
	if len(ends) > 0 {
		(&note{n.g, n.i, n.cluster, ended}).send(d, ends...)
	}
	if len(checks) > 0 {
		(&note{n.g, n.i, n.cluster, changed}).send(d, checks...)
	}
}
