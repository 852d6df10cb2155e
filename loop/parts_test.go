//go:build unix

package loop

import (
	"slices"
	"testing"
)

// simPart is a message that is queued for one target a turn. Its publisher is not read meanwhile.
type simPart struct {
	from     *simHandler
	to       []*simSock
	payload  []byte
	buffered []*simSock // connections of other loops for which it is queued
}

// queueInParts queues a message of h for one target after the other.
func (s *sim) queueInParts(h *simHandler, to []*simSock, payload []byte) {
	l := h.k.conn.loop
	h.held = true
	h.k.conn.PauseReading(true)
	s.parts[l] = append(s.parts[l], &simPart{from: h, to: to, payload: append([]byte(nil), payload...)})
	if len(s.parts[l]) == 1 {
		l.Later(func() { s.nextPart(l) })
	}
}

func (s *sim) nextPart(l *Loop) {
	p := s.parts[l][0]
	more := l.Part(p.from.k.conn, func() bool {
		k := p.to[0]
		p.to = p.to[1:]
		if s.record(l, k, p.payload, nil, flagParts) && k.conn.loop != l {
			p.buffered = append(p.buffered, k)
		}
		if len(p.to) == 0 {
			s.number(l, p.buffered)
		}
		return len(p.to) > 0
	})
	if !more {
		s.parts[l] = s.parts[l][1:]
		p.from.held = false
		p.from.k.conn.PauseReading(false)
	}
	if len(s.parts[l]) > 0 {
		l.Later(func() { s.nextPart(l) })
	}
}

// number gives the next numbers of l to the unnumbered records of a message.
func (s *sim) number(l *Loop, receivers []*simSock) {
	for _, k := range receivers {
		if k.parted == nil {
			k.parted = map[[2]uint32]bool{}
		}
		k.parted[[2]uint32{uint32(l.index), s.seq[l.index][k.index]}] = true
		s.seq[l.index][k.index]++
	}
}

// TestPartsLeaveTogether: a message that is queued in several turns leaves when it is queued for
// all of its receivers, whichever loop owns them. Other output of the loop does not wait for it.
func TestPartsLeaveTogether(t *testing.T) {
	bounded(t, 2, bounds{cost: 1 << 30, steps: 1, load: 1 << 30}, func(s *sim) {
		p, q, other := s.adopt(0, nil), s.adopt(0, nil), s.adopt(1, nil)
		full, quiet := s.adopt(0, nil), s.adopt(0, nil)
		other.feed(frame(0, 2*quietMax, full.index)) // the socket of full takes nothing yet
		s.settle()
		to := []*simSock{full, s.adopt(0, nil), s.adopt(1, nil), s.adopt(0, nil), s.adopt(1, nil)}
		targets := make([]int, len(to))
		for i, k := range append(to, quiet) {
			k.window = wide
			if i < len(to) {
				targets[i] = k.index
			}
		}
		p.feed(frame(flagParts, 10, targets...))
		for part := 1; part < len(to); part++ {
			s.wake(0)
			s.settleWrites()
			s.wake(1)
			for _, k := range to {
				if k.next[0] != 0 {
					t.Fatalf("receiver %d has the message after %d of %d parts", k.index, part, len(to))
				}
			}
			q.feed(frame(0, 10, quiet.index))
			if int(quiet.next[0]) != part {
				t.Error("another message waits for the parts")
			}
		}
		s.settle()
		for _, k := range to {
			if !k.arrived() || k.next[0] != 1 {
				t.Errorf("receiver %d: the message is missing", k.index)
			}
		}
	})
}

// If other output for a receiver on another loop waited for the last part, that loop could overtake it.
func TestOutputForOtherLoopsDoesNotWaitForParts(t *testing.T) {
	bounded(t, 2, bounds{cost: 1 << 30, steps: 1, load: 1 << 30}, func(s *sim) {
		p, q, receiver := s.adopt(0, nil), s.adopt(0, nil), s.adopt(1, nil)
		receiver.window = wide
		var sizes []int
		receiver.onRecord = func(size int) { sizes = append(sizes, size) }
		p.feed(frame(flagParts, 10, slices.Repeat([]int{receiver.index}, 4)...))
		s.wake(0)
		q.feed(frame(0, 20, receiver.index))
		s.wake(1)
		if !slices.Equal(sizes, []int{20}) {
			t.Errorf("before the last part, the receiver has records of the sizes %v, want [20]", sizes)
		}
		s.settle()
		if want := []int{20, 10, 10, 10, 10}; !slices.Equal(sizes, want) {
			t.Errorf("the receiver has records of the sizes %v, want %v", sizes, want)
		}
	})
}

// The output of a part leaves with the last part, and a function that relies on its flush must wait as long.
func TestAfterFlushInAPart(t *testing.T) {
	bounded(t, 1, defaultBounds, func(s *sim) {
		l, from := s.g.loops[0], s.adopt(0, nil)
		var ran []string
		part := func(name string, more bool) {
			l.Post(func() {
				l.Part(from.conn, func() bool {
					l.AfterFlush(func() { ran = append(ran, name) })
					return more
				})
			})
			s.settle()
		}
		part("first", true)
		l.Post(func() { l.AfterFlush(func() { ran = append(ran, "other") }) })
		s.settle()
		part("last", false)
		if want := []string{"other", "first", "last"}; !slices.Equal(ran, want) {
			t.Errorf("the functions have run in the order %v, want %v", ran, want)
		}
	})
}

func TestAfterFlushWithinAfterFlush(t *testing.T) {
	bounded(t, 1, defaultBounds, func(s *sim) {
		l := s.g.loops[0]
		ran := false
		inner := func() { ran = true }
		l.Post(func() { l.AfterFlush(func() { l.AfterFlush(inner) }) })
		s.settle()
		if !ran {
			t.Error("the inner function has never run")
		}
	})
}

// TestAfterMail: the function waits for a loop with a full mailbox, and for no other.
func TestAfterMail(t *testing.T) {
	bounded(t, 2, bounds{cost: 1 << 30, steps: 1 << 20, load: 1 << 20}, func(s *sim) {
		for _, load := range []int64{1 << 10, 1 << 20} {
			ran := false
			s.g.loops[1].mailLoad.Add(load)
			s.g.loops[0].AfterMail(func() { ran = true })
			s.wake(0)
			if ran != (load < 1<<20) {
				t.Errorf("load %d: has run at once: %v", load, ran)
			}
			s.g.loops[1].mailLoad.Add(-load)
			s.settle()
			if !ran {
				t.Errorf("load %d: has never run", load)
			}
		}
	})
}
