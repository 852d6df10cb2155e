//go:build unix

package loop

import (
	"io"
	"runtime"
	"sync/atomic"
	"testing"
	"time"
)

// bounded runs body with a group whose turns end after the given cost, wherever the
// clock is.
func bounded(t *testing.T, loops int, b bounds, body func(s *sim)) {
	simRun(t, loops, 1, 0, func(s *sim) {
		s.g.bounds = b
		body(s)
	})
}

// TestFloodIsWrittenInPieces: what one read causes for many receivers is written over
// several turns, and a message for somebody else does not wait for all of it.
func TestFloodIsWrittenInPieces(t *testing.T) {
	for from := range 2 { // the publisher's loop; the receivers are on 0
		const receivers, size = 20, 50_000
		bounded(t, 2, bounds{cost: 3 * size, steps: 1 << 20, load: 1 << 30}, func(s *sim) {
			p, q, quiet := s.adopt(from, nil), s.adopt(0, nil), s.adopt(0, nil)
			quiet.window = wide
			var to []int
			for range receivers {
				k := s.adopt(0, nil)
				k.window = wide
				to = append(to, k.index)
			}
			writes := func() (n int) {
				for _, i := range to {
					n += s.socks[i].writes
				}
				return n
			}
			p.feed(frame(0, size, to...))
			for turn := 1; writes() < receivers; turn++ {
				before := writes()
				if turn == 3 {
					q.feed(frame(0, 10, quiet.index))
					if !quiet.arrived() || quiet.next[0] != 1 {
						t.Error("a quiet receiver waits for the flood")
					}
				}
				if !s.canWake(0) {
					t.Fatalf("%d of %d receivers got theirs, and the loop sleeps", before, receivers)
				}
				s.wake(0)
				if n := writes() - before; n < 1 || n > 3 {
					t.Errorf("turn %d makes %d writes", turn, n)
				}
			}
			for _, i := range to {
				if !s.socks[i].arrived() {
					t.Errorf("receiver %d: records missing", i)
				}
			}
		})
	}
}

// TestSmallQueuesAreWrittenFirst: a short message does not wait for long ones that were
// queued before it in the same turn.
func TestSmallQueuesAreWrittenFirst(t *testing.T) {
	bounded(t, 1, bounds{cost: quietMax, steps: 1 << 20, load: 1 << 30}, func(s *sim) {
		s.g.loops[0].together.engine = nil
		s.g.loops[0].together.events = nil
		p, long, short := s.adopt(0, nil), s.adopt(0, nil), s.adopt(0, nil)
		long.window, short.window = wide, wide
		p.feed(append(frame(0, 2*quietMax, long.index), frame(0, 10, short.index)...))
		if !short.arrived() || short.next[0] != 1 {
			t.Error("the short message waits")
		}
		s.settle()
		if !long.arrived() {
			t.Error("the long message is missing")
		}
	})
}

// TestSlowWritesEndTheTurn: two writes can use up a turn if the system needs long for each.
func TestSlowWritesEndTheTurn(t *testing.T) {
	for from := range 2 { // the publisher's loop; the receivers are on 0
		bounded(t, 2, defaultBounds, func(s *sim) {
			for _, l := range s.g.loops {
				l.together.engine = nil
				l.together.events = nil
			}
			p := s.adopt(from, nil)
			var to []int
			for range 20 {
				k := s.adopt(0, nil)
				k.window = wide
				to = append(to, k.index)
			}
			writes, all := 0, 0
			s.onWrite = func(int, *simSock) {
				writes++
				s.sleep(turnTime)
			}
			for p.feed(frame(0, 10, to...)); ; s.wake(0) {
				if writes < 1 || writes > 3 {
					t.Errorf("publisher on %d: a turn makes %d writes", from, writes)
				}
				if all += writes; all >= len(to) {
					break
				}
				writes = 0
				if !s.canWake(0) {
					t.Fatalf("%d of %d receivers got theirs, and the loop sleeps", all, len(to))
				}
			}
		})
	}
}

