package link

import "peregrine/delivery"

// interestUpdate is a change of an interest table that links have to send.
//
// A hub may have more leaf nodes than one turn has time for. The remaining links then get the update in later
// turns. The connection that caused the change is not read meanwhile, so its next messages follow the update.
type interestUpdate struct {
	table    *InterestTable
	i        Interest
	cluster  string // see Dialect.Weight
	old, now Entry
	links    []*Link // that do not have the update yet; shared
}

// updateBatch is the number of links that get an update between two checks of the clock.
const updateBatch = 64

// broadcast updates the links. d is the dispatcher of the caller's loop, or nil. If no connection has caused the
// change, no connection can wait for later turns, so all links get the update at once.
func (n *interestUpdate) broadcast(d *delivery.Dispatcher) {
	for n.sendBatch(d); len(n.links) > 0; n.sendBatch(d) {
		if d == nil || !d.Loop.Overdue() {
			continue
		}
		if cause := d.Current(); cause != nil {
			rest := *n // only this copy is on the heap
			cause.Hold()
			d.Loop.Later(func() { rest.resume(d, cause) })
			return
		}
	}
}

// resume updates further links in a later turn. It sends the present state of the interest, because the links
// may have got newer updates meanwhile.
func (n *interestUpdate) resume(d *delivery.Dispatcher, cause *delivery.Origin) {
	s, hash := n.table.at(n.i)
	for {
		s.mu.Lock()
		n.now = s.get(hash, n.i)
		s.mu.Unlock()
		switch n.sendBatch(d); {
		case len(n.links) == 0:
			cause.Release()
			return
		case d.Loop.Overdue():
			d.Loop.Later(func() { n.resume(d, cause) })
			return
		}
	}
}

// sendBatch updates the next links.
func (n *interestUpdate) sendBatch(d *delivery.Dispatcher) {
	var begins, ends, checks []*Link
	part := n.links[:min(len(n.links), updateBatch)]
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
		(&recheck{n.table, n.i, n.cluster, begun}).begin(d, begins)
	}
	if len(ends) > 0 {
		(&recheck{n.table, n.i, n.cluster, ended}).send(d, ends...)
	}
	if len(checks) > 0 {
		(&recheck{n.table, n.i, n.cluster, changed}).send(d, checks...)
	}
}
