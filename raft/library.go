package raft

import (
	"fmt"
	"math"
	"slices"

	etcd "go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// held are messages that wait until the log has synced the records up to a mark.
type held struct {
	mark     Mark
	messages []*pb.Message
}

// startLibrary creates the library's node from the state of the replica.
func (r *Replica) startLibrary() (err error) {
	defer catch(&err)
	o := &r.shard.options
	r.node, err = etcd.NewRawNode(&etcd.Config{
		ID:                        uint64(r.id),
		Storage:                   (*storage)(r),
		Applied:                   uint64(r.tail.applied),
		Logger:                    discardLogger{},
		HeartbeatTick:             1,
		ElectionTick:              electionTicks,
		MaxSizePerMsg:             uint64(min(appendBytes, o.GroupBytes)),
		MaxInflightMsgs:           appendsInFlight,
		MaxInflightBytes:          uint64(o.GroupBytes),
		MaxCommittedSizePerReady:  math.MaxUint64, // apply has its own budget
		AsyncStorageWrites:        true,
		PreVote:                   true,
		CheckQuorum:               true,
		DisableProposalForwarding: true,
		StepDownOnRemoval:         true,
		ReadOnlyOption:            etcd.ReadOnlySafe,
	})
	return err
}

// beat makes a leader send heartbeats. Unlike a tick, it never ends the leadership.
func beat(n *etcd.RawNode) { stepLocal(n, pb.MsgBeat) }

// forceStepDown ends a leadership. The first check forgets all answers, so the second one fails.
func forceStepDown(n *etcd.RawNode) {
	stepLocal(n, pb.MsgCheckQuorum)
	stepLocal(n, pb.MsgCheckQuorum)
}

func stepLocal(n *etcd.RawNode, t pb.MessageType) {
	_ = n.Step(&pb.Message{Type: t.Enum(), From: new(etcd.LocalApplyThread)})
}

// catch turns a panic of the library into an error.
func catch(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("%w: %v", ErrFailed, p)
	}
}

// do calls the library and handles all its results, so the fields of the replica always agree with the library. It
// never calls the machine. It returns false if the replica has stopped.
func (r *Replica) do(call func(*etcd.RawNode)) bool {
	if !r.running() {
		return false
	}
	ready, err := r.guarded(call)
	if err == nil {
		err = r.assertReady(&ready)
	}
	if err != nil {
		r.stop(err)
		return false
	}
	r.touch()
	r.observe(&ready)
	if r.lead != nil {
		r.node.WithProgress(func(id uint64, _ etcd.ProgressType, p tracker.Progress) {
			if f := r.lead.follower(ReplicaID(id)); f != nil {
				f.match = Index(p.Match)
				f.state = p.State
			}
		})
		r.shard.markBusy(r)
	}
	r.dispatch(ready.Messages)
	return true
}

func (r *Replica) guarded(call func(*etcd.RawNode)) (ready etcd.Ready, err error) {
	defer catch(&err)
	call(r.node)
	return r.node.Ready(), nil
}

// step passes messages to the library. Its only errors are about answers from replicas that are not members.
func (r *Replica) step(messages ...*pb.Message) bool {
	return r.do(func(n *etcd.RawNode) {
		for _, m := range messages {
			_ = n.Step(m)
		}
	})
}

// observe takes over the library's term, vote, commit index and role.
func (r *Replica) observe(ready *etcd.Ready) {
	oldTerm := r.term
	if h := ready.HardState; h != nil {
		r.commit = Index(h.GetCommit())
		if term, vote := Term(h.GetTerm()), ReplicaID(h.GetVote()); term != r.term || vote != r.vote {
			r.term = term
			r.vote = vote
			r.timer.takeOver = false
			r.succession.declines = false
			r.writeVote()
			r.timer.postpone()
		}
	}
	if s := ready.SoftState; s != nil {
		r.role = roles[s.RaftState]
		r.setLeader(ReplicaID(s.Lead), oldTerm)
	}
	if ready.HardState != nil || ready.SoftState != nil {
		r.showTerm()
	}
	if r.lead != nil {
		for _, read := range ready.ReadStates {
			r.lead.confirm(read.RequestCtx)
		}
	}
}

