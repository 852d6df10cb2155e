package raft

import (
	"fmt"
	"slices"

	etcd "go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/confchange"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"peregrine/internal/base/fields"
)

// Members are the replicas of a group. Each list is sorted.
type Members struct {
	Voters   []ReplicaID
	Outgoing []ReplicaID // the former voters during a joint change; decisions then need a majority of both lists
	Learners []ReplicaID // get entries and do not count for a quorum
}

// SetVoters makes the leader work towards these voters, and towards no learners:
//
//  1. Each new replica becomes a learner. Its server must call Shard.Join.
//  2. When all learners have caught up, one joint change replaces the voters.
//  3. A leader that is not among the new voters transfers leadership to one of them.
//  4. Status.Settled reports the end.
//
// A later call replaces the target. The target is forgotten when the leadership ends, so the machine sets it again in Lead.
// Any leader completes a joint change that has begun. Errors: ErrNotLeader, ErrInvalid.
func (r *Replica) SetVoters(voters []ReplicaID) error { return r.SetMembers(voters, nil) }

// SetMembers is like SetVoters, but also adds and keeps learners. Nothing waits until these learners have caught up. A
// voter that becomes a learner is removed and then added again, so it must keep its state.
func (r *Replica) SetMembers(voters, learners []ReplicaID) error {
	if err := checkVoters(voters); err != nil {
		return err
	}
	wanted := Members{Voters: slices.Sorted(slices.Values(voters)), Learners: slices.Sorted(slices.Values(learners))}
	if len(learners) > LearnersMax || !wanted.valid() {
		return fmt.Errorf("%w: learners %v", ErrInvalid, learners)
	}
	if !r.serving() {
		return ErrNotLeader
	}
	r.lead.wanted = &wanted
	r.lead.settled = false
	r.lead.byMajority = false
	r.touch()
	return nil
}

func checkVoters(voters []ReplicaID) error {
	if len(voters) == 0 || len(voters) > VotersMax {
		return fmt.Errorf("%w: %d voters, want 1 to %d", ErrInvalid, len(voters), VotersMax)
	}
	for i, id := range voters {
		if !id.Server().Valid() || slices.ContainsFunc(voters[:i], func(other ReplicaID) bool { return other.Server() == id.Server() }) {
			return fmt.Errorf("%w: voter %v needs a valid server of its own", ErrInvalid, id)
		}
	}
	return nil
}

// changeMembers takes the next step of SetVoters.
func (r *Replica) changeMembers() {
	ls := r.lead
	m := r.members
	if (!r.serving() && !r.mayChangeInRescue()) || (ls.wanted == nil && !m.joint()) || ls.change > r.tail.applied ||
		ls.transfer != noTransfer {
		return
	}
	switch {
	case !m.joint():
		r.stepTowards(m, *ls.wanted)
	case slices.Contains(m.Voters, r.id), r.rescuing() && m.votes(r.id): // a rescue has no transfers
		r.proposeChange(&pb.ConfChangeV2{}) // leaves the joint configuration
	case r.rescuing(): // a learner has won before it applied the joint change, and all living voters have its log now
		r.do(forceStepDown)
	case ls.rest == 0:
		_ = r.Transfer(0) // without a successor, the next tick tries again
	}
}

// stepTowards takes the next step from members that are not joint.
func (r *Replica) stepTowards(m, wanted Members) {
	all := wanted.all()
	unwanted := without(m.Learners, all)
	missing := without(all, m.all())
	promoted := without(wanted.Voters, m.Voters)
	switch {
	case len(unwanted) > 0:
		r.proposeChange(&pb.ConfChangeV2{Changes: changes(pb.ConfChangeRemoveNode, unwanted[:1])})
	case len(missing) > 0:
		r.proposeChange(&pb.ConfChangeV2{Changes: changes(pb.ConfChangeAddLearnerNode, missing[:1])})
	case slices.Equal(m.Voters, wanted.Voters):
		r.settle()
	case majority(wanted.Voters, r.caughtUp) && !slices.ContainsFunc(promoted, func(id ReplicaID) bool { return !r.caughtUp(id) }):
		r.replaceVoters(wanted.Voters)
	default:
		if voters := r.votersWithoutAbsent(wanted.Voters); voters != nil && majority(voters, r.caughtUp) {
			r.replaceVoters(voters)
		}
	}
}

