//go:build unix

package loop

import (
	"testing"
	"time"
)

// TestPollsOnlyForQuickClients counts the polls after the answers to many requests.
func TestPollsOnlyForQuickClients(t *testing.T) {
	const requests = 10_000
	polls := func(clients uint64, size int, answer time.Duration, comes func(request int) bool) (n int) {
		var p polling
		for i := range requests {
			id, now := 1+uint64(i)%clients, int64(i)*int64(time.Second)
			p.asked(id, size, now)
			if p.due() {
				t.Fatal("a poll before the answer")
			}
			p.wrote(id, now+int64(answer))
			if p.due() {
				n++
				p.ended(comes(i))
			}
			if p.due() {
				t.Fatal("two polls after one answer")
			}
		}
		return n
	}
	check := func(what string, got, least, most int) {
		t.Helper()
		if got < least || got > most {
			t.Errorf("%s: %d polls, want %d to %d", what, got, least, most)
		}
	}
	always, never := func(int) bool { return true }, func(int) bool { return false }
	check("a quick client", polls(1, 100, 0, always), requests-pollRow, requests)
	check("one that is late now and then", polls(1, 100, 0, func(i int) bool { return i%50 > 0 }), requests*9/10, requests)
	check("one that becomes quick", polls(1, 100, 0, func(i int) bool { return i > requests/2 }), requests/2-pollRestMax, requests/2+20)
	check("a slow client", polls(1, 100, 0, never), 1, 12+requests/pollRestMax)
	check("clients in turn", polls(2, 100, 0, always), 0, 0)
	check("a flood", polls(1, quietTurn+1, 0, always), 0, 0)
	check("slow answers", polls(1, 100, pollTime, always), 0, 0)
}

// TestPoll lets a client of a loop receive what it sends.
func TestPoll(t *testing.T) {
	looks := func(off bool) (n int) {
		bounded(t, 1, defaultBounds, func(s *sim) {
			s.g.noPolling = off
			c := s.adopt(0, nil)
			c.window = wide
			for range pollRow + 9 {
				c.feed(frame(0, 10, c.index))
				s.g.loops[0].Poll(func() bool { n++; return true })
			}
			s.settle()
		})
		return n
	}
	if on, off := looks(false), looks(true); on != 10 || off != 0 {
		t.Errorf("%d looks, and %d without polling; want 10 and 0", on, off)
	}
}
