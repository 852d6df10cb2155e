package engine

import (
	"bytes"
	"fmt"

	"github.com/klauspost/compress/s2"

	"peregrine/internal/raft"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
)

// checkpoints is the part of a group that replaces its records (G3, G4). A checkpoint of a group in
// files is that of its messages, which waits for raft before it writes the state:
//
//	End: capture ─▶ write blocks ─▶ raft has committed the index ─▶ state with Attachment ─▶ Need
//	                                 └─ or the group reloads, and the store is dropped
type checkpoints struct {
	next      *groupCheckpoint         // has begun and is not durable; nil: none
	capturing bool                     // raft has not committed the index of next
	fullSince int64                    // time since which next waits while the log is full; 0: not
	waiters   []func(*groupCheckpoint) // wait for a checkpoint that has not begun

	// Only for a stream in memory.
	wanted bool
	last   *groupCheckpoint
}

// groupCheckpoint is a group at one index.
type groupCheckpoint struct {
	raft    raft.Checkpoint
	content *frozenContent
	thaw    func(store.Options) *store.Messages // only for a stream in memory
	waiters []func(*groupCheckpoint)
}

const (
	attachmentVersion = 1
	attachmentMax     = 1 << 30

	// fullPatience is the time for which a checkpoint waits for its commit while the log is full. The
	// group then gives up its uncommitted changes, so that other groups can go on.
	fullPatience = int64(2e9)

	// heldLeast is the size of records from which a stream in memory makes a checkpoint at once.
	heldLeast = 256 << 10
)

// attachment encodes a checkpoint without its messages. Any goroutine may call it.
//
// Shape: attachmentVersion | length of the raft state | raft state | records, compressed with S2.
func (k *groupCheckpoint) attachment() []byte {
	out := append(appendNumbers(nil, attachmentVersion, uint64(len(k.raft.Data))), k.raft.Data...)
	return append(out, s2.Encode(nil, k.content.records())...)
}

// readAttachment returns the parts of an attachment. Errors: ErrCorrupt, ErrVersion.
func readAttachment(b []byte) (raftState, records []byte, err error) {
	f := fields{rest: b}
	if version := f.number(); !f.bad && version != attachmentVersion {
		return nil, nil, fmt.Errorf("%w: the checkpoint of a group has version %d", ErrVersion, version)
	}
	raftState = f.bytes()
	if n, err := s2.DecodedLen(f.rest); f.bad || err != nil || n > attachmentMax {
		return nil, nil, errEntry
	}
	if records, err = s2.Decode(nil, f.rest); err != nil {
		return nil, nil, errEntry
	}
	return raftState, records, nil
}

// restore completes a content that has only the messages of a checkpoint, and returns the raft state.
// The attachment is nil before the first checkpoint.
func (c *groupContent) restore(attachment []byte) (raftState []byte, err error) {
	if attachment == nil {
		return nil, nil
	}
	raftState, records, err := readAttachment(attachment)
	if err == nil {
		_, err = c.replay(0, records)
	}
	if err != nil {
		return nil, fmt.Errorf("engine: checkpoint of group %d: %w", c.group.spec.Group, err)
	}
	return raftState, nil
}

// afterCheckpoint requests a checkpoint that begins from now on. f gets it when it is durable, or nil
// if the group reloads or stops first.
func (g *Group) afterCheckpoint(f func(*groupCheckpoint)) {
	if !g.content.live {
		f(nil)
		return
	}
	g.waiters = append(g.waiters, f)
	g.wantCheckpoint()
}

func (g *Group) wantCheckpoint() {
	st := g.stream
	if st.owner == nil {
		g.wanted = true
	} else {
		st.want = true
		st.shard.enqueue(&st.asset)
	}
	g.touch()
}

// mayWork reports whether the store of a group may get a job or begin a checkpoint. Each event that
// changes the answer puts the stream into the shard's queue again.
func (g *Group) mayWork() bool {
	st := g.stream
	switch {
	case g.raft == nil:
		if oldest := st.owner.Oldest(); oldest != 0 && oldest < st.before {
			g.Stop(fmt.Errorf("the log is needed, and shard %d replicates nothing", st.shard.index))
		}
		return false
	case g.capturing || g.suspended && g.next == nil:
		return false
	}
	return !st.shard.closing || g.next != nil || !g.raft.Ahead()
}

