package engine

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"peregrine/internal/base/fields"
	"peregrine/internal/base/memory"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// An Intake is a snapshot install: it receives a Snapshot. It belongs to the group's shard.
//
// The install changes the group's store in place and logs nothing. The last checkpoint and the files that it names stay as they are, so a
// crash or a reload returns to the old state. One new checkpoint then switches to the snapshot, and only after that does the leader get an
// answer. A snapshot install that ends earlier leaves its messages to the next one, see group_partial.go.
//
//	reload if ahead ─▶ checkpoint ─▶ ready ─▶ Write … ─▶ raft takes the offer ─▶ checkpoint ─▶ done
//	                   frees the log          └─ error or Abort: reload
type Intake struct {
	group *Group
	from  raft.ServerID
	ready func(after store.Seq)
	done  func(error)
	state installState

	input   []byte // for replay
	waiting []byte // follows input; it has arrived during a replay
	fresh   bool   // there are bytes that replay has not seen
	changed bool   // the store no longer has the old state

	resident int64          // memory of an in-memory stream before the install
	added    memory.Counter // the bytes that it has added to an in-memory stream

	progress
	overlap  *store.Overlap
	identity uint64
	erased   bool
	offer    []byte
	content  *groupContent
	complete bool
	err      error
}

// installBytes is the size of the messages in memory at which a snapshot install waits for the disk.
const installBytes = 8 << 20

var errInstallLog = errors.New("engine: the log needs a checkpoint of the group")

// TakeSnapshot prepares the replica for a snapshot from a server, and aborts an earlier install. ready gets the sequence
// for Group.OpenSnapshot. done runs once, possibly without a call of ready. It gets nil when the snapshot is durable and
// GroupApp.Replaced has been called. After an error, the replica keeps or reloads its old state. Neither runs before
// TakeSnapshot has returned, unless the install is refused at once. Errors: raft.ErrNotNeeded, raft.ErrBusy, those of
// raft.Replica.Restore and of Err, ErrCorrupt for invalid bytes.
func (g *Group) TakeSnapshot(from raft.ServerID, ready func(after store.Seq), done func(error)) *Intake {
	if g.snapshotInstall != nil {
		g.snapshotInstall.Abort()
	}
	in := &Intake{group: g, from: from, ready: ready, done: done}
	in.added.Attach(g.host.pool(memory.MemoryStreams))
	if g.err != nil || g.raft == nil || g.snapshotInstall != nil {
		in.enter(installEnded)
		done(cmp.Or(g.err, raft.ErrBusy))
		return in
	}
	g.snapshotInstall = in
	in.wake()
	return in
}

func (in *Intake) wake() {
	in.group.touch()
	in.group.host.ring()
}

// Write takes the next bytes of the snapshot, which are borrowed.
func (in *Intake) Write(piece []byte) {
	switch {
	case in.state != installReceiving || in.overlap == nil:
		return
	case in.group.long == nil && len(in.waiting) == 0:
		in.input = append(in.input, piece...)
	default:
		in.waiting = append(in.waiting, piece...)
	}
	in.fresh = true
	in.wake()
}

// Room reports whether the install has dealt with all bytes so far, and the disk keeps up. The shard runs
// a step after the answer has changed.
func (in *Intake) Room() bool {
	g := in.group
	return in.state == installReceiving && !in.fresh && g.long == nil && in.unsaved < in.unsavedMax() &&
		g.stream.Messages.Footprint().Recent < installBytes+g.stream.cache
}

// Abort ends the install with an error, unless all bytes were taken already.
func (in *Intake) Abort() {
	if in.state < installStoring {
		in.fail(errSnapshotEnded)
	}
}

// fail ends the install, and returns to the old state.
func (in *Intake) fail(err error) {
	g := in.group
	g.snapshotInstall = nil
	if in.state == installReceiving {
		g.endLong()
	}
	if contradicts(err) && in.base > 0 && !in.resumed {
		err = g.diverge(err)
		g.Stop(err)
	} else if in.changed {
		in.leavePartial(err)
		g.reload()
	}
	in.end(err)
}

func (in *Intake) end(err error) {
	g := in.group
	in.enter(installEnded)
	g.snapshotInstall = nil
	in.added.Set(0)
	in.waiting = nil
	in.input = nil
	in.content = nil
	in.overlap = nil
	g.host.enqueue(g.stream)
	in.wake()
	in.done(err)
}

// suspended reports whether a snapshot changes the content, so that entries and checkpoints wait.
func (g *Group) suspended() bool {
	return g.snapshotInstall != nil && g.snapshotInstall.state >= installReceiving
}

// installing reports whether the next checkpoint is that of a snapshot.
func (g *Group) installing() bool {
	return g.snapshotInstall != nil && g.snapshotInstall.state == installStoring
}

// due reports whether advance has work.
func (in *Intake) due() bool {
	g := in.group
	st := in.group.stream
	switch {
	case g.reloading() || g.long != nil || st.paused():
		return false
	case g.replayed && in.state < installReceiving: // raft must first count the entry as applied
		return false
	case in.state == installFreeing:
		told := !g.hasPartial() || (g.app != (noApp{}) && !st.busy && !in.awaitsAssignment()) // the application names the living replicas
		return told && !st.want && g.next == nil && g.captured == nil && !st.Messages.Checkpoints().Pending()
	case in.state == installReceiving:
		return in.fresh || (in.complete && !st.busy) || in.err != nil || g.host.closing() || st.keepsLog()
	}
	return in.state == installNew
}

// keepsLog reports whether the log has asked for records that the asset still needs.
func (a *asset) keepsLog() bool {
	if a.owner == nil || a.before == 0 {
		return false
	}
	oldest := a.owner.Oldest()
	return oldest != 0 && oldest < a.before
}

