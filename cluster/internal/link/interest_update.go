package link

import "peregrine/internal/delivery"

// interestUpdate is a change of an interest table that links have to send.
//
// A hub may have more leaf nodes than one turn has time for. The remaining links then get the update in later
// turns. The connection that caused the change is not read meanwhile, so its next messages follow the update.
type interestUpdate struct {
	table    *InterestTable
	i        Interest
	cluster  string // of the leaf nodes that the line is about; "" for all other subscribers
	old, now Entry
	links    []*Link // links that do not have the update yet; shared
}

// updateBatch is the number of links that get an update between two checks of the clock.
const updateBatch = 64

// broadcast updates the links. d is the dispatcher of the caller's loop, or nil. If no connection has caused the
// change, no connection can wait for later turns, so all links get the update at once.
func (u *interestUpdate) broadcast(d *delivery.Dispatcher) {
	for u.sendBatch(d); len(u.links) > 0; u.sendBatch(d) {
		if d == nil || !d.Loop.Overdue() {
			continue
		}
		if cause := d.Current(); cause != nil {
			rest := *u // only this copy is on the heap
			cause.Hold()
			d.Loop.Later(func() { rest.resume(d, cause) })
			return
		}
	}
}

// resume updates further links in a later turn. It sends the present state of the interest, because the links
// may have got newer updates meanwhile.
func (u *interestUpdate) resume(d *delivery.Dispatcher, cause *delivery.Origin) {
	s, hash := u.table.at(u.i)
	for {
		s.mu.Lock()
		u.now = s.get(hash, u.i)
		s.mu.Unlock()
		switch u.sendBatch(d); {
		case len(u.links) == 0:
			cause.Release()
			return
		case d.Loop.Overdue():
			d.Loop.Later(func() { u.resume(d, cause) })
			return
		}
	}
}

// sendBatch updates the next links.
func (u *interestUpdate) sendBatch(d *delivery.Dispatcher) {
	var begins, ends, checks []*Link
	part := u.links[:min(len(u.links), updateBatch)]
	u.links = u.links[len(part):]
	for _, l := range part {
		before := l.weight(u.cluster, &u.old)
		after := l.weight(u.cluster, &u.now)
		switch {
		case before == after, u.i.Queue == "" && before > 0 && after > 0:
		case before == 0:
			begins = append(begins, l)
		case after == 0:
			ends = append(ends, l)
		default:
			checks = append(checks, l)
		}
	}
	if len(begins) > 0 {
		u.table.version.Add(1)
		(&recheck{u.table, u.i, u.cluster, begun}).begin(d, begins)
	}
	if len(ends) > 0 {
		(&recheck{u.table, u.i, u.cluster, ended}).send(d, ends...)
	}
	if len(checks) > 0 {
		(&recheck{u.table, u.i, u.cluster, changed}).send(d, checks...)
	}
}
