package link

import (
	"peregrine/internal/delivery"
	"peregrine/loop"
)

// recheck asks the loop of a link to read the interest table again. All links that a change concerns share one
// recheck. The order of rechecks does not matter, because the link sends the state that it finds.
type recheck struct {
	table   *InterestTable
	i       Interest
	cluster string // of the leaf nodes that the line is about; "" for all other subscribers
	why     change
}

// change is the reason for a recheck.
type change uint8

const (
	begun   change = iota // the line that begins the interest is on its way
	changed               // a queue group has another number of members
	ended
)

// linkRecheck is a recheck for one link.
type linkRecheck struct {
	link    *Link
	recheck *recheck
}

// recheckQueues has the rechecks that a loop sends and receives. The loop owns it.
type recheckQueues struct {
	registry *Registry
	loop     *loop.Loop
	out      [][]linkRecheck // of this turn, by the loop of their links; nil if there are none
	in       [][]linkRecheck // no turn had time for these yet
	waiting  int             // number of rechecks in the field in
}

const (
	// rechecksPerTurn is the number of rechecks that a loop handles without a look at the time.
	rechecksPerTurn = 256
	// rechecksMax bounds the rechecks that wait for a loop. The loop handles further ones at once.
	rechecksMax = 1 << 20
)

// begin queues the line that begins interest for each link, on the caller's loop. d is nil outside of loops.
func (r *recheck) begin(d *delivery.Dispatcher, links []*Link) {
	if d == nil {
		// Messages that the caller publishes take this way, too.
		home := r.table.registry.Config.Hub.Home(r.table.acc)
		home.Loop.Post(func() { r.begin(home, links) })
		return
	}
	for _, l := range links {
		// On the link's own loop, no end can overtake the line.
		if r.queueLine(d.Loop, l, 1) && (d != l.Dispatcher || r.i.Queue != "") {
			r.send(d, l)
		}
	}
}

// queueLine queues a line about the interest on the caller's loop. It returns false if the link is closed.
func (r *recheck) queueLine(on *loop.Loop, l *Link, weight int32) bool {
	return l.queueInterest(on, interestMax(r.table, r.i, r.cluster), func(dst []byte) []byte {
		return l.dialect.AppendInterest(dst, l, r.table.acc.Name, r.i, r.cluster, weight)
	})
}

// send makes the loops of links look at the interest table after the output of this turn. d is nil outside of loops.
func (r *recheck) send(d *delivery.Dispatcher, links ...*Link) {
	if d == nil {
		for _, l := range links {
			l.Conn.Loop().Post(func() { r.run(l) })
		}
		return
	}
	q := r.table.registry.rechecks()[d.Index]
	if q.out == nil {
		q.out = make([][]linkRecheck, len(q.registry.rechecks()))
		q.loop.AfterFlush(q.post)
	}
	for _, l := range links {
		list := &q.out[l.Dispatcher.Index]
		last := &l.lastCheck[d.Index]
		if *last < len(*list) && (*list)[*last].link == l && r.covers((*list)[*last].recheck) {
			(*list)[*last].recheck = r
			continue
		}
		*last = len(*list)
		*list = append(*list, linkRecheck{l, r})
	}
}

// covers reports whether r makes the link's loop send every line that m would cause.
func (r *recheck) covers(m *recheck) bool {
	return r.table == m.table && r.i == m.i && r.cluster == m.cluster && (r.why == m.why || r.why == ended)
}

// post passes the rechecks of this turn to the loops of their links.
func (q *recheckQueues) post() {
	for i, list := range q.out {
		to := q.registry.rechecks()[i]
		if len(list) > 0 {
			to.loop.Post(func() { to.receive(list) })
		}
	}
	q.out = nil
}

// receive handles a few rechecks at once, and leaves many to tasks of the loop.
func (q *recheckQueues) receive(list []linkRecheck) {
	if len(list) <= rechecksPerTurn || q.waiting >= rechecksMax {
		runAll(list)
		return
	}
	if q.waiting == 0 {
		q.loop.Later(q.catchUp)
	}
	q.in = append(q.in, list)
	q.waiting += len(list)
}

// catchUp handles waiting rechecks for one turn.
func (q *recheckQueues) catchUp() {
	for q.waiting > 0 {
		n := min(len(q.in[0]), rechecksPerTurn)
		runAll(q.in[0][:n])
		if q.in[0] = q.in[0][n:]; len(q.in[0]) == 0 {
			q.in[0] = nil
			q.in = q.in[1:]
		}
		if q.waiting -= n; q.waiting > 0 && q.loop.Overdue() {
			q.loop.Later(q.catchUp)
			return
		}
	}
}

func runAll(list []linkRecheck) {
	for _, n := range list {
		n.recheck.run(n.link)
	}
}

// run sends the present state of the interest over a link. It runs on the link's loop.
func (r *recheck) run(l *Link) {
	if l.Conn.Gone() {
		return
	}
	s, hash := r.table.at(r.i)
	// While the lock is held, no other loop can begin this interest. So the line that ends
	// it comes before a later one that begins it: this loop has the right to write now.
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.get(hash, r.i)
	weight := l.weight(r.cluster, &e)
	// The end is sent once, by its own recheck. The end may also have overtaken the line that begins the interest.
	if (weight == 0 && r.why != changed) || (weight > 0 && r.i.Queue != "" && !(r.why == begun && weight == 1)) {
		r.queueLine(l.Conn.Loop(), l, weight)
	}
}
