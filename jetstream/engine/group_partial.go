package engine

import (
	"cmp"
	"errors"

	"peregrine/jetstream/store"
	"peregrine/raft"
)

// A snapshot install that fails, or whose server stops, leaves a partial state: the messages that it has received. They are
// committed, so the next install resumes after them, even with another leader. The replica itself never uses them.
//
// The partial state is dropped when the replica applies an entry or leads, when the disk is full, when a snapshot
// contradicts it, and when the living replicas change, because a rescue may give committed messages up.

// partialState is a group's bookkeeping for the partial state.
type partialState struct {
	partialInvalid bool       // the partial state must not be used
	savedIndex     raft.Index // of the last checkpoint that this process has written

	// Only for an in-memory stream.
	thawPartial         func(store.Options) *store.Messages
	partialLiveReplicas uint64
}

// progress is the part of a snapshot install that leaves the partial state.
type progress struct {
	base    store.Seq // the last sequence of the old state
	resumed bool      // the store is that of a partial state
	unsaved int       // bytes of records
	savedAt int64

	assignmentBy int64 // the end of the wait of awaitsAssignment
}

const (
	// A partial state is saved after partialBytes or partialTime. Its size grows with the stream, and so do both thresholds.
	partialBytes = 16 << 20
	partialTime  = int64(1e9)
)

// assignmentWait is the time that a restarted server gets to receive its assignments before it copies a whole stream again.
const assignmentWait = int64(2e9)

// awaitsAssignment reports whether the application does not know the living replicas yet. A partial state cannot be validated without them.
func (in *Intake) awaitsAssignment() bool {
	left := in.assignmentBy - in.group.host.now()
	return in.group.app.Unassigned() && left > 0 && left <= assignmentWait // the clock may be set back
}

func (g *Group) hasPartial() bool {
	return g.thawPartial != nil || g.content.messages.Checkpoints().HasPartial()
}

func (g *Group) dropPartial() {
	g.thawPartial = nil
	if g.content.messages.Checkpoints().HasPartial() {
		g.content.messages.Checkpoints().DropPartial()
		g.wantCheckpoint()
	}
}

// reviewPartial drops a partial state that is of no use. The store must be that of the old state.
func (g *Group) reviewPartial() {
	if g.content.live && (g.partialInvalid || g.Leads()) {
		g.partialInvalid = false
		g.dropPartial()
	}
}

// unsavedMax returns the bytes after which a snapshot install saves its progress. It waits for the disk at twice as many.
func (in *Intake) unsavedMax() int {
	st := in.group.stream
	_, held := st.Messages.Held()
	_, segment := in.group.host.sizeLimits()
	return int(min(cmp.Or(segment, partialBytes), partialBytes)) + int(held/256)
}

// saveProgress requests a partial state, if one is due.
func (in *Intake) saveProgress() {
	g := in.group
	st := in.group.stream
	if in.unsaved == 0 || in.state != installReceiving || in.complete || in.err != nil || g.long != nil || st.paused() ||
		st.Messages.Checkpoints().SavingPartial() {
		return
	}
	_, held := st.Messages.Held()
	if now := g.host.now(); in.unsaved >= in.unsavedMax() || now-in.savedAt >= partialTime+int64(held/16) {
		in.unsaved = 0
		in.savedAt = now
		st.Messages.Checkpoints().SavePartial(in.base, g.raft.Roster())
		g.host.enqueue(st)
		in.wake()
	}
}

// leavePartial decides on the partial state of a snapshot install that fails after it has changed the store.
func (in *Intake) leavePartial(err error) {
	g := in.group
	st := in.group.stream
	if errors.Is(failure(err), raft.ErrLostState) || st.Messages.Full() || (st.owner != nil && g.host.diskFull()) {
		g.partialInvalid = true
	} else if st.owner == nil && !g.partialInvalid {
		g.thawPartial, g.partialLiveReplicas = st.Messages.Freeze(), g.raft.Roster()
	}
}

// resume lets a worker open the partial state, which then replaces the store.
func (in *Intake) resume() {
	g := in.group
	st := in.group.stream
	var opened *store.Messages
	var err error
	var finish func()
	finish = func() {
		if st.paused() {
			g.host.postpone(st, finish)
			return
		}
		st.busy = false
		g.host.enqueue(st)
		in.opened(opened, err)
	}
	open := g.partialOpener()
	st.busy = true
	g.host.submit(func() { opened, err = open() }, finish)
}

var errPartialOutdated = errors.New("the stream or its replicas have changed since")

func (g *Group) partialOpener() func() (*store.Messages, error) {
	if !g.InMemory() {
		return g.stream.Messages.Checkpoints().OpenPartial(g.raft.Roster())
	}
	thaw, fits, o := g.thawPartial, g.partialLiveReplicas == g.raft.Roster(), g.options.Options
	_, base := g.stream.Messages.Bounds()
	o.Log = g.content
	return func() (*store.Messages, error) {
		messages := thaw(o)
		if _, last := messages.Bounds(); !fits || last <= base {
			return nil, errPartialOutdated
		}
		return messages, nil
	}
}

// opened handles the result of resume.
func (in *Intake) opened(messages *store.Messages, err error) {
	g := in.group
	st := in.group.stream
	switch {
	case in.state != installReceiving:
		if messages != nil {
			messages.Close()
		}
	case err != nil:
		g.host.logf("engine: replica %v of group %d cannot go on with its last snapshot: %v", g.spec.Replica, g.spec.Group, err)
		g.dropPartial()
		in.enter(installNew)
		in.wake()
	default:
		st.Messages.Close()
		g.content.messages = messages
		st.Messages = messages
		g.thawPartial = nil
		g.content.limitBlocks()
		in.changed, in.resumed = true, true
		in.begin()
	}
}