// replaceVoters begins a joint change.
func (r *Replica) replaceVoters(voters []ReplicaID) {
	promoted := without(voters, r.members.Voters)
	removed := without(r.members.Voters, voters)
	r.proposeChange(&pb.ConfChangeV2{Transition: pb.ConfChangeTransitionJointExplicit.Enum(),
		Changes: append(changes(pb.ConfChangeAddNode, promoted), changes(pb.ConfChangeRemoveNode, removed)...)})
}

// caughtUp reports whether a member has everything that was committed at the last tick, or lags only by its network latency.
func (r *Replica) caughtUp(id ReplicaID) bool {
	f := r.lead.follower(id)
	return f == nil || (r.reachable(id) && f.state == tracker.StateReplicate && f.match >= r.lead.change &&
		(f.match >= r.lead.tickCommit || f.catchUp.kept))
}

// catchUp tells whether a follower lags only by its network latency. While a group is busy, a follower whose round trip is
// longer than a tick never has the commit index of the last tick. So the leader times how long the follower takes to reach
// a commit index, round after round, as in section 4.2.1 of the raft thesis.
type catchUp struct {
	goal  Index // the commit index at the beginning of the round; 0: no round has begun
	ticks int   // since then
	kept  bool  // the last round was short, and so is this one until now
}

// paceTicks is the length of a short round, in addition to two round trips.
const paceTicks = 4

// timeCatchUp runs at each tick.
func (r *Replica) timeCatchUp(f *follower) {
	p := &f.catchUp
	limit := paceTicks
	if server := r.shard.peers[f.id.Server()]; server != nil {
		limit += int(2 * server.roundTrip / r.shard.options.Heartbeat)
	}
	p.ticks++
	short := p.ticks <= limit
	if f.match >= p.goal {
		*p = catchUp{goal: r.commit, kept: short && p.goal != 0}
	} else if !short {
		p.kept = false
	}
}

func (r *Replica) proposeChange(change *pb.ConfChangeV2) {
	ls := r.lead
	if r.do(func(n *etcd.RawNode) { _ = n.ProposeConfChange(change) }) {
		ls.change, ls.barrier = r.tail.last(), 0
	}
}

// settle commits an empty entry. A commit index reaches the disk only together with an entry. Without this one, the
// voters could restart in the joint configuration and wait for members that have been deleted.
func (r *Replica) settle() {
	switch ls := r.lead; {
	case ls.barrier == 0:
		if r.do(func(n *etcd.RawNode) { _ = n.Propose(nil) }) {
			ls.barrier = r.tail.last()
		}
	case r.commit >= ls.barrier:
		ls.wanted = nil
		ls.settled = true
		r.changeDue = true
	}
}

// applyChange switches to the members of a committed entry.
func (r *Replica) applyChange(e *pb.Entry) bool {
	members, change, err := r.members.after(e)
	if err != nil {
		r.stop(fmt.Errorf("%w: %w", ErrFailed, err))
		return false
	}
	r.members = members
	r.changeDue = true
	if r.lead != nil {
		r.listFollowers()
	}
	return r.do(func(n *etcd.RawNode) { n.ApplyConfChange(change) })
}

