package engine

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/klauspost/compress/s2"

	"peregrine/internal/base/fields"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// checkpoints is the part of a group that replaces its records (G3, G4). A checkpoint of a file-backed group is that of its
// messages, which waits for raft before it writes the state:
//
//	End: capture ─▶ write blocks ─▶ raft has committed the index ─▶ state with Attachment ─▶ Need
//	                                 └─ or the group reloads, and the store is dropped
type checkpoints struct {
	captured  *groupCheckpoint // waits until raft has committed its index; nil: none
	next      *groupCheckpoint // has begun and is not durable; nil: none
	fullSince int64            // since when captured has waited while the log needs it; 0: not waiting
	progress  uint64           // of the disk at fullSince
	snapshots []*Snapshot      // wait for a capture

	written struct{ begun, ended int64 } // the times of the last checkpoint that has become durable

	partialState

	// Only for an in-memory stream.
	wanted bool
	last   *groupCheckpoint
}

// groupCheckpoint is a group at one index.
type groupCheckpoint struct {
	raft      raft.Checkpoint
	begun     int64
	content   *frozenContent
	thaw      func(store.Options) *store.Messages // only for an in-memory stream
	snapshots []*Snapshot                         // if there are any, the checkpoint is not stored
}

const (
	attachmentVersion = 1
	attachmentMax     = 1 << 30

	// fullLogTimeout is the time for which a checkpoint of a group without a leader waits for its commit while the log
	// needs it. The group then gives up its uncommitted changes, so that other groups can continue.
	fullLogTimeout = int64(2e9)
	// deadlockTimeout is the same for a group with a leader. It counts only while the disk does nothing: a busy disk
	// delays commits, and a reload would add to its work.
	deadlockTimeout = int64(15e9)

	// heldLeast is the size of records from which an in-memory stream makes a checkpoint at once.
	heldLeast = 256 << 10
)

// attachment encodes a checkpoint without its messages. Any goroutine may call it.
//
// Shape: attachmentVersion | length of the raft state | raft state | records, compressed with S2.
func (k *groupCheckpoint) attachment() []byte {
	out := append(fields.Append(nil, attachmentVersion, uint64(len(k.raft.Data))), k.raft.Data...)
	//lint:ignore SA1019 the stored format is S2
	return append(out, s2.Encode(nil, k.content.records())...)
}

// readAttachment returns the parts of an attachment. Errors: ErrCorrupt, ErrVersion.
func readAttachment(b []byte) (raftState, records []byte, err error) {
	f := fields.Reader{Rest: b}
	if version := f.Number(); !f.Failed() && version != attachmentVersion {
		return nil, nil, fmt.Errorf("%w: the checkpoint of a group has version %d", ErrVersion, version)
	}
	raftState = f.Bytes()
	if n, err := s2.DecodedLen(f.Rest); f.Failed() || err != nil || n > attachmentMax {
		return nil, nil, errEntry
	}
	if records, err = s2.Decode(nil, f.Rest); err != nil {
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
		_, err = c.replay(store.Origin{}, records)
	}
	if err != nil {
		return nil, fmt.Errorf("engine: checkpoint of group %d: %w", c.group.spec.Group, err)
	}
	if len(raftState) == 0 { // an unreplicated stream that has begun to become a group
		return nil, nil
	}
	return raftState, nil
}

func (g *Group) wantCheckpoint() {
	st := g.stream
	if st.owner == nil {
		g.wanted = true
	} else {
		st.want = true
		g.host.enqueue(st)
	}
	g.touch()
}

// mayWork reports whether the store of a group may get a job or begin a checkpoint. Each event that
// changes the answer puts the stream into the shard's queue again.
func (g *Group) mayWork() bool {
	st := g.stream
	switch {
	case g.raft == nil:
		if st.keepsLog() {
			g.Stop(errors.New("the log is needed, and its shard replicates nothing"))
		}
		return false
	case g.installing():
		return true
	case g.suspended(): // its jobs only write blocks
		if j := st.job(); j != nil {
			g.host.runJob(st, j)
		}
		return false
	case g.captured != nil || g.replayed:
		return false
	}
	g.reviewPartial()
	return !g.host.closing() || g.next != nil || !g.raft.Ahead()
}

// mayCapture reports whether the content is that of one index, and raft is free for a capture.
func (g *Group) mayCapture() bool {
	return g.content.live && g.captured == nil && !g.suspended() && !g.replayed && g.long == nil && !g.stream.paused()
}