// TestQuietClientsBeforeFullSockets: when sockets of a flood's receivers accept bytes again,
// a loop first handles the other events.
func TestQuietClientsBeforeFullSockets(t *testing.T) {
	bounded(t, 1, bounds{cost: 1 << 30, steps: 1 << 20, load: 1 << 30}, func(s *sim) {
		const size = 2 * quietMax
		p, q, quiet := s.adopt(0, nil), s.adopt(0, nil), s.adopt(0, nil)
		full, small := s.adopt(0, nil), s.adopt(0, nil)
		quiet.window = wide
		p.feed(frame(0, size, full.index))
		p.feed(frame(0, 10, small.index))
		full.window, small.window = wide, wide
		full.writable()
		small.writable()
		q.feed(frame(0, 10, quiet.index))
		if full.arrived() || !small.arrived() || !quiet.arrived() {
			t.Errorf("arrived: much %v, little %v, of a quiet client %v", full.arrived(), small.arrived(), quiet.arrived())
		}
		s.wake(0)
		if !full.arrived() {
			t.Error("the long queue is not written in the next turn")
		}
	})
}

// TestProducerWaitsForItsFlood: a connection whose output is more than a loop may have
// before it stops being read until half of that is written; others are read.
func TestProducerWaitsForItsFlood(t *testing.T) {
	for from := range 2 {
		const size = 50_000
		bounded(t, 2, bounds{cost: size, steps: 1 << 20, load: 8 * size}, func(s *sim) {
			p, other := s.adopt(from, nil), s.adopt(from, nil)
			var to []int
			for range 10 {
				k := s.adopt(0, nil)
				k.window = wide
				to = append(to, k.index)
			}
			p.feed(frame(0, size, to...))
			if p.reading || !other.reading {
				t.Fatalf("the producer is read: %v, another one: %v", p.reading, other.reading)
			}
			left := func() (n int) {
				for _, i := range to {
					if !s.socks[i].arrived() {
						n++
					}
				}
				return n
			}
			for !p.reading {
				if left() < 2 {
					t.Fatal("not read again with the backlog nearly written")
				}
				for i := range 2 {
					if s.canWake(i) {
						s.wake(i)
					}
				}
			}
			if n := left(); n > 4 {
				t.Errorf("read again while %d of 10 receivers wait", n)
			}
		})
	}
}

// TestCostlyInputIsSetAside: a handler that has had its share of a turn gets the rest
// of a read later, in order, and nothing more is read meanwhile; others are.
func TestCostlyInputIsSetAside(t *testing.T) {
	bounded(t, 1, bounds{cost: 1 << 30, steps: 20, load: 1 << 30}, func(s *sim) {
		p, q, sub := s.adopt(0, nil), s.adopt(0, nil), s.adopt(0, nil)
		sub.window = wide
		f := frame(0, 10, sub.index)
		for range 35 {
			p.in = append(p.in, f...)
		}
		p.read(len(p.in))
		p.in = f
		arrived := func(want uint32) {
			t.Helper()
			p.read(len(p.in))
			if len(p.in) == 0 {
				t.Fatal("read while a part of the input before waits")
			}
			if sub.next[0] != want {
				t.Fatalf("%d records arrived, not %d", sub.next[0], want)
			}
		}
		arrived(10)
		s.wake(0)
		arrived(20)
		q.feed(f)
		arrived(21)
		s.wake(0)
		arrived(31)
		s.settle()
		if sub.next[0] != 37 {
			t.Errorf("%d records arrived, not 37", sub.next[0])
		}
	})
}

