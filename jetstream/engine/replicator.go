package engine

import (
	"errors"
	"time"

	"peregrine/jetstream/commitlog"
	"peregrine/raft"
	"peregrine/vfs"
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

// groups is the part of a shard that runs its groups. No raft message is received between a change and
// its proposal, except during a pause of the store:
//
//	propose ─▶ Synced, Receive ─▶ raft step ─▶ Turn, expiry ─▶ propose ─▶ raft step ─▶ flush
type groups struct {
	Replication
	dirty, spare []*Group   // groups with work for the next advance
	unplaced     []unplaced // records that the log has not taken, oldest first
	marked       Mark       // of the newest record of a group
	overdraft    int64      // bytes of records since the log is full
	urgent       Mark       // of the newest record that may go to a full log
	lingers      Mark       // the records up to this one may wait for later ones; 0: none
	captured     int        // bytes of records in this step's turns
	unraised     []func()   // creations that wait for the version of the directory
	growths      []*growth
	vouching     vouching
	handOverAt   int64    // see leaveFullLog; 0: the log has space
	buffers      [][]byte // for entries
	scratch      []byte
}

type unplaced struct {
	group *Group
	mark  Mark
}

// These bound the unused buffers for entries.
const (
	buffersMax       = 256
	smallBufferBytes = 16 << 10
)

// Replicate makes the shard run groups, and starts those that the opening has found. It is called once,
// on the shard's goroutine or before that starts.
func (s *Shard) Replicate(r Replication) {
	s.groups.Replication = r
	for _, st := range s.list {
		if g := st.group; g != nil && g.err == nil {
			g.start()
		}
	}
	s.bell.Ring()
}

// start starts a group that the opening has found.
func (g *Group) start() {
	st, s := g.stream, g.stream.shard
	var err error
	if g.raft, err = s.groups.Raft.Recover(g.raftSpec(), g.recovery); err == nil {
		g.enter(groupRunning)
	} else if errors.Is(err, raft.ErrNoState) {
		err = g.bootstrap()
	}
	g.recovery = nil
	if err != nil {
		g.Stop(err)
	} else if g.refetch != nil {
		g.reload()
	} else if st.want || st.stale() {
		s.enqueue(&st.asset)
	}
}

// touch schedules a call of advance.
func (g *Group) touch() {
	s := g.stream.shard
	if !g.dirty {
		g.dirty = true
		s.groups.dirty = append(s.groups.dirty, g)
	}
}

// advance does the work of a group that has to wait for a safe moment. A group that waits for something
// stays in the list, and the event that ends the wait causes a step.
func (g *Group) advance(now int64) {
	st := g.stream
	if st.removed {
		return
	}
	if g.long != nil {
		g.continueLong()
	}
	g.propose()
	g.watchLingering()
	if g.state == groupStopping {
		g.enter(groupStopped)
		g.follow()
		if !st.removed {
			g.app.Stopped(g.err)
		}
	}
	if g.err != nil {
		return
	}
	if g.backlog.waits {
		g.watchBacklog()
	}
	if g.state == reloadBackoff {
		g.awaitRetry(now)
	}
	if g.Incomplete() {
		g.advanceRefetch()
	}
	if g.state == reloadDue && !st.shard.closing {
		g.startReload()
	}
	if g.stalled && !st.paused() && !g.suspended() {
		g.stalled = false
		g.raft.Resume()
	}
	if g.role == roleAhead && !g.raft.Ahead() && !g.raft.Status().Reloading {
		g.become(roleFollower)
		g.content.applied = appliedEntry{}
		g.app.Applied(Change{})
	}
	if len(g.snapshots) > 0 && g.mayCapture() {
		g.pinSnapshots()
	}
	if g.wanted && g.mayCapture() {
		g.checkpointInMemory()
	}
	if g.captured != nil {
		g.watchCheckpoint(now)
	}
	if g.snapshotInstall != nil {
		g.snapshotInstall.advance()
	}
	if len(g.examining.suspects) > 0 {
		g.examine()
	}
	if len(g.examining.suspects) > 0 || g.Incomplete() || g.stalled || g.captured != nil || g.wanted || len(g.snapshots) > 0 || g.snapshotInstall != nil {
		g.touch()
	}
}

func (s *Shard) advanceGroups(now int64) {
	r := &s.groups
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
func (s *Shard) receive(now int64) {
	r := &s.groups
	if len(r.unraised) > 0 && (s.engine.catalog.clustered() || s.failed != nil || s.closing) {
		waiting := r.unraised
		r.unraised = nil
		for _, create := range waiting {
			create()
		}
	}
	if len(r.growths) > 0 {
		s.advanceGrowths(now)
	}
	s.advanceGroups(now)
	r.Raft.Synced(raft.Mark(s.synced))
	r.Raft.SetFull(s.fullForGroups())
	s.leaveFullLog(now)
	if r.Receive != nil && !s.closing {
		before := s.mark
		r.Receive()
		if before == s.handed { // the disk then works while older entries are applied
			s.flush()
		}
	}
	s.stepRaft(now)
}

// replicate proposes the changes of this step, and sends them.
func (s *Shard) replicate(now int64) {
	s.advanceGroups(now)
	if s.groups.vouching.group != nil {
		s.vouch(now)
	}
	wait := s.stepRaft(now)
	if wait <= 0 {
		s.bell.Ring()
	} else if !s.closing {
		s.Wake(now + int64(wait))
	}
}

// stepRaft returns the time until raft has work of its own.
func (s *Shard) stepRaft(now int64) (wait time.Duration) {
	r := &s.groups
	if r.Step != nil {
		wait = r.Step()
	} else {
		wait = r.Raft.Step(time.Duration(now)) - time.Duration(now)
	}
	if !r.Raft.Lingering() || s.closing {
		r.lingers = 0
	}
	return wait
}

// groupsDue reports whether the end of a step has left work for the groups that no event announces.
func (s *Shard) groupsDue() bool {
	r := &s.groups
	if len(r.unplaced) > 0 && !s.refused && !s.relief && s.failed == nil && !s.lingers() {
		return true
	}
	for _, g := range r.dirty {
		if g.due() {
			return true
		}
	}
	return false
}

// due reports whether advance, or the raft step after it, would do something now.
func (g *Group) due() bool {
	switch st := g.stream; {
	case st.removed:
		return false
	case g.state == groupStopping:
		return true
	case g.long != nil:
		return true
	case g.err != nil || st.paused():
		return false
	case g.reloading():
		return g.state == reloadDue && !st.busy && !st.shard.closing && !g.awaitsShortEntries()
	}
	return g.open != nil || g.backlog.waits && !g.exceedsBacklog() || g.role == roleAhead && !g.raft.Ahead() || g.stalled && !g.suspended() ||
		(g.wanted || len(g.snapshots) > 0) && g.mayCapture() || g.snapshotInstall != nil && g.snapshotInstall.due()
}

// place records the positions of the groups' records in a batch that the log has just taken. handed is
// the mark before that batch.
func (r *groups) place(b *commitlog.Batch, handed Mark) {
	n := 0
	for ; n < len(r.unplaced) && r.unplaced[n].mark <= handed+Mark(b.Len()); n++ {
		u := r.unplaced[n]
		u.group.journal.positions = append(u.group.journal.positions, b.Position(int(u.mark-handed-1)))
	}
	if b.Urgent {
		r.overdraft += vfs.BlockSize // its padding
	}
	rest := copy(r.unplaced, r.unplaced[n:])
	clear(r.unplaced[rest:])
	r.unplaced = r.unplaced[:rest]
}

// A full log stops the leaders of a server, but its followers go on for a while. Otherwise two full
// servers would block each other: the checkpoint that frees one log waits for a commit by the other.
const (
	overdraftMin, overdraftMax = 256 << 10, 16 << 20
	overdraftPart              = 32 // of Options.RoomBytes, for all shards
)

// mayOverdraw reports whether the records of groups may still go to a full log.
func (s *Shard) mayOverdraw() bool {
	e := s.engine
	most := max(e.room.bytes.Load()/overdraftPart, overdraftMin)
	if segment := e.options.Log.SegmentBytesMax; e.options.RoomBytes == nil && segment > 0 {
		most = segment // half of the log's reserve for urgent batches, which checkpoints need
	}
	return s.groups.overdraft < min(most/int64(len(e.shards)), overdraftMax)
}

// countRecord counts the newest record of the shard, which belongs to a group.
func (s *Shard) countRecord(size int) {
	r := &s.groups
	if s.refused || s.relief {
		if !s.mayOverdraw() {
			r.Raft.SetFull(true)
			return
		}
		r.overdraft += int64(size)
	}
	r.urgent = s.mark
}

// fullForGroups reports whether followers must drop entries, which their leaders repeat later.
func (s *Shard) fullForGroups() bool {
	if !s.refused && !s.relief {
		s.groups.overdraft = 0
	}
	return !s.mayOverdraw() || s.disk.holding || s.unhanded() > overdraftMax || s.crowded()
}

// groupsBlocked reports whether the records of groups that the log has not taken are urgent.
func (s *Shard) groupsBlocked() bool {
	r := &s.groups
	if len(r.unplaced) == 0 {
		return false
	}
	for _, g := range r.dirty {
		if g.captured != nil && g.stream.marked > s.handed {
			return true
		}
	}
	return s.handed < r.urgent && s.engine.log.Full()
}

// buffer returns memory for an entry, so that an idle group has none.
func (r *groups) buffer() []byte {
	n := len(r.buffers)
	if n == 0 {
		return make([]byte, 0, 512)
	}
	b := r.buffers[n-1]
	r.buffers[n-1], r.buffers = nil, r.buffers[:n-1]
	return b
}

func (r *groups) recycle(b []byte) {
	const large = 4 // number of buffers that may be large
	if n := len(r.buffers); b != nil && n < buffersMax && cap(b) <= 2*entryBytes && (n < large || cap(b) <= smallBufferBytes) {
		r.buffers = append(r.buffers, b[:0])
	}
}

// age frees memory of a group when trim visits its stream.
func (g *Group) age(now int64) {
	g.content.ids.expire(now + g.stream.shard.offset)
	if !g.Leads() && g.long == nil {
		for _, c := range g.content.consumers {
			c.State.Shrink()
		}
	}
	if len(g.inFlight) == 0 {
		g.inFlight = nil
	}
	if g.stream.owner == nil && g.journal.heldBytes > 0 && g.content.live {
		g.wantCheckpoint()
	}
}

// Group returns the local replica of a group, or nil if none has started or if it is closed.
func (s *Shard) Group(id raft.GroupID) *Group {
	if s.groups.Raft == nil {
		return nil
	}
	if r := s.groups.Raft.Replica(id); r != nil {
		m, _ := r.Machine().(*groupMachine)
		return (*Group)(m)
	}
	return nil
}