// after returns the members after an entry that changes them, by the library's rules.
func (m Members) after(e *pb.Entry) (next Members, change *pb.ConfChangeV2, err error) {
	defer catch(&err)
	change = &pb.ConfChangeV2{}
	if err = proto.Unmarshal(e.Data, change); err != nil {
		return m, nil, fmt.Errorf("change of members in entry %d: %w", e.GetIndex(), err)
	}
	c := confchange.Changer{Tracker: tracker.MakeProgressTracker(1, 0)}
	if c.Tracker.Config, c.Tracker.Progress, err = confchange.Restore(c, m.toLibrary()); err != nil {
		return m, nil, fmt.Errorf("members before entry %d: %w", e.GetIndex(), err)
	}
	if _, joint := change.EnterJoint(); joint {
		c.Tracker.Config, _, err = c.EnterJoint(change.GetTransition() != pb.ConfChangeTransitionJointExplicit, change.Changes...)
	} else if change.LeaveJoint() {
		c.Tracker.Config, _, err = c.LeaveJoint()
	} else {
		c.Tracker.Config, _, err = c.Simple(change.Changes...)
	}
	state := c.Tracker.ConfState()
	if next = membersOf(state); err == nil && (!next.valid() || len(state.LearnersNext) > 0 || state.GetAutoLeave()) {
		err = ErrMalformed // this package proposes no such change
	}
	if err != nil {
		return m, nil, fmt.Errorf("change of members in entry %d: %w", e.GetIndex(), err)
	}
	return next, change, nil
}

func changes(kind pb.ConfChangeType, ids []ReplicaID) (list []*pb.ConfChangeSingle) {
	for _, id := range ids {
		list = append(list, &pb.ConfChangeSingle{Type: kind.Enum(), NodeId: new(uint64(id))})
	}
	return list
}

func (m Members) joint() bool { return len(m.Outgoing) > 0 }

func (m Members) votes(id ReplicaID) bool {
	return slices.Contains(m.Voters, id) || slices.Contains(m.Outgoing, id)
}

// all returns each member once, sorted.
func (m Members) all() []ReplicaID {
	ids := slices.Concat(m.Voters, m.Outgoing, m.Learners)
	slices.Sort(ids)
	return slices.Compact(ids)
}

// quorum reports whether the members that count could decide together. It only guides timers.
func (m Members) quorum(counts func(ReplicaID) bool) bool {
	return majority(m.Voters, counts) && (!m.joint() || majority(m.Outgoing, counts))
}

func majority(ids []ReplicaID, counts func(ReplicaID) bool) bool {
	n := 0
	for _, id := range ids {
		if counts(id) {
			n++
		}
	}
	return 2*n > len(ids)
}

func without(ids, others []ReplicaID) []ReplicaID {
	return slices.DeleteFunc(slices.Clone(ids), func(id ReplicaID) bool { return slices.Contains(others, id) })
}

func (m Members) clone() Members {
	return Members{slices.Clone(m.Voters), slices.Clone(m.Outgoing), slices.Clone(m.Learners)}
}

// valid reports whether the lists are short and sorted, and whether no learner votes. A replica that joins has no members.
func (m Members) valid() bool {
	for _, list := range [][]ReplicaID{m.Voters, m.Outgoing, m.Learners} {
		for i, id := range list {
			if i >= membersMax || !id.Server().Valid() || (i > 0 && id <= list[i-1]) || len(m.Voters) == 0 {
				return false
			}
		}
	}
	return !slices.ContainsFunc(m.Learners, m.votes)
}

func (m Members) toLibrary() *pb.ConfState {
	return &pb.ConfState{Voters: convert[uint64](m.Voters), VotersOutgoing: convert[uint64](m.Outgoing), Learners: convert[uint64](m.Learners)}
}

func membersOf(s *pb.ConfState) Members {
	return Members{convert[ReplicaID](s.GetVoters()), convert[ReplicaID](s.GetVotersOutgoing()), convert[ReplicaID](s.GetLearners())}
}

func convert[To, From ~uint64](list []From) (result []To) {
	for _, v := range list {
		result = append(result, To(v))
	}
	return result
}

// appendMembers appends voters, outgoing voters and learners. Shape of each list, in uvarints: count | ids.
func appendMembers(dst []byte, m Members) []byte {
	for _, list := range [][]ReplicaID{m.Voters, m.Outgoing, m.Learners} {
		dst = fields.Append(fields.Append(dst, uint64(len(list))), convert[uint64](list)...)
	}
	return dst
}

func (r *reader) members() (m Members) {
	for _, list := range []*[]ReplicaID{&m.Voters, &m.Outgoing, &m.Learners} {
		for range r.UpTo(membersMax) {
			*list = append(*list, r.replica())
		}
	}
	if !m.valid() {
		r.Fail()
	}
	return m
}