// TestOutputOfCostlyInputIsJoined: small output of input that needs several turns is written
// with that of the next turns, but not later than asideTime, and not if the input is paused.
func TestOutputOfCostlyInputIsJoined(t *testing.T) {
	bounded(t, 1, bounds{cost: 1 << 30, steps: 20, load: 1 << 30, join: 1 << 30}, func(s *sim) {
		p, sub := s.adopt(0, nil), s.adopt(0, nil)
		sub.window = wide
		f := frame(0, 10, sub.index)
		sock := s.socks[sub.index]
		feed := func() {
			p.in = nil
			for range 35 {
				p.in = append(p.in, f...)
			}
			p.read(len(p.in))
		}
		feed()
		if sock.writes != 0 {
			t.Fatal("the output of the first turn was written alone")
		}
		s.settle()
		if !sub.arrived() || sub.next[0] != 35 || sock.writes != 1 {
			t.Errorf("%d of 35 records arrived in %d writes", sub.next[0], sock.writes)
		}
		feed()
		s.sleep(asideTime)
		s.wake(0)
		if sub.next[0] != 45 {
			t.Errorf("%d records arrived when the output of the first turn was due, not 45", sub.next[0])
		}
		s.settle()
		feed()
		s.turn(0, func(Events) { p.conn.pause(pauseStall) })
		s.settle()
		if !sub.arrived() || sub.next[0] != 80 {
			t.Errorf("%d records arrived after the pause, not 80", sub.next[0])
		}
	})
}

// TestOutputOfFullReadsIsJoined: the output of a full read waits for that of the next one if
// the connection's input is expensive, but only if the next one has come already.
func TestOutputOfFullReadsIsJoined(t *testing.T) {
	bounded(t, 1, bounds{cost: 1 << 30, steps: 1 << 20, load: 1 << 30, join: 1 << 30}, func(s *sim) {
		p, sub := s.adopt(0, nil), s.adopt(0, nil)
		sub.window = wide
		sock := s.socks[sub.index]
		p.conn.costly = 6
		f := frame(0, 1000, sub.index)
		for range 50 {
			p.in = append(p.in, f...)
		}
		p.read(len(p.in))
		p.read(len(p.in))
		if sock.writes != 0 || len(p.in) == 0 {
			t.Fatalf("%d writes after two full reads, %d bytes are left", sock.writes, len(p.in))
		}
		if !s.canWake(0) {
			t.Fatal("nothing would write the output if no third read came")
		}
		s.wake(0)
		if sock.writes != 1 || !sub.arrived() {
			t.Errorf("%d writes without a third read", sock.writes)
		}
		p.conn.costly = 0
		p.read(len(p.in))
		if sock.writes != 2 || !sub.arrived() || sub.next[0] != 50 {
			t.Errorf("%d writes after the last read, %d records of 50", sock.writes, sub.next[0])
		}
	})
}

// TestPausedInputStaysAside: what is set aside waits, too, while its connection may not
// be read.
func TestPausedInputStaysAside(t *testing.T) {
	bounded(t, 1, bounds{cost: 1 << 30, steps: 1, load: 1 << 30}, func(s *sim) {
		p, sub := s.adopt(0, nil), s.adopt(0, nil)
		sub.window = wide
		f := frame(0, 10, sub.index)
		p.feed(append(append(append([]byte(nil), f...), f...), f...))
		s.turn(0, func(Events) { p.conn.pause(pauseStall) })
		s.settle()
		if sub.next[0] != 1 {
			t.Fatalf("%d records arrived although the connection is paused", sub.next[0])
		}
		s.turn(0, func(Events) { p.conn.resume(pauseStall) })
		s.settle()
		if sub.next[0] != 3 {
			t.Errorf("%d of 3 records arrived", sub.next[0])
		}
	})
}

// TestTurnTimesAreOfTheLoop: what other goroutines do while a turn is interrupted does not
// count.
func TestTurnTimesAreOfTheLoop(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	g := sinkGroup(t, 1)
	l := g.loops[0]
	l.begin()
	l.watch.read()
	done := make(chan struct{})
	go func() {
		thread, last := threadTime()
		for used := int64(0); used < 2*int64(absurdTurn); {
			id, now := threadTime()
			if id == thread {
				used += now - last
			}
			thread, last = id, now
		}
		close(done)
	}()
	<-done
	l.end()
	if got := g.Stats()[0].LongestTurn; got >= absurdTurn {
		t.Errorf("a turn that waited took %v", got)
	}
}

