package node

import "time"

// Wall returns the time of the machine's wall clock. Now begins with that time at the start of the process, and never jumps.
func (p *process) Wall() int64 { return p.node.s.Now() + int64(p.node.skew+p.clockError) }

// SpoilClock adds an error to the wall clock until the process ends, or until the next call. Unlike
// SetClock, it excuses no failure.
func (n *Node) SpoilClock(by time.Duration) {
	if n.Serving() {
		n.record("wrong clock " + by.String())
		n.s.Count("wrong clock")
		n.process.clockError = by
	}
}

// KnowsTime reports whether the server has measured the clocks of a majority that does not include itself.
func (n *Node) KnowsTime() bool { return n.Serving() && n.process.knowsTime }
