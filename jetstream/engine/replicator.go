package engine

import (
	"slices"
	"time"

	"peregrine/jetstream/commitlog"
	"peregrine/raft"
)

// Replication connects a shard with the raft shard of its groups.
type Replication struct {
	Raft *raft.Shard
	// Receive passes the messages and the states of peers that have arrived to Raft. Each step calls
	// it, also while the log is full. New messages need only Shard.Ring.
	Receive func()
	// Step steps Raft with a monotonic clock, and returns the time until the next call is due. The default
	// uses the time of the shard's step.
	Step func() (wait time.Duration)
}

// replicator is the part of a shard that runs its groups. No raft message is received between a change and
// its proposal, except during a pause of the store:
//
//	propose ─▶ Synced, Receive ─▶ raft step ─▶ Turn, expiry ─▶ propose ─▶ raft step ─▶ flush
type replicator struct {
	Replication
	shard *Shard

	dirty, spare    []*Group   // groups with work for the next advance
	unplaced        []unplaced // records that the log has not taken, oldest first
	ahead           []placed   // records that have overtaken others and are not on disk, oldest first
	marked          Mark       // of the newest record of a group
	overdraft       int64      // bytes of records since the log is full
	urgent          Mark       // of the newest record that may go to a full log
	lingersTo       Mark       // the records up to this one may wait for later ones; 0: none
	holdsUntil      int64      // see groupHost.holdEntries; 0: no group holds entries
	awaitingVersion []func()   // creations that wait for the version of the directory
	growths         []*growth
	endMarker       endMarker
	handOverAt      int64 // see leaveFullLog; 0: the log has space
	memory          entryMemory
}

type unplaced struct {
	group *Group
	mark  Mark
}

type placed struct {
	unplaced
	at commitlog.Position
}

// Replicate makes the shard run groups, and starts those that the opening has found. It is called once,
// on the shard's goroutine or before that starts.
func (s *Shard) Replicate(with Replication) { s.groups.start(with) }

func (r *replicator) start(with Replication) {
	r.Replication = with
	s := r.shard
	for _, st := range s.list {
		if g := st.group; g != nil && g.err == nil {
			g.start()
		}
	}
	s.bell.Ring()
}

func (r *replicator) advance(now int64) {
	r.holdsUntil = 0
	list := r.dirty
	r.dirty, r.spare = r.spare, nil
	for _, g := range list {
		g.dirty = false
		g.advance(now)
	}
	clear(list)
	r.spare = list[:0]
}

// receive passes the events since the last step to raft.
func (r *replicator) receive(now int64) {
	s := r.shard
	if len(r.awaitingVersion) > 0 && (s.engine.catalog.clustered() || s.failed != nil || s.closing) {
		waiting := r.awaitingVersion
		r.awaitingVersion = nil
		for _, create := range waiting {
			create()
		}
	}
	if len(r.growths) > 0 {
		r.advanceGrowths(now)
	}
	r.advance(now)
	r.Raft.Synced(raft.Mark(s.writer.synced))
	r.confirmAhead()
	r.Raft.SetFull(r.full())
	r.leaveFullLog(now)
	if r.Receive != nil && !s.closing {
		before := s.writer.mark
		r.Receive()
		if before == s.writer.handed || s.writer.early.waits { // the disk then works while older entries are applied
			s.flush()
		}
	}
	r.stepRaft(now)
}

// replicate proposes the changes of this step, and sends them.
func (r *replicator) replicate(now int64) {
	r.advance(now)
	if r.endMarker.group != nil {
		r.writeEndMarker(now)
	}
	wait := r.stepRaft(now)
	s := r.shard
	if wait <= 0 {
		s.bell.Ring()
	} else if !s.closing {
		s.Wake(now + int64(wait))
	}
}

// capturedBytes returns the size of the records of this step's turns.
func (r *replicator) capturedBytes() int { return r.memory.captured }

// stepRaft returns the time until raft has work of its own.
func (r *replicator) stepRaft(now int64) (wait time.Duration) {
	r.Raft.Hold(r.holdsUntil != 0)
	if r.Step != nil {
		wait = r.Step()
	} else {
		wait = r.Raft.Step(time.Duration(now)) - time.Duration(now)
	}
	stats := r.Raft.Stats()
	spare := 0
	if b := r.shard.engine.options.Budget; b.Hard() {
		spare = r.memory.trim(b.Scarce())
	}
	r.shard.memory.entries.Set(int64(stats.WindowBytes + stats.OpenBytes + spare))
	if !r.Raft.Lingering() || r.shard.closing {
		r.lingersTo = 0
	}
	return wait
}

// due reports whether the end of a step has left work for the groups that no event announces.
func (r *replicator) due() bool {
	s := r.shard
	if len(r.unplaced) > 0 && !s.writer.full() && s.failed == nil && !r.lingers() && !s.writer.early.waits {
		return true
	}
	return slices.ContainsFunc(r.dirty, (*Group).due)
}