func (in *Intake) advance() {
	g := in.group
	st := in.group.stream
	in.saveProgress()
	switch {
	case !in.due():
	case g.Leads() || g.host.closing():
		in.fail(raft.ErrNotNeeded)
	case in.state < installReceiving && g.raft.Ahead():
		g.reload()
	case in.state == installNew:
		in.enter(installFreeing)
		in.assignmentBy = g.host.now() + assignmentWait
		g.partialInvalid = g.partialInvalid || (st.owner != nil && g.host.diskFull())
		g.reviewPartial()
		if st.owner != nil && (st.marked > st.saved || st.owner.Oldest() != 0 || g.content.applied.index > g.savedIndex) {
			g.wantCheckpoint()
		}
	case in.state == installFreeing:
		in.enter(installReceiving)
		_, in.base = st.Messages.Bounds()
		if g.InMemory() {
			in.resident = st.Messages.Resident()
		}
		if g.hasPartial() {
			in.resume()
		} else {
			in.begin()
		}
	case in.err != nil:
		in.fail(in.err)
	case in.complete:
		in.install()
	case st.keepsLog():
		in.fail(errInstallLog)
	default:
		in.input = append(in.input, in.waiting...)
		in.waiting = in.waiting[:0]
		in.fresh = false
		g.beginLong(in.replay, g.host.ring)
	}
	if in.state == installFreeing && in.awaitsAssignment() {
		g.host.wakeAt(in.assignmentBy)
	}
}

// begin asks for the bytes of the snapshot.
func (in *Intake) begin() {
	st := in.group.stream
	overlap, after := st.Messages.Overlap()
	in.overlap = overlap
	in.savedAt = in.group.host.now()
	in.wake()
	in.ready(after)
}

// replay applies the complete records in input.
func (in *Intake) replay(pace func(int)) {
	rest := in.input
	for len(rest) > 0 && in.err == nil {
		f := fields.Reader{Rest: rest}
		_, kind, data := readRecord(&f)
		if f.Failed() {
			if len(rest) > runMax || (len(rest) > 2*binary.MaxVarintLen64 && rest[0] != 0) {
				in.err = errEntry
			}
			break
		}
		rest, in.err = f.Rest, in.take(kind, data, pace)
	}
	if len(rest) < len(in.input) {
		in.input = slices.Delete(in.input, 0, len(in.input)-len(rest))
	}
	in.countMessages()
}

func (in *Intake) take(kind uint8, data []byte, pace func(int)) error {
	g := in.group
	st := in.group.stream
	switch {
	case kind > recordEnd:
		return fmt.Errorf("%w: a record of kind %d in a snapshot", ErrVersion, kind)
	case in.complete || (in.offer == nil) != (kind == recordOffer) || (in.content != nil) != (kind == recordEnd):
		return errEntry
	case kind == recordOffer:
		f := fields.Reader{Rest: data}
		identity := f.Number()
		index := raft.Index(f.Number())
		erasures := f.Number()
		if len(f.Rest) == 0 {
			return errEntry
		}
		if index <= g.raft.Tip() {
			// Raft answers with its own position. The leader may have missed that, and would send snapshots forever.
			_, _ = g.raft.Restore(in.from, f.Rest)
			g.host.ring()
			return raft.ErrNotNeeded
		}
		in.identity = identity
		in.erased = erasures != g.content.erasures
		in.offer = bytes.Clone(f.Rest)
	case kind == recordContent:
		in.content = &groupContent{group: g, messages: st.Messages, nextKey: 1}
		if last, err := in.content.replay(store.Origin{}, data); err != nil || (last != recordFigures && last != recordIDChunk) {
			return cmp.Or(err, errEntry)
		}
	case kind == recordEnd:
		in.complete = true
	default:
		in.changed = true
		if err := in.overlap.CatchUp(store.Origin{Identity: in.identity, Pace: pace}, kind, data, in.erased); err != nil {
			return fmt.Errorf("engine: snapshot of group %d: %w", g.spec.Group, err)
		}
		st.wrote(len(data), kind != store.LogMessage)
		if st.owner != nil && kind == store.LogMessage {
			in.unsaved += len(data)
		}
	}
	return nil
}

// install passes a complete snapshot to raft, and begins its checkpoint.
func (in *Intake) install() {
	g := in.group
	st := in.group.stream
	state, err := g.raft.Restore(in.from, in.offer)
	if err != nil {
		in.fail(err)
		return
	}
	g.content.adopt(in.content)
	g.dropPartial()
	g.content.reach = Reach{Term: g.raft.Status().Term, Index: state.Index}
	in.enter(installStoring)
	in.content = nil
	g.stalled = false
	g.replayed = false
	g.next = &groupCheckpoint{raft: state, content: g.content.freeze()}
	if st.owner != nil {
		g.wantCheckpoint()
		return
	}
	g.next.thaw = st.Messages.Freeze()
	g.last = g.next
	g.next = nil
	g.journal = journal{}
	in.installed()
}

// installed ends a snapshot install whose checkpoint is durable.
func (in *Intake) installed() {
	g := in.group
	st := in.group.stream
	g.raft.Restored()
	st.space.known = false
	if in.erased {
		g.noteErasure()
	}
	g.snapshotInstall = nil
	in.added.Set(0)
	g.app.Replaced()
	in.end(nil)
}

// adopt replaces everything except the messages by the parts of a content that is not live.
func (c *groupContent) adopt(from *groupContent) {
	for _, gone := range c.consumers {
		c.group.host.unregister(gone)
	}
	*c = *from
	c.group.install(c)
}
