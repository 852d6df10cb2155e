//go:build unix

package loop

import (
	"bytes"
	"testing"
)

// TestBulkReadIsWrittenByItsOwnLoop: the largest read of borrowed payloads takes one write, and does not wake the receiver's loop.
func TestBulkReadIsWrittenByItsOwnLoop(t *testing.T) {
	for owner := range 2 {
		bounded(t, 2, defaultBounds, func(s *sim) {
			p, to := s.adopt(0, nil), s.adopt(owner, nil)
			to.window = wide
			one := frame(flagLend, 4<<10, to.index)
			p.feed(one)
			s.settle()
			before := to.writes
			p.feed(bytes.Repeat(one, bulkReadSize/len(one)))
			if n := to.writes - before; n != 1 || len(p.in) > 0 || !to.arrived() || s.canWake(1) {
				t.Errorf("receiver on loop %d: %d writes, arrived: %v, loop 1 is woken: %v", owner, n, to.arrived(), s.canWake(1))
			}
		})
	}
}

// TestCutFrameLeavesWithTheNextRead: in a flood, a frame that two reads have brought needs no write of its own, and no other loop.
// It does not wait for further input, and a frame that comes alone does not wait at all.
func TestCutFrameLeavesWithTheNextRead(t *testing.T) {
	bounded(t, 2, defaultBounds, func(s *sim) {
		p, to := s.adopt(0, nil), s.adopt(1, nil)
		to.window = wide
		// cut sends whole frames, and then one more in two reads.
		cut := func(whole, payload int) {
			one := frame(flagLend, payload, to.index)
			p.feed(append(bytes.Repeat(one, whole), one[:100]...))
			p.feed(one[100:])
		}
		cut(3, 40<<10)
		p.feed(frame(flagLend, 40<<10, to.index))
		if to.writes != 2 || !to.arrived() || s.canWake(1) {
			t.Errorf("%d writes, arrived: %v, the receiver's loop is woken: %v", to.writes, to.arrived(), s.canWake(1))
		}
		s.settle()
		cut(3, 40<<10)
		s.settle()
		if !to.arrived() {
			t.Error("the last frame of a flood waits for further input")
		}
		cut(0, 16<<10)
		if !to.arrived() {
			t.Error("a single frame waits for another turn")
		}
	})
}

// TestCutFrameDoesNotWaitForCostlyInput: the output of costly input may wait for asideTime, but a cut frame must not join it.
func TestCutFrameDoesNotWaitForCostlyInput(t *testing.T) {
	bounded(t, 1, bounds{cost: 1 << 30, steps: 20, load: 1 << 30, join: 1 << 30}, func(s *sim) {
		p, to, costly := s.adopt(0, nil), s.adopt(0, nil), s.adopt(0, nil)
		to.window = wide
		costly.feed(bytes.Repeat(frame(0, 10), 200))
		one := frame(flagLend, 40<<10, to.index)
		p.feed(append(bytes.Repeat(one, 3), one[:100]...))
		p.feed(one[100:])
		s.wake(0)
		if !costly.conn.aside || !to.arrived() {
			t.Errorf("costly input is left: %v, the cut frame has arrived: %v", costly.conn.aside, to.arrived())
		}
	})
}

// TestFrameBufferFollowsWhatThePeerHasSent: announcing a frame gets a peer little memory, but a peer that sends gets the whole buffer
// at once, so that its frames are not moved.
func TestFrameBufferFollowsWhatThePeerHasSent(t *testing.T) {
	bounded(t, 1, defaultBounds, func(s *sim) {
		p := s.adopt(0, nil)
		one := frame(flagRefer, 1<<20)
		f := func(head, want int) {
			t.Helper()
			p.feed(one[:head])
			if n := len(p.conn.fill.buf); n != want {
				t.Errorf("after %d bytes the buffer has %d, want %d", head, n, want)
			}
			p.in = one[head:]
			s.settle()
		}
		f(100, fillStep)
		f(100, len(one))
		p.feed(frame(0, 10))
		f(100, fillStep)
		p.feed(frame(0, 10))
		f(64<<10, len(one))
	})
}

// TestPayloadOfAPowerOfTwoFitsItsBuffer: the line in front of such a payload neither doubles its buffer nor takes it out of the pools.
func TestPayloadOfAPowerOfTwoFitsItsBuffer(t *testing.T) {
	for payload := 256 << 10; payload <= 8<<20; payload *= 2 {
		n := payload + 4<<10
		sh := NewShared(n)
		if size := cap(sh.buf); size > n+n/16 || size != int(bufferSize(n)) || sh.pool == nil {
			t.Errorf("%d bytes take %d and claim %d; pooled: %v", n, size, bufferSize(n), sh.pool != nil)
		}
		sh.Release()
	}
}

// TestOnlyShortPiecesAreGathered: Gathers agrees with the way in which the connection makes its records.
func TestOnlyShortPiecesAreGathered(t *testing.T) {
	simTLS(t, 1, func(s *sim) {
		o, client := testServer()
		plain, secure := s.adopt(0, nil), s.adopt(0, nil)
		secure.secure(o, client, wide)
		if q := &secure.conn.out; !q.Gathers(recordMax-1) || q.Gathers(recordMax) || plain.conn.out.Gathers(1) {
			t.Error("only pieces below the size of a record are gathered, and only for TLS")
		}
	})
}