// dispatch stores, holds or sends the messages of the library.
func (r *Replica) dispatch(messages []*pb.Message) {
	var votes []*pb.Message
	for _, m := range messages {
		switch m.GetType() {
		case pb.MsgStorageAppend:
			r.store(m)
		case pb.MsgStorageApply:
			r.appliable = Index(m.Entries[len(m.Entries)-1].GetIndex())
		case pb.MsgSnap:
			r.lead.follower(ReplicaID(m.GetTo())).wantsSnapshot = true
		case pb.MsgVote:
			// The library would send this at once. The candidate could then win with the votes of others, send
			// entries, crash before its term is on disk, and win the same term again with other entries.
			votes = append(votes, m)
		default:
			r.send(m)
		}
	}
	r.hold(votes)
}

// store writes entries to the tail and the log. The answers wait for the sync.
func (r *Replica) store(m *pb.Message) {
	if m.Snapshot != nil {
		r.beginInstall(m)
		return
	}
	for _, e := range m.Entries {
		r.tail.put(e)
		r.writeEntry(e)
	}
	if r.shard.unanswered {
		m.Responses = slices.DeleteFunc(m.Responses, func(m *pb.Message) bool { return m.GetType() == pb.MsgAppResp && !m.GetReject() })
	}
	r.addCommitToVotes(m.Responses)
	r.hold(m.Responses)
}

// hold keeps messages back until all records of the replica so far are synced.
func (r *Replica) hold(messages []*pb.Message) {
	if len(messages) > 0 {
		r.held = append(r.held, held{r.mark, messages})
	}
}

// Synced is Shard.Synced for the records of this replica alone.
func (r *Replica) Synced(m Mark) {
	r.synced = max(r.synced, m)
	r.touch()
}

// deliver passes on the held messages whose records are synced.
func (r *Replica) deliver() {
	for len(r.held) > 0 && r.held[0].mark <= max(r.shard.synced, r.synced) {
		messages := r.held[0].messages
		r.held[0] = held{}
		if r.held = r.held[1:]; len(r.held) == 0 {
			r.held = nil
		}
		own := messages[:0]
		for _, m := range messages {
			if ReplicaID(m.GetTo()) == r.id {
				own = append(own, m)
			} else {
				r.send(m)
			}
		}
		if len(own) > 0 {
			r.step(own...)
		}
	}
	if len(r.held) > 0 && !r.waits {
		r.waits = true
		r.shard.waiting = append(r.shard.waiting, r)
	}
}

// send adds the fields that the library does not know, and queues a message for its server.
func (r *Replica) send(m *pb.Message) {
	b := fromLibrary(m)
	if (b.kind == kindPreVote || b.kind == kindVote) && r.stranded() {
		r.askAll(b)
		return
	}
	if r.isLost(b.to) {
		return
	}
	switch b.kind {
	case 0:
		return
	case kindAppendAnswer:
		b.commit = r.commit
	case kindBeatAnswer:
		b.commit, b.flag = r.commit, r.shard.refuses(r) || r.shard.overflows(r)
		if r.shard.backlogged(r) {
			b.index = 1
		}
	case kindBeat:
		if f := r.lead.follower(b.to); r.skipsInRound(f) || (f != nil && r.lead.ticking && !f.beatDue) {
			return
		}
		b.logTerm, b.index, b.flag = r.tail.term(b.commit), r.commit, r.lead.withdrawsIn(&b)
		if f := r.lead.follower(b.to); f != nil && f.state == tracker.StateReplicate {
			b.index = r.lead.olderCommit // the beat can overtake newer entries
		}
	case kindAppend:
		// The answer to a commit index would be a third of all frames when one client writes at a time. The next
		// tick asks for it if no entry follows, and the append after the answer to that tick repairs losses.
		f := r.lead.follower(b.to)
		b.flag = len(b.entries) == 0 && !r.shard.repairing && f != nil && f.state == tracker.StateReplicate
		if b.flag && r.omitsCommit(f, b.commit) {
			return
		}
		if f != nil && f.full && f.state == tracker.StateProbe && b.hasData() { // each tick would needlessly resend the entries
			return
		}
		if f != nil {
			f.told = min(b.commit, b.index+Index(len(b.entries)))
		}
		b.extra = uint64(r.floor)
		for len(b.entries) > appendEntriesMax {
			first := b
			first.entries = b.entries[:appendEntriesMax]
			b.entries = b.entries[appendEntriesMax:]
			r.transmit(&first)
			b.index += appendEntriesMax
			b.logTerm = Term(first.entries[appendEntriesMax-1].GetTerm())
		}
	}
	r.transmit(&b)
}