// beginCheckpoint captures everything except the messages. The caller has proposed all changes.
func (g *Group) beginCheckpoint() {
	g.capturing = true // after an error, until the reload
	if _, err := g.raft.BeginCheckpoint(); err != nil {
		g.reload()
		return
	}
	if g.next != nil { // the disk had no room for it
		g.waiters = append(g.next.waiters, g.waiters...)
	}
	g.next, g.waiters = &groupCheckpoint{content: g.content.freeze(), waiters: g.waiters}, nil
	g.touch()
	g.stream.shard.bell.ring() // raft has work
}

// proposeAll prepares a checkpoint.
func (g *Group) proposeAll() {
	if g.leads {
		g.commitConsumers()
	}
	g.propose()
}

func (g *Group) cancelCheckpoint() {
	waiters := g.waiters
	if g.next != nil {
		waiters = append(g.next.waiters, waiters...)
	}
	g.next, g.capturing, g.fullSince, g.waiters = nil, false, 0, nil
	for _, f := range waiters {
		f(nil)
	}
}

func (m *groupMachine) Checkpoint(c raft.Checkpoint) {
	g := (*Group)(m)
	st := g.stream
	if g.next == nil {
		return
	}
	g.next.raft, g.capturing, g.fullSince = c, false, 0
	if st.owner != nil {
		st.shard.enqueue(&st.asset)
		return
	}
	g.last, g.journal = g.next, journal{}
	g.endCheckpoint()
}

func (g *Group) endCheckpoint() {
	k := g.next
	g.next = nil
	for _, f := range k.waiters {
		f(k)
	}
	if k.waiters = nil; len(g.waiters) > 0 {
		g.wantCheckpoint()
	}
}

// End implements store.Log. The raft state of the checkpoint is taken later, so it replaces at least
// the records before the result.
func (c *groupContent) End() uint64 {
	g, st := c.group, c.group.stream
	st.begun = st.marked
	if c.live {
		g.beginCheckpoint()
	}
	return uint64(st.shard.end)
}

// Committed implements store.Log.
func (c *groupContent) Committed() uint64 { return c.group.stream.Committed() }

// Attachment is called by the store, after Group.mayWork.
func (c *groupContent) Attachment() func() []byte { return c.group.next.attachment }

// Need implements store.Log.
func (c *groupContent) Need(position uint64) {
	g, st := c.group, c.group.stream
	st.Need(position)
	g.journal.dropBefore(commitlog.Position(position))
	if !c.live || st.removed {
		return
	}
	// The next opening takes options from the meta in the catalog.
	s, meta := st.shard, g.next.content.meta
	if x := *s.engine.catalog.find(st.id); !bytes.Equal(x.meta, meta) {
		x.meta = meta
		s.put(&x)
		s.bell.ring()
	}
	g.endCheckpoint()
}

// checkpointInMemory begins the checkpoint of a stream in memory, if one is due. The records in memory
// stay a small part of the stream, and at least as large as the cost of a checkpoint.
func (g *Group) checkpointInMemory() {
	st := g.stream
	if !g.wanted || g.capturing || g.suspended || st.paused() {
		return
	}
	if g.proposeAll(); !g.content.live {
		return
	}
	g.wanted = false
	if g.beginCheckpoint(); g.next != nil {
		g.next.thaw = st.Messages.Freeze()
	}
}

// heldMax returns the size of the records in memory at which a checkpoint is due.
func (g *Group) heldMax() int {
	const consumerBytes = 64
	_, bytes := g.content.messages.Held()
	return heldLeast + int(bytes/16) + consumerBytes*len(g.content.consumers)
}

// watchCheckpoint ends the wait for a commit that may never come, if the log has no room meanwhile.
func (g *Group) watchCheckpoint(now int64) {
	s := g.stream.shard
	switch {
	case g.stream.owner == nil || !s.refused && !s.relief:
		g.fullSince = 0
	case g.fullSince == 0 || now < g.fullSince:
		g.fullSince = now
		s.Wake(now + fullPatience)
	case now < g.fullSince+fullPatience:
		s.Wake(g.fullSince + fullPatience)
	default:
		g.reload()
	}
}
