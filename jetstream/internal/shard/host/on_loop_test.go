package host_test

import (
	"slices"
	"testing"

	"peregrine/jetstream/internal/shard/shardtest"
)

// I1: a get on a loop overtakes the gets of other loops, and nothing else.
func TestGetOnALoopOvertakesOnlyGetsOfOtherLoops(t *testing.T) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", nil))
	s.Publish(st, "", "v")
	s.Want()
	getNow := func(loop int, want bool) {
		t.Helper()
		in := shardtest.Incoming(shardtest.GetSubject, "now", "")
		in.Loop = loop
		if st.GetNow(in) != want {
			t.Fatalf("loop %d has answered: %t", loop, !want)
		}
	}
	s.Get(st, "queued")
	getNow(0, false)
	getNow(1, true)
	s.Want("now: v", "queued: v")

	s.Publish(st, "", "w")
	getNow(1, false)
	s.HoldSyncs = true
	s.Want()
	getNow(1, false)
	s.HoldSyncs = false
	s.Want()

	st.Do(func() {})
	getNow(1, false)
	s.Want()
	getNow(0, true)
	s.Want("now: w")
}

// Loops answer gets at the same time, and their small answers do not use up the shard's room for output.
func TestLoopsShareAShardForGets(t *testing.T) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", nil))
	s.Publish(st, "", "v")
	s.Want()
	getNow := func() bool { return st.GetNow(shardtest.Incoming(shardtest.GetSubject, "now", "")) }
	getNow() // the store notes that the message is in use
	s.Want("now: v")
	const gets = 256
	if !s.Host.Engine().Share() {
		t.Fatal("the shard is busy")
	}
	answered := 0
	for answered < gets && getNow() {
		answered++
	}
	s.Host.Engine().Unshare()
	s.Want(slices.Repeat([]string{"now: v"}, gets)...)
}