// TestTurnTimes: turns are classed by their CPU time, and one that is absurd is told
// once.
func TestTurnTimes(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	told := 0
	g := sinkGroup(t, 1)
	g.longTurn = func(*Loop, time.Duration) { told++ }
	l := g.loops[0]
	busy := func(d time.Duration) {
		l.watch.tid, l.watch.cpu = threadTime()
		start := time.Now()
		for used := l.watch.cpu; used-l.watch.cpu < int64(d); _, used = threadTime() {
		}
		l.turns.Add(1)
		l.watchTurn(int64(time.Since(start)))
	}
	for range 5 {
		l.turns.Add(1)
		l.watchTurn(int64(watchEvery / 10))
	}
	l.turn.largest = writeMax
	busy(3 * time.Millisecond)
	busy(2 * absurdTurn)
	busy(2 * absurdTurn)
	if n := l.writeSize.limit(); n != writeMin {
		t.Errorf("after slow turns, writes have up to %d bytes", n)
	}
	st := g.Stats()[0]
	small, sum := st.TurnTimes[0], int64(0)
	for _, n := range st.TurnTimes {
		sum += n
	}
	if small != 5 || sum != 8 || told != 1 || st.LongestTurn < 2*absurdTurn {
		t.Errorf("classes %v, longest %v, told %d times", st.TurnTimes, st.LongestTurn, told)
	}
}

// TestResumedInputTakesTurns: the kept input of connections that go on together is not handled in one turn.
func TestResumedInputTakesTurns(t *testing.T) {
	bounded(t, 1, bounds{cost: 1 << 30, steps: 1, load: 1 << 30}, func(s *sim) {
		const publishers = 10
		to := s.adopt(0, nil)
		to.window = wide
		var held []*Conn
		for range publishers {
			p := s.adopt(0, nil)
			p.feed(append(frame(flagHold, 10), frame(0, 10, to.index)...))
			held = append(held, p.conn)
		}
		s.g.loops[0].Post(func() {
			for _, c := range held {
				c.h.(*simHandler).held = false
				c.PauseReading(false)
			}
		})
		s.wake(0)
		if !to.arrived() || to.next[0] > 2 {
			t.Errorf("%d messages in one round", to.next[0])
		}
		s.settle()
		if !to.arrived() || to.next[0] != publishers {
			t.Errorf("%d of %d messages in the end", to.next[0], publishers)
		}
	})
}

// TestCrowdWithInputAsideLeavesThePoller: the cost of a round does not grow with the number of connections that wait for a turn.
func TestCrowdWithInputAsideLeavesThePoller(t *testing.T) {
	bounded(t, 1, bounds{cost: 1 << 30, steps: 1, load: 1 << 30}, func(s *sim) {
		const publishers, each = 200, 4
		to := s.adopt(0, nil)
		to.window = wide
		var crowd []*simSock
		for range publishers {
			crowd = append(crowd, s.adopt(0, nil))
		}
		f := frame(0, 10, to.index)
		polled := 0
		for _, p := range crowd {
			for range each {
				p.in = append(p.in, f...)
			}
			p.read((each - 1) * len(f))
			if p.canRead() {
				polled++
			}
		}
		if polled > publishers/2 {
			t.Errorf("the poller reports %d connections that cannot be read", polled)
		}
		s.settle()
		if !to.arrived() || to.next[0] != publishers*each {
			t.Errorf("%d of %d messages in the end", to.next[0], publishers*each)
		}
	})
}

// TestBacklogTurnsAreShorter: only a turn in which a handler has run may write for twice turnTime.
func TestBacklogTurnsAreShorter(t *testing.T) {
	bounded(t, 1, defaultBounds, func(s *sim) {
		s.g.loops[0].together.engine = nil
		s.g.loops[0].together.events = nil
		p := s.adopt(0, nil)
		var to []int
		for range 20 {
			k := s.adopt(0, nil)
			k.window = wide
			to = append(to, k.index)
		}
		writes := 0
		s.onWrite = func(int, *simSock) {
			writes++
			s.sleep(turnTime / 4)
		}
		p.feed(frame(0, 10, to...))
		first := writes
		s.wake(0)
		if first != 8 || writes-first != 4 {
			t.Errorf("%d writes in the publisher's turn, %d in the next one", first, writes-first)
		}
	})
}

