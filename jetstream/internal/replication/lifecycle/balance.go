package lifecycle

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// After a server comes up or goes down, each server that leads more streams than others transfers some of its leaderships.
// All servers know all leaders, so they need no coordinator. A move needs a difference of two, so it always evens the
// numbers out. A server that is short of CPU hands all its streams over, and gets none, see package slowness.
//
// Each move is an election, which costs all replicas work. Moves in flight are therefore limited by a window, like TCP's congestion window.
// The window grows by one in each round that finds all moves complete. It drops to one when this server is busy or a move is late.

// balancer belongs to the controller.
type balancer struct {
	stop     func() // stops the timer; may be nil
	epoch    uint64 // counts the changes of servers
	idle     int    // rounds in a row without anything to move
	next     assignment.ID
	slow     bool  // this server is short of CPU
	calmAt   int64 // Env.Now; the end of the delay after the last change of a peer
	now      int64 // Env.Now; the time of the present round
	window   int
	underWay []*move
}

// A move is a leader transfer that the balancer has asked for.
type move struct {
	stream assignment.ID
	to     raft.ReplicaID
	ended  atomic.Bool // the replica has no hand-over; its shard writes this
}

const (
	balanceInterval = time.Second
	// One round moves a balanceShare of the difference between this server and the idlest one. balanceMax is the largest window.
	balanceShare, balanceMax = 8, 32
	// Balancing ends after idleRounds without anything to move. Until then other servers may pass leaders to this one.
	idleRounds = 10
)

// PeerChanged is a function for Fabric.Watch. Any goroutine may call it.
func (c *Cluster) PeerChanged(peer raft.PeerState) {
	if peer.Up { // it may have the origins of mirrors and sources
		c.shards[0].toController(func() { c.wakeCopies(func(string) bool { return true }) })
		c.listPulls()
	}
	if c.config.BalanceDelay > 0 {
		c.shards[0].toController(func() {
			c.balancer.calmAt = c.shards[0].Env().Now() + int64(c.config.BalanceDelay)
			c.planBalancing()
		})
	}
}

// SetSlow says whether this server is short of CPU now. Any goroutine may call it.
func (c *Cluster) SetSlow(slow bool) {
	c.shards[0].toController(func() {
		c.balancer.slow = slow
		c.planBalancing()
	})
}

// ResumeBalancing is called after the recovery of a slow server. It postpones no round that is planned. It runs on the controller.
func (c *Cluster) ResumeBalancing() {
	if b := &c.balancer; b.stop != nil && b.idle < idleRounds {
		b.idle = 0
		return
	}
	c.planBalancing()
}

// planBalancing plans rounds of balancing, unless that is turned off.
func (c *Cluster) planBalancing() {
	b := &c.balancer
	delay := c.config.BalanceDelay
	if delay <= 0 {
		return
	}
	if b.slow { // a recovery makes all servers slow, and the one that has just started does not know that yet
		delay = min(delay, max(balanceInterval, time.Duration(b.calmAt-c.shards[0].Env().Now())))
	}
	b.epoch++
	b.idle, b.window = 0, 0
	c.balanceIn(delay)
}

func (c *Cluster) balanceIn(d time.Duration) {
	b := &c.balancer
	config := c.shards[0].Config()
	if b.stop != nil {
		b.stop()
	}
	epoch := b.epoch
	b.stop = config.Env.After(d, func() {
		config.Controller(func() {
			if b.epoch != epoch {
				return
			}
			b.idle++
			if c.balance() || b.slow {
				b.idle = 0
			}
			if b.idle < idleRounds {
				c.balanceIn(min(balanceInterval, c.config.BalanceDelay))
			}
		})
	})
}

// balance is one round. It returns false if there was nothing to move.
func (c *Cluster) balance() bool {
	b := &c.balancer
	b.now = c.shards[0].Env().Now()
	begun := b.round(c.config.View, c.shards[0].Config().Busy(), func(id assignment.ID) (exists, chosen bool) {
		h := c.replicas[id]
		return h != nil, h != nil && h.replica.chosen.Load()
	})
	for i, m := range b.underWay {
		r := c.replicas[m.stream].replica
		slow := b.slow
		fresh := i >= len(b.underWay)-begun
		r.shard.Post(func() {
			if fresh {
				r.yield(m.to, slow)
			}
			m.ended.Store(r.nextLeader() == 0)
		})
	}
	return len(b.underWay) > 0
}

