//go:build unix

package loop

import "testing"

// TestNewConnectionsTakeTurns: a turn that has used its time leaves further connections to tasks.
func TestNewConnectionsTakeTurns(t *testing.T) {
	bounded(t, 1, defaultBounds, func(s *sim) {
		l := s.g.loops[0]
		l.Post(func() { l.turnAt -= int64(parseTime) })
		for range 20 {
			s.offer(0, nil, false)
		}
		s.wake(0)
		if l.live > 1 {
			t.Errorf("%d connections are opened in a turn without time", l.live)
		}
		s.settle()
		if l.live != 20 {
			t.Errorf("%d connections in the end", l.live)
		}
	})
}
