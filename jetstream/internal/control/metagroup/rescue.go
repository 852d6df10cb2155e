package metagroup

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"peregrine/jetstream/internal/control/bootstrap"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// A meta group that has lost the majority of its voters needs an operator, because no server can tell a lost peer from one
// that is cut off. The operator's request goes to all servers, and each of them takes the same steps:
//
//	store the living and the lost replicas ─▶ raft.Replica.SetLiving ─▶ leader: commit Head.Rescue ─▶ forget the request
//
// The lost voters may have committed changes that nobody else knows. So ids and revisions go on above Rescue.Floor. If a lost
// server returns all the same, the others drop the messages of its replica, and their status makes it start a new one.

// rescueTime is the time after which a server gives up a rescue that has not succeeded.
const rescueTime = 5 * time.Minute

// rescueState is a server's part in rescues of the meta group.
type rescueState struct {
	node *Node

	deadline time.Duration // of the request in the identity
	storing  bool
	excluded uint64 // the floor of the last rescue that has made this server renew its replica
}

// Rescue makes the servers that are up go on as the meta group, if they are at least quorum. It does nothing unless all of
// them get the request. before is the size of the group's quorum so far.
func (n *Node) Rescue(quorum int, done func(before int, err error)) {
	living := n.livingReplicas()
	members := n.members
	lost := slices.DeleteFunc(slices.Concat(members.Voters, members.Outgoing, members.Learners),
		func(id raft.ReplicaID) bool { return slices.Contains(living, id) })
	suffice := func(voters []raft.ReplicaID) bool {
		return 2*len(slices.DeleteFunc(slices.Clone(voters), func(id raft.ReplicaID) bool { return slices.Contains(lost, id) })) > len(voters)
	}
	switch before := len(members.Voters)/2 + 1; {
	case n.identity.Cluster == 0:
		done(0, errors.New("this server has not joined a cluster"))
	case n.view.Meta().Leader != 0:
		done(0, errors.New("a meta leader is known"))
	case n.rescue.storing || n.lacksReplica():
		done(0, errors.New("the server is busy, try again"))
	case len(members.Voters) > 0 && quorum > before:
		done(0, fmt.Errorf("the quorum of %d exceeds the present one of %d", quorum, before))
	case quorum > len(living):
		done(0, fmt.Errorf("the quorum of %d exceeds the %d servers that are up", quorum, len(living)))
	case suffice(members.Voters) && (len(members.Outgoing) == 0 || suffice(members.Outgoing)):
		n.rescue.abandon()
		done(0, errors.New("the servers that are up are a quorum already"))
	default:
		n.rescue.store(&bootstrap.Rescue{After: n.rescue.floor(), Living: living, Lost: lost}, func(err error) {
			if err == nil {
				n.env.Log.Warnf("JetStream rescues the meta group with %d servers, without %d others. The newest changes of streams may be lost",
					len(living), len(lost))
				n.rescue.excludeLost()
			}
			done(before, err)
		})
	}
}

// livingReplicas returns the replicas of the meta group whose servers are up. Servers on leaf nodes never vote.
// A voter is no such server: it only waits for the answer of a hub with another domain.
func (n *Node) livingReplicas() (living []raft.ReplicaID) {
	voters := slices.Concat(n.members.Voters, n.members.Outgoing)
	for _, id := range sortedKeys(n.peers) {
		votes := slices.ContainsFunc(voters, func(r raft.ReplicaID) bool { return r.Server() == id })
		if p := n.peers[id]; p.member() && n.view.Up(id) && p.status.Replica != 0 && (votes || !p.status.Leaf) {
			living = append(living, p.status.Replica)
		}
	}
	if len(living) > 2*raft.VotersMax { // all servers must get the same list
		living = slices.DeleteFunc(living, func(id raft.ReplicaID) bool { return !slices.Contains(n.members.Voters, id) })
	}
	return living
}

// floor returns the floor of the last committed rescue, or 0.
func (rs *rescueState) floor() uint64 {
	if r := rs.node.view.Head().Rescue; r != nil {
		return r.Floor
	}
	return 0
}