// place records the positions of the groups' records that the log has just taken. ahead means that they have overtaken others.
func (r *replicator) place(ahead bool) {
	r.unplaced = slices.DeleteFunc(r.unplaced, func(u unplaced) bool {
		b, i := r.shard.writer.find(u.mark)
		at := b.Position(i)
		if at == 0 {
			return false
		}
		u.group.journal.positions = append(u.group.journal.positions, at)
		if ahead {
			r.ahead = append(r.ahead, placed{u, at})
		}
		return true
	})
}

// confirmAhead tells replicas of their records that are on disk before earlier records of the shard.
func (r *replicator) confirmAhead() {
	n := 0
	for ; n < len(r.ahead) && r.ahead[n].at < r.shard.engine.log.Synced(); n++ {
		if replica := r.ahead[n].group.raft; replica != nil {
			replica.Synced(raft.Mark(r.ahead[n].mark))
		}
	}
	r.ahead = slices.Delete(r.ahead, 0, n)
}

// A full log stops the leaders of a server, but its followers go on for a while. Otherwise two full
// servers would block each other: the checkpoint that frees one log waits for a commit by the other.
const (
	overdraftMin, overdraftMax = 256 << 10, 16 << 20
	overdraftPart              = 32 // of Options.RoomBytes, for all shards
)

// mayOverdraw reports whether the records of groups may still go to a full log.
func (r *replicator) mayOverdraw() bool {
	e := r.shard.engine
	most := max(e.room.bytes.Load()/overdraftPart, overdraftMin)
	if segment := e.options.Log.SegmentBytesMax; e.options.RoomBytes == nil && segment > 0 {
		most = segment // half of the log's reserve for urgent batches, which checkpoints need
	}
	return r.overdraft < min(most/int64(len(e.shards)), overdraftMax)
}

// countRecord counts the newest record of the shard, which belongs to a group.
func (r *replicator) countRecord(size int) {
	s := r.shard
	if s.writer.full() {
		if !r.mayOverdraw() {
			r.Raft.SetFull(true)
			return
		}
		r.overdraft += int64(size)
	}
	r.urgent = s.writer.mark
}

// full reports whether followers must drop entries, which their leaders repeat later.
func (r *replicator) full() bool {
	s := r.shard
	if !s.writer.full() {
		r.overdraft = 0
	}
	return !r.mayOverdraw() || s.reclaimer.holding || s.writer.unhanded() > int(s.Limit(overdraftMax)) || s.memory.overBudget()
}

// blocked reports whether the records of groups that the log has not taken are urgent.
func (r *replicator) blocked() bool {
	if len(r.unplaced) == 0 {
		return false
	}
	s := r.shard
	for _, g := range r.dirty {
		if g.captured != nil && g.stream.marked > s.writer.handed {
			return true
		}
	}
	return s.writer.handed < r.urgent && s.engine.log.Full()
}

// Group returns the local replica of a group, or nil if none has started or if it is closed.
func (s *Shard) Group(id raft.GroupID) *Group { return s.groups.find(id) }

func (r *replicator) find(id raft.GroupID) *Group {
	if r.Raft == nil {
		return nil
	}
	if replica := r.Raft.Replica(id); replica != nil {
		m, _ := replica.Machine().(*groupMachine)
		return (*Group)(m)
	}
	return nil
}

// turn calls the application.
func (r *replicator) turn(now int64) (more bool) {
	r.memory.captured = 0
	s := r.shard
	more = s.app.Turn(now)
	for n := 1; more && n < burstTurns && len(r.dirty) > 0 && r.memory.captured > 0 && r.memory.captured < burstBytes && !s.Full(); n++ {
		more = s.app.Turn(now)
	}
	return more
}

// lingers reports whether all records that the log has not taken may wait.
func (r *replicator) lingers() bool {
	return r.lingersTo == r.shard.writer.mark && r.shard.writer.mark > r.shard.writer.handed
}

// leaveFullLog hands leaderships to servers with space if the disk has none even for the log. The application gets no
// turn then, so it cannot do that itself.
func (r *replicator) leaveFullLog(now int64) {
	s := r.shard
	if !s.writer.refused || !s.DiskFull() {
		r.handOverAt = 0
		return
	}
	if r.handOverAt == 0 || r.handOverAt > now+handOverEvery {
		r.handOverAt = now + handOverEvery/4
	}
	if now < r.handOverAt {
		return
	}
	r.handOverAt = now + handOverEvery
	for _, st := range s.list {
		if g := st.group; g != nil && g.Leads() {
			r.handToRoom(g)
		}
	}
}

func (r *replicator) handToRoom(g *Group) {
	status := g.raft.Status()
	for _, f := range status.Followers {
		if f.Match >= status.Commit && !r.Raft.DiskFull(f.Replica.Server()) && g.raft.Transfer(f.Replica) == nil {
			return
		}
	}
}
