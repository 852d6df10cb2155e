package bundle

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
)

// Many goroutines use one Sender and one Receiver, with channels as connections. Each message is a check that runs on the other side.
func TestManyGoroutines(t *testing.T) {
	const loops, conns, rounds = 48, 16, 60
	type piece struct {
		mark  Mark
		check func()
	}
	var data [conns]chan piece
	wakes := map[int]chan struct{}{Control: make(chan struct{}, 1)}
	for i := range data {
		data[i], wakes[i] = make(chan piece, 4*loops*rounds), make(chan struct{}, 1)
	}
	due := make(chan struct{}, 2)
	s := NewSender(loops, conns, func() { due <- struct{}{} })
	r := NewReceiver(conns, func(conn int) { wakes[conn] <- struct{}{} })
	var lines, messages [loops]atomic.Int32 // that the other side has handled

	var readers, writers sync.WaitGroup
	for i := range data {
		readers.Go(func() {
			for p := range data[i] {
				for !r.Passes(p.mark) {
					r.Wait(i, p.mark)
					<-wakes[i]
				}
				if p.check != nil {
					p.check()
				}
			}
		})
	}
	// A line is the index of its loop, and a barrier also the number of that loop's messages.
	handle := func(b []byte) {
		for len(b) > 0 {
			if b[0] != MarkByte {
				lines[b[0]].Add(1)
				b = b[1:]
				continue
			}
			m := ParseMark(b)
			b = b[MarkBytes:]
			if m.Conns == 0 {
				r.Complete(m.Number)
				continue
			}
			for !r.Drained(m) {
				r.WaitControl(m)
				<-wakes[Control]
			}
			if got := messages[b[0]].Load(); got != int32(b[1]) {
				t.Errorf("loop %d: the barrier after %d messages has come after %d", b[0], b[1], got)
			}
			b = b[2:]
		}
	}
	readers.Go(func() {
		for range due {
			b, marked, after := s.Take(nil)
			for i := range data {
				if marked.Has(i) {
					data[i] <- piece{mark: Mark{Number: after}}
				}
			}
			handle(b)
		}
		for i := range data {
			close(data[i])
		}
	})
	s.Open()
	for loop := range loops {
		writers.Go(func() {
			for n := range int32(rounds) {
				s.Line(func(dst []byte) []byte { return append(dst, byte(loop)) })
				conn, after := s.Message(loop)
				data[conn] <- piece{Mark{Number: after}, func() {
					if got := lines[loop].Load(); got <= n || messages[loop].Add(1) != n+1 {
						t.Errorf("loop %d: message %d has come after %d lines, or out of order", loop, n, got)
					}
				}}
				if n%10 == 0 {
					s.Barrier(All, []byte{byte(loop), byte(n + 1)})
				}
				runtime.Gosched()
			}
		})
	}
	writers.Wait()
	close(due)
	readers.Wait()
	for loop := range loops {
		if got := messages[loop].Load(); got != rounds {
			t.Errorf("loop %d: %d messages", loop, got)
		}
	}
}
