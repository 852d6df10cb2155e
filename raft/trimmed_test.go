package raft

import (
	"math"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"peregrine/internal/base/fields"
)

func TestTrimmedAppendIsRepeatedWithoutATick(t *testing.T) {
	c := newTrio(t, 1)
	c.run(time.Second)
	leader, follower := c.members[0], c.members[1]
	leader.shard.tickAt = time.Hour
	index, err := c.replicas[0][0].Propose(make([]byte, 1000))
	follower.trims = true
	c.run(ms)
	follower.trims = false
	if r := c.replicas[1][0]; err != nil || r.tail.last() >= index || follower.shard.Stats().Dropped != 1 {
		t.Fatalf("%+v, error %v", r.Status(), err)
	}
	c.run(10 * ms)
	if r := c.replicas[1][0]; r.commit != index {
		t.Errorf("%+v", r.Status())
	}
}

func TestOverflowingFollowerGetsNoRepeats(t *testing.T) {
	c := newTrio(t, 1)
	c.run(time.Second)
	leader, follower := c.members[0].shard, c.members[1]
	follower.trims = true
	follower.shard.SetOverflow(true)
	const size = 100_000
	before := leader.Stats().Bytes
	index, err := c.replicas[0][0].Propose(make([]byte, size))
	c.run(5 * time.Second)
	if sent := leader.Stats().Bytes - before; err != nil || sent > 4*size {
		t.Errorf("%d bytes are sent, error %v", sent, err)
	}
	follower.trims = false
	follower.shard.SetOverflow(false)
	c.run(2 * defaultHeartbeat)
	if got := c.replicas[1][0].commit; got != index {
		t.Errorf("the follower has %d of %d entries", got, index)
	}
}

// The follower could not compare the entries with its own.
func TestTrimmedAppendIsNeverAccepted(t *testing.T) {
	c := newTrio(t, 1)
	c.run(time.Second)
	follower, r := c.members[1].shard, c.replicas[1][0]
	last := r.tail.last()
	b := body{kind: kindAppend, term: r.term, index: last - 1, logTerm: r.tail.term(last - 1),
		entries: []*pb.Entry{newEntry(last, r.term, false, make([]byte, 1000))}}
	before := follower.Stats().Frames
	err := follower.ReceiveTrimmed(Message{From: 1, Run: 1, Group: 1, Body: appendMessage(nil, 1, &b)[5:][:TrimmedBytes]})
	follower.exchangeAt = time.Hour
	follower.Step(c.now)
	if answers := follower.Stats().Frames - before; err != nil || answers != 0 {
		t.Errorf("%d answers, error %v", answers, err)
	}
	b.kind = kindVote
	wantError(t, follower.ReceiveTrimmed(Message{From: 1, Run: 1, Group: 1, Body: appendMessage(nil, 1, &b)[5:]}), ErrMalformed)
}

func TestLongestHeadFitsIntoATrimmedAppend(t *testing.T) {
	const numbers = 10 // of the head, with the count of entries
	if longest := numbers * len(fields.Append(nil, math.MaxUint64)); longest > TrimmedBytes {
		t.Errorf("a head may have %d bytes", longest)
	}
}
