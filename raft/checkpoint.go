package raft

import (
	"fmt"
	"slices"

	etcd "go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// A Checkpoint is the raft part of a machine's stored state.
type Checkpoint struct {
	// Index is the last entry that the machine's state holds.
	Index Index
	// Mark is the newest record that Data replaces. That is the newest record of the replica so far.
	Mark Mark
	// Data has term, vote, members and the entries after Index. It is owned by the machine, and has no checksum.
	Data []byte

	term    Term // of the entry at Index
	members Members
}

// BeginCheckpoint starts a checkpoint of the machine's current state, which the machine must capture now. All its changes
// must have been proposed. Machine.Checkpoint follows when that state is committed, or else Machine.Reload. The machine
// must store its checkpoints in the order in which it gets them.
//
// Errors: ErrBusy during another checkpoint, a reload or a restore, and within Apply and Checkpoint; the reason of a stop.
func (r *Replica) BeginCheckpoint() (Index, error) {
	switch {
	case !r.running():
		return 0, r.err
	case r.capturing || r.rebuilding() || r.applying:
		return 0, ErrBusy
	}
	r.capturing, r.checkpoint = true, r.Tip()
	r.touch()
	return r.checkpoint, nil
}

func (r *Replica) finishCheckpoint() {
	if r.running() && r.capturing && r.checkpoint == r.tail.applied && r.passes(r.assertCaptured()) {
		r.capturing, r.applying = false, true
		r.machine.Checkpoint(r.makeCheckpoint())
		r.applying = false
	}
}

func (r *Replica) makeCheckpoint() Checkpoint {
	at := r.appliedPosition()
	r.shard.replay.set(r, max(r.replayBytes, r.tail.own.open)) // a crash may come before the checkpoint is stored
	return Checkpoint{Index: at.index, Mark: r.mark, Data: r.appendState(nil), term: at.term, members: r.members}
}

func (r *Replica) requestSnapshots() {
	for i := 0; r.lead != nil && i < len(r.lead.followers); i++ {
		if f := &r.lead.followers[i]; f.wantsSnapshot {
			f.wantsSnapshot = false
			if !r.isLost(f.id) {
				f.getsSnapshot = true
				r.machine.SendSnapshot(f.id)
			}
		}
	}
}

// Offer describes the state of a checkpoint as a snapshot for a member. The machine sends the result together with
// that state, for Restore. Errors: ErrNotLeader; ErrInvalid if the checkpoint does not have that member.
func (r *Replica) Offer(c Checkpoint, to ReplicaID) ([]byte, error) {
	switch {
	case r.lead == nil:
		return nil, ErrNotLeader
	case to == r.id || !slices.Contains(c.members.all(), to):
		return nil, fmt.Errorf("%w: %v is no other member at index %d", ErrInvalid, to, c.Index)
	}
	b := body{kind: kindOffer, from: r.id, to: to, term: r.term, index: c.Index, logTerm: c.term, members: c.members}
	return appendMessage(appendFrameHead(nil, frameMessages, r.shard.options.Identity.Run), r.group, &b), nil
}

// SnapshotSent ends Machine.SendSnapshot. ok means that the member has got the whole snapshot. If the member still
// lags, another SendSnapshot follows.
func (r *Replica) SnapshotSent(to ReplicaID, ok bool) {
	f := r.lead.follower(to)
	if f == nil {
		return
	}
	f.wantsSnapshot, f.getsSnapshot = false, false
	status := etcd.SnapshotFailure
	if ok {
		status = etcd.SnapshotFinish
	}
	r.do(func(n *etcd.RawNode) { n.ReportSnapshot(uint64(to), status) })
}

// Restore takes a snapshot whose state the machine has received completely, while keeping its old state. from is the server
// that the link has authenticated.
//
// On success, the machine stores the new state and c.Data in one atomic step, switches to that state, and then calls
// Restored. Meanwhile the replica takes no part in its group. A checkpoint that has begun is cancelled.
//
// After an error the machine keeps its old state. Errors: ErrNotNeeded; ErrAhead, after which the replica reloads;
// ErrBusy, as for BeginCheckpoint; ErrMalformed; ErrVersion; the reason of a stop.
func (r *Replica) Restore(from ServerID, offer []byte) (c Checkpoint, err error) {
	b, err := r.readOffer(from, offer)
	switch {
	case err != nil:
		return c, err
	case !r.running():
		return c, r.err
	case b.term < r.term:
		return c, ErrNotNeeded
	case r.Ahead():
		r.Reload()
		return c, ErrAhead
	case r.rebuilding() || r.serveState != following || r.applying:
		return c, ErrBusy
	case !r.step(b.toLibrary()):
		return c, r.err
	case r.applyState != installing:
		return c, ErrNotNeeded
	}
	return r.makeCheckpoint(), nil
}

func (r *Replica) readOffer(from ServerID, offer []byte) (*body, error) {
	var m Message
	count := 0
	if err := Unpack(from, offer, func(found Message) {
		m = found
		count++
	}); err != nil {
		return nil, err
	}
	b := &body{}
	if err := b.decode(m, r.id.Server()); err != nil {
		return nil, err
	}
	switch {
	case count != 1 || b.kind != kindOffer:
		return nil, fmt.Errorf("%w: not an offer", ErrMalformed)
	case m.Group != r.group || b.to != r.id || !r.shard.admits(m) || r.isLost(b.from):
		return nil, ErrNotNeeded
	}
	return b, nil
}

// beginInstall replaces the log with a snapshot that the library has accepted.
func (r *Replica) beginInstall(m *pb.Message) {
	meta := m.Snapshot.GetMetadata()
	r.tail.reset(position{Index(meta.GetIndex()), Term(meta.GetTerm())})
	r.members = membersOf(meta.GetConfState())
	r.appliable = r.tail.applied
	r.installed = m.Responses
	applyTransitions.Enter(&r.applyState, installing)
	r.capturing, r.changeDue = false, true
	r.serial++ // later records do not continue any older checkpoint
}

// Restored reports that the checkpoint from Restore is durable, and that the machine has its state. Only now does the
// leader get an answer.
func (r *Replica) Restored() {
	if r.applyState == installing && r.running() {
		r.hold(r.installed)
		r.installed = nil
		applyTransitions.Enter(&r.applyState, applyReady)
		r.touch()
	}
}
