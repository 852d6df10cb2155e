package jetstream

import (
	"bytes"
	"sync/atomic"

	"peregrine/jetstream/api"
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
	readBytes      = 8 << 10   // memory of a read beside its messages
	chunkBytes     = 128 << 10 // more memory of a read that keeps a whole chunk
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
	most := s.js.budget.flying()
	return s.unsent() <= most && int64(s.gets.reading) < min(most, getsReadingMax)
}

// unsent returns the size of the messages of earlier turns that loops have not delivered.
func (s *shard) unsent() int64 {
	n := s.flying.Load()
	for _, seg := range s.segments {
		n += seg.bytes()
	}
	return n
}

// readForGet reads messages from disk, and passes them to then on the shard. They are
// borrowed until then returns.
//
// A single message is read alone. Its whole chunk is read and stays in memory if the chunk
// is popular, or cannot be read in parts. Many messages are read in order, and are not asked for
// again.
func (a *streamAsset) readForGet(views []store.View, then func([]store.Message)) {
	if len(views) == 1 {
		var m [1]store.Message
		if a.core.Messages().Attach(&views[0]); a.core.Messages().Peek(views[0].Seq(), &m[0]) {
			then(m[:])
			return
		}
	}
	s, size := a.shard, sizeOf(views)+readBytes
	var reader *store.Reader
	popular := len(views) == 1 && a.core.Messages().Missed(&views[0])
	if popular || len(views) == 1 && !views[0].Separate() {
		reader, size = new(store.Reader), size+chunkBytes
	}
	s.gets.reading += size
	a.read(readJob{reader: reader, views: views, then: func(msgs []store.Message) {
		s.gets.reading -= size
		switch {
		case reader == nil || a.gone:
		case popular:
			a.engine.Keep(&views[0], reader.Chunk())
		default:
			a.core.Messages().Warm(&views[0], reader.Chunk())
			a.engine.Measure()
		}
		then(msgs)
	}})
}

// readNow starts the read for a direct get of one message that is not in memory, and has the
// reader send the answer. The shard sleeps on. It returns false if the shard has to answer.
// The caller holds the shard, see getNow.
func (a *streamAsset) readNow(in *Incoming, seq store.Seq) bool {
	v, ok := a.core.Messages().Attached(seq)
	if !ok || !v.Separate() || a.core.Messages().Missed(&v) {
		return false
	}
	s, handle := a.shard, a.handle
	request := Incoming{Loop: in.Loop, Subject: bytes.Clone(in.Subject), Reply: bytes.Clone(in.Reply), Payload: bytes.Clone(in.Payload)}
	size := int64(v.Size() + roomBytes) // no batch takes less memory
	s.flying.Add(size)
	s.js.readers.read(nil, []store.View{v}, nil, func(msgs []store.Message) {
		defer s.landed(size)
		m := &msgs[0]
		if m.Seq == 0 { // the shard knows whether the message has moved
			b := batches.Get().(*batch)
			b.add(itemDirect, &request).stream = handle
			s.post(b)
			return
		}
		origin := api.Origin{Stream: handle.name, Subject: m.Subject, Seq: uint64(m.Seq), Time: m.Time}
		b := s.js.core.Batch()
		b.Add(Outgoing{Place: handle.acc.place, To: request.Reply, Header: api.AppendDirect(nil, m.Header, &origin), Payload: m.Payload})
		s.launch(b, request.Loop, size)
	})
	return true
}
