package loop

import "peregrine/internal/base/backpressure"

// A slowReader is a client as a backpressure.Cause. Under a hard limit, consumers wait for it by the rules of memory_links.go.
// Otherwise a pull request for a large batch would get a client closed that reads steadily.
type slowReader Conn

// readerBacklog is the size of a client's queue from which consumers may wait.
const readerBacklog = 16 << 10

// Pressure implements backpressure.Cause.
func (r *slowReader) Pressure() backpressure.Distance {
	c := (*Conn)(r)
	since := c.fullSince.Load()
	reads := !c.Gone() && (since == 0 || c.loop.now()-since < int64(linkPatience))
	return backpressure.LocalIf(reads && c.Pending() >= readerBacklog && c.loop.group.Scarce())
}

// TakeSlowReader returns a client with a backlog that has got output since the last call while memory was scarce, or nil.
// Only the owner may call it.
func (l *Loop) TakeSlowReader() backpressure.Cause {
	r := l.slowReader
	if r == nil {
		return nil
	}
	l.slowReader = nil
	return r
}
