package cluster

import (
	"peregrine/delivery"
	"peregrine/loop"
)

// note asks the loop of a link to look at the ledger. All links that a change concerns share one
// note. The order of notes does not matter, because the link tells the state at the time when it looks.
type note struct {
	g       *Ledger
	i       Interest
	cluster string // see Dialect.Weight
	why     change
}

// change is what has happened to an interest.
type change uint8

const (
	begun   change = iota // the line that begins the interest is on its way
	changed               // a queue group has another number of members
	ended
)

// linkNote is a note for one link.
type linkNote struct {
	link *Link
	note *note
}

// noteQueues has the notes that a loop sends and receives. The loop owns it.
type noteQueues struct {
	links   *Links
	loop    *loop.Loop
	out     [][]linkNote // of this turn, by the loop of their links; nil if there are none
	in      [][]linkNote // no turn had time for these yet
	waiting int          // number of notes in the field in
}

const (
	// notesTurn is the number of notes that a loop handles without a look at the time.
	notesTurn = 256
	// notesMax bounds the notes that wait for a loop. The loop handles further ones at once.
	notesMax = 1 << 20
)

// begin tells links on the caller's loop that interest begins. d is nil outside of loops.
func (n *note) begin(d *delivery.Dispatcher, links []*Link) {
	if d == nil {
		// Messages that the caller publishes take this way, too.
		home := n.g.links.c.Hub.Home(n.g.acc)
		home.Loop.Post(func() { n.begin(home, links) })
		return
	}
	for _, l := range links {
		// On the link's own loop, no end can overtake the line.
		if n.tell(d.Loop, l, 1) && (d != l.Dispatcher || n.i.Queue != "") {
			n.send(d, l)
		}
	}
}

// tell queues a line about the interest on the caller's loop. It returns false if the link is closed.
func (n *note) tell(on *loop.Loop, l *Link, weight int32) bool {
	size := interestMax(n.g, n.i, n.cluster)
	q := on.Queue(l.Conn, size)
	if q != nil {
		on.Commit(q, l.dialect.AppendInterest(on.Reserve(q, size), l, n.g.acc.Name, n.i, n.cluster, weight))
	}
	return q != nil
}

// send makes the loops of links look at the ledger after the output of this turn. d is nil outside of loops.
func (n *note) send(d *delivery.Dispatcher, links ...*Link) {
	if d == nil {
		for _, l := range links {
			l.Conn.Loop().Post(func() { n.settle(l) })
		}
		return
	}
	q := n.g.links.notes()[d.Index]
	if q.out == nil {
		q.out = make([][]linkNote, len(q.links.notes()))
		q.loop.AfterFlush(q.post)
	}
	for _, l := range links {
		list, last := &q.out[l.Dispatcher.Index], &l.lastNote[d.Index]
		if *last < len(*list) && (*list)[*last].link == l && n.covers((*list)[*last].note) {
			(*list)[*last].note = n
			continue
		}
		*last = len(*list)
		*list = append(*list, linkNote{l, n})
	}
}

// covers reports whether n makes the link's loop tell everything that another note would.
func (n *note) covers(m *note) bool {
	return n.g == m.g && n.i == m.i && n.cluster == m.cluster && (n.why == m.why || n.why == ended)
}

// post passes the notes of this turn to the loops of their links.
func (q *noteQueues) post() {
	for i, list := range q.out {
		if to := q.links.notes()[i]; len(list) > 0 {
			to.loop.Post(func() { to.receive(list) })
		}
	}
	q.out = nil
}

// receive handles a few notes at once, and leaves many to tasks of the loop.
func (q *noteQueues) receive(list []linkNote) {
	if len(list) <= notesTurn || q.waiting >= notesMax {
		settleAll(list)
		return
	}
	if q.waiting == 0 {
		q.loop.Later(q.catchUp)
	}
	q.in = append(q.in, list)
	q.waiting += len(list)
}

// catchUp handles waiting notes for one turn.
func (q *noteQueues) catchUp() {
	for q.waiting > 0 {
		n := min(len(q.in[0]), notesTurn)
		settleAll(q.in[0][:n])
		if q.in[0] = q.in[0][n:]; len(q.in[0]) == 0 {
			q.in[0], q.in = nil, q.in[1:]
		}
		if q.waiting -= n; q.waiting > 0 && q.loop.Overdue() {
			q.loop.Later(q.catchUp)
			return
		}
	}
}

func settleAll(list []linkNote) {
	for _, n := range list {
		n.note.settle(n.link)
	}
}

// settle tells a link the present state of the interest. It runs on the link's loop.
func (n *note) settle(l *Link) {
	if l.Conn.Gone() {
		return
	}
	s, hash := n.g.at(n.i)
	// While the lock is held, nobody else can begin this interest. So the line that ends
	// it comes before a later one that begins it: this loop has the right to write now.
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.get(hash, n.i)
	weight := l.dialect.Weight(l, n.cluster, &e)
	// The end is told once, because of the note about it. It may also have overtaken the line that begins the interest.
	if weight == 0 && n.why != changed || weight > 0 && n.i.Queue != "" && !(n.why == begun && weight == 1) {
		n.tell(l.Conn.Loop(), l, weight)
	}
}
