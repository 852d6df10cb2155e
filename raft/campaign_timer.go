package raft

import (
	"math/rand/v2"
	"slices"
	"time"

	"peregrine/internal/base/minheap"
)

// campaignTimer decides when a replica without a leader asks for votes.
type campaignTimer struct {
	replica     *Replica
	at          time.Duration
	heapSlot    int   // index in Shard.campaigns plus 1, or 0
	attempts    uint8 // determines the next delay
	lowPriority bool  // campaigns wait ten more heartbeats, so that another voter wins
	preferred   bool  // the replica is the preferred first leader
	takeOver    bool  // the leader has asked it to campaign
}

// Before implements minheap.Element.
func (t *campaignTimer) Before(other *campaignTimer) bool { return t.at < other.at }

// SetIndex implements minheap.Element.
func (t *campaignTimer) SetIndex(i int) { t.heapSlot = i + 1 }

// attemptsMax limits the growth of the delay between campaigns, to between 8 and 16 heartbeats.
const attemptsMax = 3

// lowPriorityDelay is the further delay of campaigns with a low election priority, in heartbeats.
const lowPriorityDelay = 10

// plan sets or stops the timer for the next campaign, and completes a transfer.
func (t *campaignTimer) plan() {
	r := t.replica
	able := !r.rebuilding() && r.members.votes(r.id)
	if t.takeOver && able && r.tail.applied == r.commit {
		t.takeOver = false
		r.succession.begin()
		return
	}
	r.succession.review()
	switch {
	case r.leader != 0 || r.rebuilding() || !r.mayWin():
		t.cancel()
	case t.heapSlot == 0:
		t.at = r.shard.now + t.delay()
		minheap.Push(&r.shard.campaigns, t)
	}
}

// delay returns a random delay that grows with the attempts.
func (t *campaignTimer) delay() time.Duration {
	r := t.replica
	if t.attempts == 0 && (t.preferred || len(r.members.Voters)+len(r.members.Outgoing) == 1) {
		return 0
	}
	span := (r.shard.options.Heartbeat + r.roundTrip()) << t.attempts
	delay := time.Duration(r.shard.random.Int64N(int64(span)))
	if t.attempts > 0 {
		delay += span
	}
	if t.attempts == 0 && len(r.shard.campaigns) >= campaignsMax && t.yields() {
		delay += span
	}
	if t.lowPriority {
		delay += lowPriorityDelay * (r.shard.options.Heartbeat + r.roundTrip())
	}
	return delay
}

// yields reports whether another voter should campaign first. Each group has its own order of the voters. So servers with many
// campaigns begin with different groups, and seldom split a vote.
func (t *campaignTimer) yields() bool {
	r := t.replica
	rank := func(id ReplicaID) uint64 { return rand.NewPCG(uint64(r.group), uint64(id)).Uint64() }
	return slices.ContainsFunc(r.members.Voters, func(id ReplicaID) bool { return r.reachable(id) && rank(id) > rank(r.id) })
}

// resetDelay returns to the shortest delay, because the next campaign has better chances than the last one.
func (t *campaignTimer) resetDelay() {
	if t.replica.leader == 0 {
		if t.attempts > 0 {
			t.attempts = 0
			t.cancel()
		}
		t.replica.touch()
	}
}

// postpone gives a running election time to end.
func (t *campaignTimer) postpone() {
	t.attempts = max(t.attempts, 1)
	t.cancel()
}

func (t *campaignTimer) cancel() {
	if t.heapSlot != 0 {
		minheap.Remove(&t.replica.shard.campaigns, t.heapSlot-1)
		t.heapSlot = 0
	}
}