// round adds moves to underWay, and returns their number. local describes this server's replica of a stream.
func (b *balancer) round(view *assignment.View, busy bool, local func(assignment.ID) (exists, chosen bool)) (begun int) {
	self := view.Self()
	led := map[peers.ServerID]int{}
	moving := map[assignment.ID]peers.ServerID{}
	b.underWay = slices.DeleteFunc(b.underWay, func(m *move) bool {
		exists, _ := local(m.stream)
		leader := view.Leader(m.stream)
		return !exists || (leader != self && leader != 0) || m.ended.Load()
	})
	for _, m := range b.underWay {
		moving[m.stream] = m.to.Server()
	}
	switch {
	case b.slow:
		b.window = balanceMax
	case busy || len(b.underWay) > 0:
		b.window = 1
	default:
		b.window = min(b.window+1, balanceMax)
	}
	var own []*assignment.Stream
	for _, s := range view.All() {
		if s.Group == 0 {
			continue
		}
		leader := cmp.Or(moving[s.ID], view.Leader(s.ID))
		led[leader]++
		if exists, chosen := local(s.ID); leader == self && exists && (b.slow || !chosen) {
			own = append(own, s)
		}
	}
	// A stream that could not be moved must not starve the others.
	first, _ := slices.BinarySearchFunc(own, b.next, func(s *assignment.Stream, id assignment.ID) int { return cmp.Compare(s.ID, id) })
	for _, s := range slices.Concat(own[first:], own[:first]) {
		to := idlestReplica(view, s, led, b.now)
		if to == 0 || (!b.slow && led[self]-led[to.Server()] < 2) {
			continue
		}
		if len(b.underWay) >= b.window || (!b.slow && begun >= max((led[self]-led[to.Server()])/balanceShare, 1)) {
			break
		}
		b.underWay = append(b.underWay, &move{stream: s.ID, to: to})
		led[self]--
		led[to.Server()]++
		begun++
		b.next = s.ID + 1
	}
	return begun
}

// idlestReplica returns the other replica of a stream whose server leads the fewest streams, or 0.
func idlestReplica(view *assignment.View, s *assignment.Stream, led map[peers.ServerID]int, now int64) (best raft.ReplicaID) {
	for _, id := range s.Voters() {
		if server := id.Server(); server != view.Self() && view.Up(server) && !view.Unwilling(server, s.Account) && hasRoomFor(view, server, s) &&
			!view.Slow(server) && !lackedMemory(view, server, now) && (best == 0 || led[server] < led[best.Server()]) {
			best = id
		}
	}
	return best
}

// yield transfers leadership to a follower that has caught up. Only a slow server overrides an operator's choice.
func (r *Replica) yield(to raft.ReplicaID, slow bool) {
	if !r.stream.Leads() || r.group == nil || (r.chosen.Load() && !slow) {
		return
	}
	status := r.group.Raft().Status()
	for _, f := range status.Followers {
		if _, current := Progress(&status, f); f.Replica == to && current && status.Settled {
			_ = r.handOver(to) // the next round tries again
		}
	}
}

// chosenLeader is the name of the group value that records which server an operator's last step-down made the leader.
const chosenLeader = "leader"

// keepChoice stores that an operator has chosen the leader. It runs in a task.
func (r *Replica) keepChoice(leader raft.ReplicaID) {
	r.group.SetValue(chosenLeader, binary.LittleEndian.AppendUint64(nil, uint64(leader)))
}

// readChoice finds out whether an operator has chosen this replica as the leader.
func (r *Replica) readChoice() {
	v := r.group.Value(chosenLeader)
	r.chosen.Store(len(v) == 8 && raft.ReplicaID(binary.LittleEndian.Uint64(v)) == r.self.Replica)
}
