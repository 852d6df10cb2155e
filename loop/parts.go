package loop

import "peregrine/loop/internal/table"

// parts is output of one message that is queued in several turns, because the message has very
// many receivers. It leaves when the message is queued for all of them. Otherwise the answer of an
// early receiver could reach a late one before the message does (I2).
//
// Output of other turns never waits where another loop could overtake it. For a connection of this
// loop, it waits behind the message in the one queue that all output passes. For a connection of
// another loop, it leaves ahead of the message, which has its own staging queues.
type parts struct {
	conns    []*Conn             // connections of this loop; they stay dirty
	buffered []*Queue            // output for connections of other loops
	stages   table.Table[*Queue] // the same by slot; it replaces Loop.stages while a part is queued
	flushed  []func()            // the functions that the parts have passed to AfterFlush
	queued   bool                // the message is queued for all receivers, and conns are being released
}

// releaseMax is the number of the loop's own receivers that one call of Part releases.
const releaseMax = 256

// Part runs fn, which queues the next part of a message of the connection from, and returns whether
// more parts follow. After the last part, further calls release the output and do not run fn. Part returns
// whether it must be called again, by another task (see Later). The parts of another message must not
// begin in between. Only a task of the loop may call Part.
func (l *Loop) Part(from *Conn, fn func() (more bool)) (again bool) {
	if l.stallOn != nil {
		l.applyStall(l.current)
	}
	l.flush() // this output does not wait for the other parts
	if !from.closing {
		l.current = from
	}
	p := &l.parts
	if p.queued {
		l.releaseOwn()
		return p.queued
	}
	l.stages, p.stages = p.stages, l.stages
	if fn() {
		l.withhold()
	} else {
		l.releaseBuffered()
	}
	l.stages, p.stages = p.stages, l.stages
	return true
}

// releaseBuffered gives other loops all of their share of the message at once. The loop's own receivers can wait, because no
// other output overtakes their queues.
func (l *Loop) releaseBuffered() {
	p := &l.parts
	for i, q := range p.buffered {
		q.withheld = false
		p.buffered[i] = nil
		l.staged = append(l.staged, q)
	}
	p.buffered = p.buffered[:0]
	l.flushed = append(p.flushed, l.flushed...)
	p.flushed = nil
	p.queued = true
	l.flush()
}

// releaseOwn lets this turn write the message to some of the loop's own receivers.
func (l *Loop) releaseOwn() {
	p := &l.parts
	keep := max(len(p.conns)-min(releaseMax, l.group.bounds.steps), 0)
	for _, c := range p.conns[keep:] {
		c.out.withheld = false
		l.dirty = append(l.dirty, c)
	}
	clear(p.conns[keep:])
	p.conns = p.conns[:keep]
	p.queued = keep > 0
}

// AfterMail is like Later, but fn waits until the loop with the fullest mailbox has emptied it. That
// loop does so in one turn, so messages for very many receivers must not pile up there.
func (l *Loop) AfterMail(fn func()) {
	fullest := l
	load := l.group.bounds.load / 2
	for _, other := range l.group.loops {
		if n := other.mailLoad.Load(); n > load && other != l {
			fullest = other
			load = n
		}
	}
	if fullest == l || !fullest.Post(func() { l.PostTask(fn) }) {
		l.Later(fn)
	}
}

// withhold keeps the output of this turn until the last part is queued.
func (l *Loop) withhold() {
	p := &l.parts
	for i, q := range l.staged {
		l.staged[i] = nil
		q.withhold(l)
		p.buffered = append(p.buffered, q)
	}
	for i, c := range l.dirty {
		l.dirty[i] = nil
		c.out.withhold(l)
		p.conns = append(p.conns, c)
	}
	p.flushed = append(p.flushed, l.flushed...)
	clear(l.flushed)
	l.staged = l.staged[:0]
	l.dirty = l.dirty[:0]
	l.flushed = l.flushed[:0]
}

func (q *Queue) withhold(l *Loop) {
	q.withheld = true
	if q.lent > 0 {
		q.keep(l)
	}
}