// capture takes everything except the messages, and asks raft for the commit of that state. The caller
// has proposed all changes. After an error the group reloads, and the result is nil.
func (g *Group) capture() *groupCheckpoint {
	if _, err := g.raft.BeginCheckpoint(); err != nil {
		g.reload()
		return nil
	}
	g.captured = &groupCheckpoint{begun: g.host.now(), content: g.content.freeze()}
	g.touch()
	g.host.ring() // raft has work
	return g.captured
}

// proposeAll prepares a checkpoint.
func (g *Group) proposeAll() {
	if g.Leads() {
		g.commitConsumers()
	}
	g.propose()
}

func (g *Group) cancelCheckpoint(reason error) {
	snapshots := g.snapshots
	if g.captured != nil {
		snapshots = append(snapshots, g.captured.snapshots...)
	}
	g.captured = nil
	g.next = nil
	g.fullSince = 0
	g.snapshots = nil
	for _, sn := range snapshots {
		sn.fail(reason)
	}
}

func (m *groupMachine) Checkpoint(c raft.Checkpoint) {
	g := (*Group)(m)
	st := g.stream
	k := g.captured
	if k == nil {
		return
	}
	k.raft = c
	g.captured = nil
	g.fullSince = 0
	g.host.enqueue(st)
	if k.thaw != nil {
		g.last = k
		g.journal = journal{}
	}
	for _, sn := range k.snapshots {
		sn.offer(k)
	}
}

// End implements store.Log. The raft state of the checkpoint is taken later, so it replaces at least
// the records before the result.
func (c *groupContent) End() uint64 {
	g := c.group
	st := c.group.stream
	st.begun = st.marked
	g.direct.bytes = 0
	if c.live && !g.installing() {
		g.next = g.capture()
	}
	end, _ := g.host.positions()
	return uint64(end)
}

// Committed implements store.Log.
func (c *groupContent) Committed() uint64 { return c.group.stream.Committed() }

// Attachment is called by the store, after Group.mayWork.
func (c *groupContent) Attachment() func() []byte { return c.group.next.attachment }

// Need implements store.Log.
func (c *groupContent) Need(position uint64) {
	g := c.group
	st := c.group.stream
	st.Need(position)
	g.journal.dropBefore(commitlog.Position(position))
	if !c.live || st.removed {
		return
	}
	g.examining.copies = nil
	g.savedIndex = g.next.raft.Index
	// The next startup takes options from the meta in the catalog.
	g.host.saveMeta(st, g.next.content.meta)
	g.written.begun = cmp.Or(g.next.begun, g.host.now())
	g.written.ended = g.host.now()
	g.next = nil
	if g.installing() {
		g.snapshotInstall.installed()
	}
}

// LastCheckpoint returns the times at which the last checkpoint of a file-backed group has begun and ended, and the number
// of records that the group has logged since then. The times are 0 before the first checkpoint since the opening.
func (g *Group) LastCheckpoint() (begun, ended int64, records int) {
	return g.written.begun, g.written.ended, len(g.journal.positions)
}

// checkpointInMemory begins the checkpoint of an in-memory stream.
func (g *Group) checkpointInMemory() {
	g.proposeAll()
	if !g.content.live {
		return
	}
	g.wanted = false
	g.reviewPartial()
	if k := g.capture(); k != nil {
		k.thaw = g.stream.Messages.Freeze()
	}
}

// heldMax returns the size of the records in memory at which a checkpoint is due.
func (g *Group) heldMax() int {
	const consumerBytes = 64
	_, bytes := g.content.messages.Held()
	return heldLeast + int(bytes/16) + consumerBytes*len(g.content.consumers)
}

// watchCheckpoint ends the wait for a commit that may never come, if the log has no room meanwhile. A replica without a
// leader does not let the log fill up first.
func (g *Group) watchCheckpoint(now int64) {
	led := g.raft.Leader() != 0
	timeout := fullLogTimeout
	if led {
		timeout = deadlockTimeout
	}
	switch progress := g.host.progress(); {
	case !g.host.logWaits(g.stream) && (led || !g.stream.keepsLog()):
		g.fullSince = 0
	case g.fullSince == 0 || now < g.fullSince || (led && progress != g.progress):
		g.fullSince = now
		g.progress = progress
		g.host.wakeAt(now + timeout)
	case now < g.fullSince+timeout:
		g.host.wakeAt(g.fullSince + timeout)
	default:
		g.reload()
	}
}
