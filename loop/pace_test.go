//go:build unix

package loop

import (
	"testing"
	"time"
)

// TestFloodPausesForQuietClients: the publisher of a flood to many receivers is paused for a
// part of the time if there are quiet clients and the loop's thread waits for processors.
func TestFloodPausesForQuietClients(t *testing.T) {
	const rounds = 1000 // of a millisecond
	// share is the percentage of time for which the thread waits.
	paused := func(share int64, quiet bool, receivers int, lim *Limits) (n int) {
		bounded(t, 1, bounds{cost: 1 << 30, steps: 1 << 20, load: 1 << 30}, func(s *sim) {
			s.g.waits = func() (int, int64) { return 1, s.g.loops[0].now() * share / 100 }
			p, q, sub := s.adopt(0, nil), s.adopt(0, nil), s.adopt(0, nil)
			sub.window = wide
			p.conn.SetLimits(lim)
			var to []int
			for range receivers {
				k := s.adopt(0, nil)
				k.window = wide
				to = append(to, k.index)
			}
			flood, request := frame(0, wideOutput/4, to...), frame(0, 10, sub.index)
			for range rounds {
				if p.reading {
					p.feed(flood)
				} else {
					n++
				}
				if quiet {
					q.feed(request)
				}
				s.sleep(time.Millisecond)
				if s.canWake(0) {
					s.wake(0)
				}
			}
			s.settle()
		})
		return n
	}
	client, link := &Limits{PendingMax: 1 << 30}, &Limits{PendingMax: 1 << 30, NeverStalled: true}
	if n := paused(50, true, 10, client); n < rounds/3 || n > rounds*3/4 {
		t.Errorf("paused for %d of %d ms while the thread waits", n, rounds)
	}
	if n := paused(1, true, 10, client); n > 0 {
		t.Errorf("paused for %d ms although the thread does not wait", n)
	}
	if n := paused(50, false, 10, client); n > 0 {
		t.Errorf("paused for %d ms without quiet clients", n)
	}
	if n := paused(50, true, wideFactor-1, client); n > 0 {
		t.Errorf("paused for %d ms with few receivers", n)
	}
	if n := paused(50, true, 10, link); n > 0 {
		t.Errorf("a link was paused for %d ms", n)
	}
}