// TestHugeFramesAreReadInPlace: after one very large frame, the loop copies only a few bytes of the next one.
func TestHugeFramesAreReadInPlace(t *testing.T) {
	bounded(t, 1, defaultBounds, func(s *sim) {
		p, to := s.adopt(0, nil), s.adopt(0, nil)
		to.window = 1 << 30
		// first returns the size of the first read of a frame.
		first := func(payload int) int {
			p.in = frame(flagRefer, payload, to.index)
			all := len(p.in)
			p.read(all)
			n := all - len(p.in)
			s.settle()
			return n
		}
		for i, c := range []struct{ payload, first int }{
			{2 * readBufferSize, readBufferSize}, {2 * readBufferSize, headReadSize},
			{hugeMin / 2, headReadSize}, {2 * readBufferSize, readBufferSize}, // a smaller frame in a buffer of its own ends that
			{100, 100 + frameHead + 2}, {2 * readBufferSize, readBufferSize}, // so does one without
		} {
			if n := first(c.payload); n != c.first || !to.arrived() {
				t.Errorf("frame %d: the first read has %d bytes, want %d; arrived: %v", i, n, c.first, to.arrived())
			}
		}
	})
	g := &Group{memory: outboundLimit{nearlyFull: new(atomic.Bool)}}
	if n := (&Conn{loop: &Loop{group: g}, huge: hugeMin, tls: new(secure)}).readSize(); n != readBufferSize {
		t.Errorf("over TLS, a read after a huge frame has %d bytes", n)
	}
}

// TestQuietClientBesideAFanOutInTheMailbox: the turn of a quiet client finds another loop's output for many receivers in the mailbox.
// Its message does not wait for that output, and the client is still read.
func TestQuietClientBesideAFanOutInTheMailbox(t *testing.T) {
	bounded(t, 2, bounds{cost: 3 * callCost, steps: 1 << 20, load: 8 * quietMax}, func(s *sim) {
		p := s.adopt(1, nil)
		q := s.adopt(0, nil)
		quiet := s.adopt(0, nil)
		quiet.window = wide
		var to []int
		for range 4 * spreadMin {
			k := s.adopt(0, nil)
			k.window = wide
			to = append(to, k.index)
		}
		p.feed(frame(0, quietMax/2, to...))
		writes := 0
		s.onWrite = func(int, *simSock) { writes++ }
		q.feed(frame(0, 10, quiet.index))
		if writes != 1 || !quiet.arrived() || !q.reading {
			t.Errorf("%d writes; the quiet message has arrived: %v; its sender is read: %v", writes, quiet.arrived(), q.reading)
		}
		s.settle()
		for _, i := range to {
			if !s.socks[i].arrived() {
				t.Errorf("receiver %d: records missing", i)
			}
		}
	})
}

// TestManyHangUpsTakeTurns: a round of events closes only a few connections, and later turns close the others.
func TestManyHangUpsTakeTurns(t *testing.T) {
	bounded(t, 1, defaultBounds, func(s *sim) {
		var all []*simSock
		for range 100 {
			all = append(all, s.adopt(0, nil))
		}
		s.onClosed = func() { s.sleep(parseTime / 5) }
		closed := func() (n int) {
			for _, k := range all {
				n += k.handler.closed
			}
			return n
		}
		s.engines[0].more = true
		for _, k := range all {
			s.turn(0, func(ev Events) { ev.Received(k.fd, 0, io.EOF) })
		}
		s.engines[0].more = false
		s.turn(0, func(ev Events) { ev.EndEvents() })
		for before := 0; before < len(all); s.wake(0) {
			if n := closed() - before; n < 1 || n > 8 {
				t.Fatalf("a round closes %d connections", n)
			}
			before = closed()
		}
	})
}