// storage is the library's view of a replica. It reads only memory.
type storage Replica

func (s *storage) InitialState() (*pb.HardState, *pb.ConfState, error) {
	return &pb.HardState{Term: new(uint64(s.term)), Vote: new(uint64(s.vote)), Commit: new(uint64(s.commit))}, s.members.toLibrary(), nil
}

func (s *storage) FirstIndex() (uint64, error) { return uint64(s.tail.base.index) + 1, nil }
func (s *storage) LastIndex() (uint64, error)  { return uint64(s.tail.last()), nil }

func (s *storage) Term(i uint64) (uint64, error) {
	switch {
	case Index(i) < s.tail.base.index:
		return 0, etcd.ErrCompacted
	case Index(i) > s.tail.last():
		return 0, etcd.ErrUnavailable
	}
	return uint64(s.tail.term(Index(i))), nil
}

func (s *storage) Entries(lo, hi, maxSize uint64) ([]*pb.Entry, error) {
	switch {
	case Index(lo) <= s.tail.base.index:
		return nil, etcd.ErrCompacted
	case Index(hi-1) > s.tail.last():
		return nil, etcd.ErrUnavailable
	}
	entries := s.tail.between(Index(lo-1), Index(hi-1))
	size := uint64(0)
	for i, e := range entries {
		if size += uint64(entryBytes(e)); size > maxSize && i > 0 {
			entries = entries[:i]
			break
		}
	}
	return slices.Clone(entries), nil // the tail clears its slots
}

// Snapshot only lets the library ask for a snapshot. The machine sends the real one, which may be newer.
func (s *storage) Snapshot() (*pb.Snapshot, error) {
	if (*Replica)(s).reloading() {
		return nil, etcd.ErrSnapshotTemporarilyUnavailable
	}
	return snapshotOf((*Replica)(s).appliedPosition(), s.members), nil
}

func snapshotOf(at position, members Members) *pb.Snapshot {
	return &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(uint64(at.index)), Term: new(uint64(at.term)),
		ConfState: members.toLibrary()}}
}

// discardLogger drops the library's log lines, which thousands of groups would make useless. Status.Cause replaces them.
type discardLogger struct{}

func (discardLogger) Debug(...any)                   {}
func (discardLogger) Debugf(string, ...any)          {}
func (discardLogger) Info(...any)                    {}
func (discardLogger) Infof(string, ...any)           {}
func (discardLogger) Warning(...any)                 {}
func (discardLogger) Warningf(string, ...any)        {}
func (discardLogger) Error(...any)                   {}
func (discardLogger) Errorf(string, ...any)          {}
func (discardLogger) Fatal(v ...any)                 { panic(fmt.Sprint(v...)) }
func (discardLogger) Fatalf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }
func (discardLogger) Panic(v ...any)                 { panic(fmt.Sprint(v...)) }
func (discardLogger) Panicf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }
