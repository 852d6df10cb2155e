package store

import (
	"math/rand/v2"
	"testing"

	"peregrine/jetstream/internal/base/clock"
)

func TestCheckpointHasTheDeadlinesThatAJumpExtends(t *testing.T) {
	const start, jump = int64(1e18), int64(3600e9)
	var o Options
	w := newWorld(rand.New(rand.NewPCG(1, 1)), &o)
	s := w.mustOpen(t, o)
	for range 3 {
		s.Append(&Message{Subject: []byte("a"), Time: start, TTL: 10})
	}
	var jumps clock.Jumps
	jumps.Set(jump, start)
	s.FollowJumps(&jumps)
	left := func(now int64, want uint64) {
		t.Helper()
		if _, err := s.Expire(now, 100); err != nil || s.msgs != want {
			t.Fatalf("%d messages are left, %v; want %d", s.msgs, err, want)
		}
	}
	left(start+jump+9e9, 3)
	if at, _ := s.NextTTL(); at != start+jump+10e9 {
		t.Errorf("the next expiry is at %d", at)
	}
	s.Remove(2)
	s.Checkpoints().Request()
	w.settle(s)
	left(start+jump+10e9, 0)
	s.Close()

	w.log.records = w.log.records[:w.log.committed]
	s = w.mustOpen(t, o)
	defer s.Close()
	left(start+9e9, 2)
	left(start+10e9, 0)
}

// A follower never calls Expire. It only replays the removals of its leader.
func TestRemovedMessageIsNotOverdue(t *testing.T) {
	const start = int64(1e18)
	var o Options
	s := newWorld(rand.New(rand.NewPCG(1, 1)), &o).mustOpen(t, o)
	defer s.Close()
	for _, ttl := range []uint32{1, 17, 100} { // the first two share a slot of the wheel
		s.Append(&Message{Subject: []byte("a"), Time: start, TTL: ttl})
	}
	for i, now := range []int64{start + 2e9, start + 18e9, start + 101e9} {
		before := s.Overdue(now)
		s.Remove(Seq(i + 1))
		if after := s.Overdue(now); !before || after {
			t.Errorf("message %d: overdue is %v before its removal, and %v afterwards", i+1, before, after)
		}
	}
}
