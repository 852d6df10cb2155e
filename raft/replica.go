package raft

import (
	"fmt"
	"slices"
	"sync/atomic"

	etcd "go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// A Replica is this server's copy of one group. It belongs to the goroutine of its shard.
type Replica struct {
	shard   *Shard
	group   GroupID
	id      ReplicaID
	machine Machine
	log     Log
	node    *etcd.RawNode // nil after a stop
	err     error         // the reason of the stop
	slot    int           // index in Shard.list

	// The three state machines of a replica; state.go has their transitions.
	runState   runState
	applyState applyState
	serveState serveState

	durable
	mark   Mark   // of the newest record
	synced Mark   // see Synced
	held   []held // oldest first

	role      Role
	cause     Cause
	leader    ReplicaID
	lead      *leaderState  // nil unless role is Leader
	live      *liveReplicas // nil until SetLiving
	appliable Index         // the entries up to this one are committed and synced
	heard     heard         // the commit indexes that leaders have announced
	floor     Index         // all members have the entries up to this one

	declined    *declined // may be nil
	replayBytes int       // the size of the entries that a recovery would hold in memory

	// The machine.
	tip       position      // its newest proposal; the machine is ahead while this is after tail.applied
	installed []*pb.Message // the answers to a snapshot, which wait for Restored
	applying  bool          // the machine is in Apply or Checkpoint
	changeDue bool          // Machine.Changed is due

	// The checkpoint that waits for its commit.
	capturing  bool
	checkpoint Index // of the captured state

	// Linearizable reads.
	round     Round // the newest round that the machine has asked for
	roundOpen bool  // the library has not been asked for round yet

	readIndex readIndex
	witnessed atomic.Uint64 // the term while the leader is known, otherwise 0; any goroutine reads it

	timer      campaignTimer
	succession succession

	// The lists of the shard that contain the replica.
	dirty, postponed, waits, blocked, busy bool
}

// durable is the state of a replica that survives a restart.
type durable struct {
	serial  uint64 // the number of the newest record
	term    Term
	vote    ReplicaID
	commit  Index
	members Members // as of tail.applied
	tail    logTail
}

// Found bootstraps a replica of a new group. All initial replicas need the same voters, and machines with equal
// states. The first voter is the preferred leader.
//
// Found and Join are only for an id that has never had durable state. Errors: ErrInvalid, ErrLostState.
func (s *Shard) Found(spec Spec, voters []ReplicaID) (*Replica, error) {
	if err := checkVoters(voters); err != nil {
		return nil, err
	}
	if !slices.Contains(voters, spec.Replica) {
		return nil, fmt.Errorf("%w: replica %v is not among the voters", ErrInvalid, spec.Replica)
	}
	// The log begins after index 1. So a replica that joins always gets a snapshot, which has the members and
	// the state from before the bootstrap.
	state := durable{term: 1, commit: 1, members: Members{Voters: slices.Sorted(slices.Values(voters))}}
	state.tail = logTail{base: position{1, 1}, applied: 1}
	r, err := s.create(spec, state, voters)
	if err != nil {
		return nil, err
	}
	if r.timer.preferred = voters[0] == r.id; !r.timer.preferred {
		r.timer.attempts = 2
	}
	return r, nil
}

// Join creates an empty replica of an existing group. It gets a snapshot when the leader has added it, see
// Replica.SetVoters. others are the members as far as the caller knows; they are told that the replica is there.
func (s *Shard) Join(spec Spec, others []ReplicaID) (*Replica, error) {
	return s.create(spec, durable{term: 1}, others)
}

func (s *Shard) create(spec Spec, state durable, others []ReplicaID) (*Replica, error) {
	r, err := s.open(spec, state)
	if err != nil {
		return nil, err
	}
	r.writeFirst()
	r.tellAll(others, kindWake, r.term)
	return r, nil
}

// Recover opens a replica with the state that a Recovery has read. Errors: those of Recovery.Finish, ErrInvalid.
func (s *Shard) Recover(spec Spec, rec *Recovery) (*Replica, error) {
	if err := rec.Finish(); err != nil {
		return nil, err
	}
	if rec.group != spec.Group || rec.id != spec.Replica || rec.reload {
		return nil, fmt.Errorf("%w: the state belongs to replica %v of group %d, or to a reload", ErrInvalid, rec.id, rec.group)
	}
	r, err := s.open(spec, rec.durable)
	if err != nil {
		return nil, err
	}
	rec.err = fmt.Errorf("%w: the recovery was used already", ErrInvalid)
	r.tellAll(r.members.all(), kindWake, r.term)
	return r, nil
}

func (s *Shard) open(spec Spec, state durable) (*Replica, error) {
	switch local := s.options.Identity; {
	case spec.Replica.Server() != local.Server || spec.Machine == nil || spec.Log == nil:
		return nil, fmt.Errorf("%w: replica %v needs a machine, a log and the local server", ErrInvalid, spec.Replica)
	case s.replicas[spec.Group] != nil:
		return nil, fmt.Errorf("%w: group %d has a replica here", ErrInvalid, spec.Group)
	case spec.OnlyInStart != 0 && spec.OnlyInStart != local.Start:
		return nil, fmt.Errorf("%w: it was in the memory of start %d, and this is start %d", ErrLostState, spec.OnlyInStart, local.Start)
	}
	r := &Replica{shard: s, group: spec.Group, id: spec.Replica, machine: spec.Machine, log: spec.Log, slot: len(s.list),
		durable: state, appliable: state.tail.applied}
	r.timer.replica = r
	r.succession.replica = r
	r.readIndex.replica = r
	if err := r.startLibrary(); err != nil {
		return nil, err
	}
	own := r.tail.own
	r.tail.own = usage{}
	r.tail.total = &s.usage
	r.tail.leaderless = true
	r.tail.count(own.kept, own.open)
	s.replay.set(r, own.bytes())
	if spec.Borrows {
		r.tail.buffers = &s.buffers
	}
	s.replicas[r.group] = r
	s.list = append(s.list, r)
	r.do(func(*etcd.RawNode) {}) // takes the entries that are committed already
	return r, nil
}

// Close removes the replica from its shard and changes nothing that is stored. The machine gets no more calls.
func (r *Replica) Close() {
	s := r.shard
	if s.replicas[r.group] != r {
		return
	}
	r.stop(ErrClosed)
	if r.serveState == steppingDown {
		serveTransitions.Enter(&r.serveState, following)
	}
	if r.runState == stopping {
		runTransitions.Enter(&r.runState, stopped)
	}
	last := s.list[len(s.list)-1]
	s.list[r.slot] = last
	last.slot = r.slot
	s.list = slices.Delete(s.list, len(s.list)-1, len(s.list))
	delete(s.replicas, r.group)
}

// stop ends the replica's participation in its group.
func (r *Replica) stop(err error) {
	if !r.running() {
		return
	}
	if r.lead != nil {
		r.tellAll(r.members.all(), kindResign, r.term)
	}
	runTransitions.Enter(&r.runState, stopping)
	r.stepDown()
	r.node = nil
	r.lead = nil
	r.held = nil
	r.installed = nil
	r.err = err
	r.role = Stopped
	r.leader = 0
	r.showTerm()
	r.tail.reset(r.appliedPosition())
	r.shard.replay.set(r, 0)
	r.timer.cancel()
	r.touch()
}

// lose stops a replica that has lost state, and records that for later starts.
func (r *Replica) lose(why string) {
	r.writeLost()
	r.stop(fmt.Errorf("%w: %s", ErrLostState, why))
}

// touch schedules advance.
func (r *Replica) touch() {
	if !r.dirty {
		r.dirty = true
		r.shard.dirty = append(r.shard.dirty, r)
	}
}

// phases are the parts of advance. Each of them may call the machine, which may stop the replica or end its
// leadership.
var phases = [...]func(*Replica){
	(*Replica).deliver, (*Replica).demote, (*Replica).apply, (*Replica).requestReload, (*Replica).rescue, (*Replica).promote,
	(*Replica).release, (*Replica).requestSnapshots, (*Replica).changeMembers, (*Replica).startTransfer, (*Replica).proceed,
	func(r *Replica) { r.readIndex.answerAll() }, (*Replica).askForConfirmation, func(r *Replica) { r.timer.plan() },
	(*Replica).trim, (*Replica).announce,
}

// advance does all work of the replica that needs no further event.
func (r *Replica) advance() {
	for _, phase := range phases {
		if !r.running() {
			break
		}
		phase(r)
	}
	if r.runState == stopping {
		r.demote()
	}
	if r.runState == stopping { // Follow may have closed the replica
		runTransitions.Enter(&r.runState, stopped)
		r.machine.Stopped(r.err)
	}
}

func (r *Replica) announce() {
	if r.changeDue {
		r.changeDue = false
		r.machine.Changed()
	}
}

// trim frees the entries that all members have.
func (r *Replica) trim() {
	if r.lead != nil {
		r.floor = r.commit
		for i := range r.lead.followers {
			if f := &r.lead.followers[i]; !r.awaitsSnapshot(f) {
				r.floor = min(r.floor, f.match)
			}
		}
	}
	r.tail.trim(r.floor)
	r.passes(r.assertTrimmed())
}

func (r *Replica) appliedPosition() position {
	return position{r.tail.applied, r.tail.term(r.tail.applied)}
}

// transmit queues a message for the server of its receiver. Every message of a replica passes here.
func (r *Replica) transmit(b *body) {
	if r.assertMaySend() == nil {
		r.shard.send(r.group, b)
	}
}

// tell sends a message that the library does not know.
func (r *Replica) tell(to ReplicaID, k kind, term Term) {
	r.transmit(&body{kind: k, from: r.id, to: to, term: term, commit: r.commit, extra: uint64(r.floor)})
}

func (r *Replica) tellAll(ids []ReplicaID, k kind, term Term) {
	for _, id := range ids {
		r.tell(id, k, term) // the local server is not a peer
	}
}
