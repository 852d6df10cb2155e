package jetstream

import (
	"slices"

	"peregrine/jetstream/engine"
)

// segment holds the messages that one turn of a shard sends. It leaves when the
// log is durable up to need.
type segment struct {
	need  engine.Mark
	boxes []outbox // by loop
	calls []func() // functions that also run then
}

// bytes returns the size of the messages. seg may be nil.
func (seg *segment) bytes() (n int64) {
	if seg != nil {
		for i := range seg.boxes {
			n += int64(seg.boxes[i].bytes)
		}
	}
	return n
}

// outbox holds messages for one loop.
type outbox struct {
	core  Core
	batch Batch // nil: empty
	bytes int
	room  []byte // scratch for the parts of the next message
}

// begin and end surround what is appended to o.room: a part of the next message. It is
// good until that is added.
func (o *outbox) begin() int { return len(o.room) }

func (o *outbox) end(from int) []byte { return o.room[from:len(o.room):len(o.room)] }

// text is a part of the next message.
func (o *outbox) text(s string) []byte {
	from := o.begin()
	o.room = append(o.room, s...)
	return o.end(from)
}

// add copies a message.
func (o *outbox) add(m Outgoing) {
	o.open().Add(m)
	o.added(len(m.Payload) + len(m.Header))
}

// answer copies a message that has only a subject and a payload.
func (o *outbox) answer(in Place, to, payload []byte) {
	o.open().Answer(in, to, payload)
	o.added(len(payload))
}

func (o *outbox) open() Batch {
	if o.batch == nil {
		o.batch = o.core.Batch()
	}
	return o.batch
}

// added counts a message of that size and frees its parts.
func (o *outbox) added(size int) {
	o.bytes += size + outBytes
	if o.room = o.room[:0]; cap(o.room) > outRoomMax {
		o.room = nil
	}
}

const (
	outBytes   = 256      // that a message counts beside header and payload
	outRoomMax = 64 << 10 // that an outbox keeps
)

// send has a loop deliver one message.
func (js *JetStream) send(loop int, m Outgoing) {
	b := js.core.Batch()
	b.Add(m)
	b.Send(loop, func() {})
}

// box returns the outbox for a loop in this turn.
func (s *shard) box(loop int) *outbox {
	if s.open == nil {
		s.open = s.segment()
	}
	return &s.open.boxes[loop]
}

// segment returns an empty one.
func (s *shard) segment() *segment {
	if n := len(s.spare); n > 0 {
		seg := s.spare[n-1]
		s.spare = s.spare[:n-1]
		return seg
	}
	seg := &segment{boxes: make([]outbox, len(s.js.feeders))}
	for i := range seg.boxes {
		seg.boxes[i].core = s.js.core
	}
	return seg
}

// waits records that this turn's segment reports changes, so it must wait until
// they are durable.
func (s *shard) waits() { s.tells = true }

// stop is called when nothing can be stored any more. It drops segments that report
// changes which are not durable. Later segments without such changes are still sent.
func (s *shard) stop(err error) {
	s.failed, s.lost = err, s.engine.Mark()
	s.segments = slices.DeleteFunc(s.segments, func(seg *segment) bool { return seg.need > s.engine.Durable() })
}

// after runs f on the shard when all changes made so far are durable.
func (s *shard) after(f func()) {
	s.box(0)
	s.open.calls = append(s.open.calls, f)
	s.waits()
}

// seal ends the segment of this turn, and sends all segments that need not
// wait.
func (s *shard) seal() {
	if s.open != nil {
		if s.tells {
			s.open.need = s.engine.Mark()
		}
		switch {
		case s.failed == nil || !s.tells:
			s.segments = append(s.segments, s.open)
		case s.lost == s.engine.Mark(): // nothing has changed since then
			s.open.need = 0
			s.segments = append(s.segments, s.open)
		}
		s.lost = s.engine.Mark()
		s.open, s.tells = nil, false
	}
	s.send()
}

// send sends segments in order, up to the first one that reports changes which
// are not durable yet.
func (s *shard) send() {
	n := 0
	for ; n < len(s.segments) && s.segments[n].need <= s.engine.Durable(); n++ {
		seg := s.segments[n]
		s.segments[n] = nil
		for loop := range seg.boxes {
			if o := &seg.boxes[loop]; o.batch != nil {
				s.launch(o.batch, loop, int64(o.bytes))
				o.batch, o.bytes = nil, 0
			}
		}
		for i, f := range seg.calls {
			seg.calls[i] = nil
			f()
		}
		seg.need, seg.calls = 0, seg.calls[:0]
		if len(s.spare) < sparesMax {
			s.spare = append(s.spare, seg)
		}
	}
	if n > 0 {
		s.segments = append(s.segments[:0], s.segments[n:]...)
	}
}

// sparesMax is how many segments a shard keeps to use them again.
const sparesMax = 16

// launch sends a batch of that size to a loop. Any goroutine may call it.
func (s *shard) launch(b Batch, loop int, size int64) {
	s.flying.Add(size)
	b.Send(loop, func() { s.landed(size) })
}

// landed is called when a loop has delivered the messages of a segment.
func (s *shard) landed(size int64) {
	if now, half := s.flying.Add(-size), s.js.budget.flying()/2; now+size > half && now <= half {
		s.engine.Ring()
	}
}
