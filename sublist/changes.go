package sublist

import "sync/atomic"

// changes counts the changes of subscriptions, after each change. If its counter is the same, a cache hit compares only
// that word. Inboxes come and go with each connection or request, on all cores. So subjects that begin with an underscore
// have a counter of their own, and the counter for the other subjects stays in the cache of each core.
type changes [2]tally

// tally fills one line of the processor's cache, which a change has to write anyway.
type tally struct {
	n                atomic.Uint64
	inserts, removes atomic.Uint64 // of subscriptions
	_                [40]byte
}

// of returns the counter for the subjects that begin with first.
func (c *changes) of(first byte) *atomic.Uint64 { return &c.tally(first).n }

func (c *changes) tally(first byte) *tally {
	if first == '_' {
		return &c[1]
	}
	return &c[0]
}

// addPattern counts a change of a pattern.
func (c *changes) addPattern(pattern string) {
	c.of(pattern[0]).Add(1)
	if pattern[0] == '*' || pattern[0] == '>' {
		c.of('_').Add(1)
	}
}
