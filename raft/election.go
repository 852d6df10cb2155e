package raft

import (
	"time"

	etcd "go.etcd.io/raft/v3"
)

// attemptsMax limits the growth of the delay between campaigns, to 8 to 16 heartbeats.
const attemptsMax = 3

// setLeader handles a change of the library's role or leader. oldTerm is the term before that change.
func (r *Replica) setLeader(leader ReplicaID, oldTerm Term) {
	if r.leader != 0 && r.term > oldTerm {
		r.cause = CauseElection
	}
	if r.lead != nil && r.role != Leader {
		switch {
		case r.term > oldTerm:
		case r.members.votes(r.id):
			r.cause = CauseNoQuorum
		default:
			r.cause = CauseRemoved
		}
		r.stepDown()
		r.lead = nil
		r.tellAll(r.members.all(), kindResign, oldTerm)
	}
	if r.lead == nil && r.role == Leader {
		r.becomeLeader()
	}
	if leader != 0 {
		r.attempts, r.preferred = 0, false
		r.cancelCampaign()
	}
	r.changeDue = r.changeDue || leader != r.leader
	r.leader = leader
	r.window.setLeaderless(leader == 0)
}

// forgetLeader lets a follower vote and campaign again. Followers are never ticked, so without this call they
// would trust their leader for ever.
func (r *Replica) forgetLeader(cause Cause) {
	r.cause, r.takeOver = cause, false
	r.do(func(n *etcd.RawNode) { _ = n.ForgetLeader() })
}

// askedForVote draws conclusions from a request for a vote, before the library answers it.
func (r *Replica) askedForVote(b *body) {
	last := r.window.last()
	switch lastTerm := r.window.term(last); {
	case r.lead != nil:
		r.wake(b.from)
	case b.from == r.leader && b.term > r.term:
		r.forgetLeader(CauseResigned)
	case b.kind == kindPreVote && r.role != Candidate && (b.logTerm < lastTerm || b.logTerm == lastTerm && b.index < last):
		r.hastenCampaign() // the sender has no leader, and cannot get this vote
	}
}

// planCampaign sets or stops the timer for the next campaign, and completes a transfer.
func (r *Replica) planCampaign() {
	able := !r.rebuilding() && r.members.votes(r.id)
	if r.takeOver && able && r.window.applied == r.commit {
		r.takeOver = false
		r.step((&body{kind: kindTakeOver, from: r.leader, to: r.id, term: r.term}).toLibrary())
		r.cause = CauseTransfer
		return
	}
	switch {
	case r.leader != 0 || r.rebuilding() || !r.mayWin():
		r.cancelCampaign()
	case r.heapSlot == 0:
		r.campaignAt = r.shard.now + r.campaignDelay()*stretch(len(r.shard.campaigns))
		r.shard.campaigns.Push((*campaign)(r))
	}
}

// campaignDelay returns a random delay that grows with the attempts.
func (r *Replica) campaignDelay() time.Duration {
	if r.attempts == 0 && (r.preferred || len(r.members.Voters)+len(r.members.Outgoing) == 1) {
		return 0
	}
	span := (r.shard.options.Heartbeat + r.roundTrip()) << r.attempts
	delay := time.Duration(r.shard.random.Int64N(int64(span)))
	if r.attempts > 0 {
		delay += span
	}
	if r.lowPriority {
		delay += lowPriorityDelay * (r.shard.options.Heartbeat + r.roundTrip())
	}
	return delay
}

// lowPriorityDelay is the further delay of campaigns with a low election priority, in heartbeats.
const lowPriorityDelay = 10

// SetReluctant delays the campaigns of the replica by ten heartbeats, so that another voter wins if one can. The
// replica still votes, and accepts a transfer.
func (r *Replica) SetReluctant(lowPriority bool) {
	if r.lowPriority != lowPriority {
		r.lowPriority = lowPriority
		r.cancelCampaign()
		r.touch()
	}
}

// hastenCampaign returns to the shortest delay, because the next campaign has better chances than the last one.
func (r *Replica) hastenCampaign() {
	if r.leader == 0 {
		if r.attempts > 0 {
			r.attempts = 0
			r.cancelCampaign()
		}
		r.touch()
	}
}

// postponeCampaign gives a running election time to end.
func (r *Replica) postponeCampaign() {
	r.attempts = max(r.attempts, 1)
	r.cancelCampaign()
}

func (r *Replica) cancelCampaign() {
	if r.heapSlot != 0 {
		r.shard.campaigns.Remove(r.heapSlot - 1)
		r.heapSlot = 0
	}
}

func (s *Shard) startCampaigns() {
	for len(s.campaigns) > 0 && s.campaigns[0].campaignAt <= s.now {
		r := (*Replica)(s.campaigns[0])
		r.cancelCampaign()
		r.attempts = min(r.attempts+1, attemptsMax)
		r.touch()
		// A new campaign would void the last one while that still waits for a slow disk.
		if len(r.held) == 0 && !r.rebuilding() {
			s.stats.Campaigns++
			r.campaign()
		}
	}
}

// campaign is a replica in the heap of planned campaigns.
type campaign Replica

func (c *campaign) Before(other *campaign) bool { return c.campaignAt < other.campaignAt }
func (c *campaign) SetIndex(i int)              { c.heapSlot = i + 1 }