func (rs *rescueState) store(r *bootstrap.Rescue, done func(error)) {
	rs.storing = true
	rs.node.store(func(id *bootstrap.Identity) { id.Rescue = r }, func(_ bootstrap.Identity, err error) {
		rs.storing = false
		rs.deadline = 0
		if err == nil {
			rs.node.identity.Rescue = r
		}
		done(err)
	})
}

// pending returns the operator's request, unless a rescue was committed after it.
func (rs *rescueState) pending() *bootstrap.Rescue {
	if r := rs.node.identity.Rescue; r != nil && r.After >= rs.floor() {
		return r
	}
	return nil
}

// excludeLost tells the local replica which others are lost.
func (rs *rescueState) excludeLost() {
	n := rs.node
	if r := rs.pending(); r != nil {
		n.config.Group.SetLiving(r.Living, r.Lost)
	} else if r := n.view.Head().Rescue; r != nil {
		n.config.Group.SetLiving(r.Living, r.Lost)
	}
}

// abandon takes back a request that has had no effect.
func (rs *rescueState) abandon() {
	n := rs.node
	if rs.pending() == nil {
		return
	}
	n.env.Log.Warnf("JetStream gives up the rescue of the meta group (see docs/operations.md#no-meta-leader)")
	rs.store(nil, func(error) { // after a failure, the next tick tries again
		n.config.Group.SetLiving([]raft.ReplicaID{n.identity.Replica()}, nil)
		rs.excludeLost()
	})
}

// tick runs in each tick.
func (rs *rescueState) tick(now time.Duration) {
	rs.checkPeers()
	switch {
	case rs.node.identity.Rescue == nil || rs.storing:
	case rs.pending() == nil:
		rs.store(nil, func(error) {}) // after a failure, the next tick tries again
	case rs.deadline == 0:
		rs.deadline = now + rescueTime
	case now >= rs.deadline:
		rs.abandon()
	}
}

// checkPeers gives up the local replica if the group was rescued without it. Its log may have entries that the group lacks.
func (rs *rescueState) checkPeers() {
	n := rs.node
	for _, id := range sortedKeys(n.peers) {
		r := n.peers[id].status.Rescue
		if r == nil || r.Floor <= max(rs.floor(), rs.excluded) || len(n.members.Voters) == 0 || slices.Contains(r.Living, n.identity.Replica()) ||
			n.lacksReplica() {
			continue
		}
		rs.excluded = r.Floor
		groupEvents{n}.Lost(errors.New("an operator has rescued the meta group without this server"))
	}
}

// completeRescue commits the operator's request, as the first change of a leader that has one. The floor follows the clock,
// so it also exceeds that of a rescue which the living servers have missed.
func (ls *leaderState) completeRescue() {
	r := ls.node.rescue.pending()
	if r == nil || slices.ContainsFunc(ls.node.members.Voters, func(id raft.ReplicaID) bool { return slices.Contains(r.Lost, id) }) {
		return
	}
	const margin = 1 << 32
	floor := max(uint64(ls.head.LastID), ls.head.Revision, uint64(max(ls.node.env.Time().Unix(), 0))<<16) + margin
	ls.head = assignment.Head{Revision: floor, LastID: assignment.ID(floor),
		Rescue: &assignment.Rescue{Floor: floor, Living: r.Living, Lost: r.Lost}}
	ls.node.env.Log.Warnf("JetStream meta group is rescued. Remove the servers that will not return (see docs/operations.md#no-meta-leader)")
	ls.node.env.Losses.Rescues.Add(1)
	ls.propose(batch{}, nil)
}

// Rescuing reports whether a rescue is under way, or has left servers that are neither removed nor back.
func (n *Node) Rescuing() bool {
	r := n.view.Head().Rescue
	return n.rescue.pending() != nil || (r != nil && slices.ContainsFunc(r.Lost, func(id raft.ReplicaID) bool {
		s := n.view.Server(id.Server())
		return s != nil && s.Replica == id
	}))
}
