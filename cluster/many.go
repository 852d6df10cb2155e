package cluster

import (
	"bytes"

	"peregrine/loop"
)

// A hub tells each new subject to all of its leaf nodes. Most of that time is spent waiting for
// memory, because the processor's cache has lost the links since the last subject.
const (
	// manyLinks is the number of links from which their memory is fetched ahead, and they share their lines.
	manyLinks = 64
	// fetchEach is the number of links whose memory is fetched together.
	fetchEach = 16
	// sharedLineMax is the length of the longest line that links share.
	sharedLineMax = 1 << 10
)

// fetchDialects reads a little of what Dialect.Weight needs for the first links, so that the processor fetches
// it for all of them at once. The result has no meaning, and must be stored so that the compiler keeps the reads.
func fetchDialects(links []*Link) (sum int64) {
	for _, l := range links[:min(len(links), fetchEach)] {
		sum += int64(len(l.Cluster))
		if t, ok := l.dialect.(*leafLink); ok {
			if j := t.joined.Load(); j != nil {
				sum += int64(j.proto)
			}
		}
	}
	return sum
}

// fetchQueues is like fetchDialects, for queueing output on the loop on.
func fetchQueues(on *loop.Loop, links []*Link) (sum int64) {
	for _, l := range links[:min(len(links), fetchEach)] {
		sum += on.Fetch(l.Conn)
	}
	return sum
}

// sharedLine is a line that begins an interest. Links with the same line refer to one copy of it.
type sharedLine struct {
	shared  *loop.Shared // contains line; nil before the first link
	line    []byte
	next    []byte // the line for the present link
	fetched int64
}

// tell is like note.tell for the weight 1.
func (s *sharedLine) tell(n *note, on *loop.Loop, l *Link) bool {
	s.next = l.dialect.AppendInterest(s.next[:0], l, n.g.acc.Name, n.i, n.cluster, 1)
	q := on.Queue(l.Conn, len(s.next))
	if q == nil {
		return false
	}
	if len(s.next) == 0 || len(s.next) > sharedLineMax {
		on.Append(q, s.next)
		return true
	}
	if !bytes.Equal(s.next, s.line) {
		s.end()
		s.shared, s.line = on.Share(len(s.next))
		s.shared.Retain()
		copy(s.line, s.next)
	}
	on.AppendShared(q, s.shared, s.line)
	return true
}

// end releases the line.
func (s *sharedLine) end() {
	if s.shared != nil {
		s.shared.Release()
		s.shared, s.line = nil, nil
	}
}
