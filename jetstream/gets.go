package jetstream

import (
	"bytes"
	"sync/atomic"

	"peregrine/jetstream/store"
)

// gets are requests for stored messages: direct gets and STREAM.MSG.GET. A request of a few
// bytes may cost megabytes, so a shard works only on a few at a time. The others wait here,
// where they do not delay publishers.
//
//	inbox ─▶ waiting ─▶ a part is sent, or read and sent ─▶ done
//	                        ▲            │
//	                        └── begun ◀──┘
type gets struct {
	// Owned by the shard.
	waiting []item   // oldest first; they own their memory
	begun   []func() // each sends the next part of an answer
	reading int      // bytes that reads from disk need now

	bytes atomic.Int64 // of waiting; loops read it
}

const (
	getsWaitingMax = 1 << 20   // bytes of waiting requests at which their clients are not read
	getsBegunMax   = 32        // incomplete answers at which no other one begins
	getsReadingMax = 8 << 20   // bytes of running reads at which no other one begins
	readBytes      = 128 << 10 // memory of a read beside its messages
)

// isGet reports whether i is a request for stored messages.
func (i *item) isGet() bool { return i.kind == itemDirect || i.kind == itemCall && i.call.endpoint.get }

// getVerdict is the verdict for a get that a loop has taken.
func (s *shard) getVerdict() Verdict {
	if s.gets.bytes.Load() >= getsWaitingMax {
		return TakenFull
	}
	return s.readerVerdict()
}

// get answers i, which is borrowed, or lets it wait.
func (s *shard) get(i *item) {
	g := &s.gets
	if len(g.waiting)+len(g.begun) == 0 && s.mayGet() {
		s.handle(i)
		return
	}
	own := *i
	own.data = bytes.Clone(i.data)
	g.waiting = append(g.waiting, own)
	g.bytes.Add(own.size())
}

// serveGets takes incomplete answers and waiting requests in turn. more means that the next turn can go on.
func (s *shard) serveGets() (more bool) {
	g := &s.gets
	for n := 0; n < turnItems && len(g.waiting)+len(g.begun) > 0 && (n == 0 && s.roomForGets() || s.mayGet()); n++ {
		if len(g.begun) > 0 {
			next := g.begun[0]
			g.begun[0], g.begun = nil, g.begun[1:]
			next()
		}
		if len(g.waiting) > 0 && len(g.begun) < getsBegunMax {
			i := &g.waiting[0]
			g.waiting = g.waiting[1:]
			if left := g.bytes.Add(-i.size()); left <= getsWaitingMax/2 && left+i.size() > getsWaitingMax/2 {
				s.js.core.Room()
			}
			s.handleWaiting(*i)
			*i = item{}
		}
	}
	return len(g.waiting)+len(g.begun) > 0 && s.roomForGets()
}

// mayGet reports whether this turn may send more answers to gets.
func (s *shard) mayGet() bool { return s.open.bytes() < turnBytes && s.roomForGets() }

// roomForGets reports whether the reads and the unsent messages of the shard are within their
// limits. The shard is woken when either shrinks.
func (s *shard) roomForGets() bool {
	unsent := s.flying.Load()
	for _, seg := range s.segments {
		unsent += seg.bytes()
	}
	return unsent <= flyingMax && s.gets.reading < getsReadingMax
}

// readForGet reads messages from disk, and passes them to then on the shard.
func (a *streamAsset) readForGet(views []store.View, then func([]store.Message)) {
	s, reader, size := a.shard, new(store.Reader), readBytes
	for i := range views {
		size += views[i].Size()
	}
	s.gets.reading += size
	s.js.readers.read(reader, views, nil, func(msgs []store.Message) {
		a.handle.do(func() {
			s.gets.reading -= size
			if len(views) == 1 { // many are read in order, and are not asked for again
				a.core.Messages().Warm(&views[0], reader.Chunk())
			}
			then(msgs)
		})
	})
}
