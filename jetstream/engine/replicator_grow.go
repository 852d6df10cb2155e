package engine

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"peregrine/jetstream/store"
	"peregrine/raft"
)

// A growth turns an unreplicated stream into a group of one voter, in place. Messages, folder and owner in the log stay.
//
//	checkpoint with an attachment ─▶ catalog entry with the group ─▶ consumers' files go ─▶ first record of raft
//
// The catalog entry is the commit point. Before it, startup ignores the attachment and finds the consumers in their own
// files. After it, startup finds a group whose checkpoint has no raft state yet, and completes the remaining steps.
type growth struct {
	*asset // the stream, as the log of its messages until the checkpoint is durable
	group  *Group
	done   func(*Group, error)
	until  int64 // Unix nanoseconds; 0 before the first step

	begun, durable *frozenContent // of the running and of the last checkpoint
}

const (
	growthPoll = int64(2e6)
	// growthTimeout bounds the wait for the checkpoint, because the stream takes no messages meanwhile.
	growthTimeout = int64(5e9)
)

var errGrowthSlow = errors.New("engine: the checkpoint of the stream takes too long")

// GrowGroup makes a stream the only voter of a new group. The stream and its consumers stay the same objects, and consumers
// in memory become part of the group, too. The application must change none of them before GroupApp.Lead. o is as for
// CreateStream. done runs in a later step; after an error the stream continues without a group.
//
// The application must pass the messages of the group to this shard until the next startup.
func (s *Shard) GrowGroup(st *StreamAsset, spec GroupSpec, o StreamOptions, done func(*Group, error)) {
	s.groups.grow(st, spec, o, done)
}

func (r *replicator) grow(st *StreamAsset, spec GroupSpec, o StreamOptions, done func(*Group, error)) {
	g := r.newGroupOn(st, spec, o)
	st.growth = &growth{asset: &st.asset, group: g, done: done}
	r.growths = append(r.growths, st.growth)
	s := r.shard
	s.timers.set(st, 0)
	s.engine.raiseVersion()
	s.bell.Ring()
}

// advanceGrowths runs in each step of a shard with growths.
func (r *replicator) advanceGrowths(now int64) {
	for _, w := range slices.Clone(r.growths) {
		st := w.stream
		w.until = cmp.Or(w.until, now+growthTimeout)
		err := w.obstacle(now)
		if st.paused() || (err == nil && !w.ready()) {
			r.shard.Wake(now + growthPoll)
			continue
		}
		st.growth = nil
		r.growths = slices.DeleteFunc(r.growths, func(other *growth) bool { return other == w })
		if err == nil {
			w.finish()
			w.done(w.group, nil)
			continue
		}
		if !st.removed {
			st.Messages.Relog(&st.asset)
			st.wrote(0, true) // starts the expiry again
		}
		w.done(nil, err)
	}
}

// obstacle returns the reason to give up, or nil.
func (w *growth) obstacle(now int64) error {
	s := w.shard
	st := w.stream
	switch {
	case st.removed || s.closing:
		return ErrClosing
	case st.group != nil || len(w.group.spec.Voters) != 1:
		return fmt.Errorf("%w: stream %d cannot found group %d", raft.ErrInvalid, st.id, w.group.spec.Group)
	case now > w.until:
		return errGrowthSlow
	}
	for c := range byID(st.consumers) {
		if err := c.stopped(); err != nil {
			return err
		}
	}
	return cmp.Or(s.failed, st.stopped())
}

// ready reports whether the stream can switch now. It requests a checkpoint if the last one lacks a change.
func (w *growth) ready() bool {
	s := w.shard
	st := w.stream
	if !s.engine.catalog.clustered() || st.Messages.Checkpoints().Pending() || st.busy {
		return false
	}
	for _, c := range st.consumers {
		if c.busy {
			return false
		}
	}
	switch {
	case st.owner == nil:
		return true
	case st.want && w.begun != nil:
		return false
	case w.durable != nil && st.marked <= st.saved && bytes.Equal(w.durable.records(), w.freeze().records()):
		return true
	}
	w.begun = w.freeze()
	st.want = true
	st.Messages.Relog(w)
	s.enqueue(&st.asset)
	return false
}

// content returns the stream as the content of its group. It changes no consumer, except for its key.
func (w *growth) content() *groupContent {
	st := w.stream
	_, last := st.Messages.Bounds()
	c := &groupContent{group: w.group, messages: st.Messages, meta: st.meta, nextKey: 1, ids: keptIDs{from: last + 1}}
	for x := range byID(st.consumers) {
		x.commit()
		x.key = c.nextKey
		c.nextKey++
		c.consumers = append(c.consumers, x)
	}
	return c
}

func (w *growth) freeze() *frozenContent { return w.content().freeze() }

// End implements store.Log.
func (w *growth) End() uint64 {
	w.begun, w.durable = w.freeze(), nil
	return w.asset.End()
}

// Need implements store.Log.
func (w *growth) Need(position uint64) {
	w.asset.Need(position)
	w.durable = w.begun
}

// Attachment is called by the store.
func (w *growth) Attachment() func() []byte { return (&groupCheckpoint{content: w.begun}).attachment }

// Unreadable is called by the store. A stream without a group deals with damage itself.
func (w *growth) Unreadable(error, bool) {}

// Repairs is called by the store. The stream has no other replica yet.
func (w *growth) Repairs() bool { return false }

// finish switches to the group.
func (w *growth) finish() {
	s, st, g, c := w.shard, w.stream, w.group, w.content()
	g.first, g.options.Options.Limits, st.group = st.meta, st.Messages.Limits(), g
	o := &g.options
	s.put(&entry{id: st.id, meta: st.meta, group: &groupEntry{g.spec, o.Memory, o.Options.Limits, o.Options.FirstSeq}})
	for _, x := range c.consumers {
		s.groups.takeIntoGroup(x)
	}
	st.Messages.Relog(c)
	g.install(c)
	if o.Memory {
		g.last = &groupCheckpoint{content: c.freeze(), thaw: st.Messages.Freeze()}
	}
	if err := g.bootstrap(); err != nil {
		g.Stop(err)
	}
}

// takeIntoGroup makes the state of a consumer a part of its group, and deletes its own records and files.
func (r *replicator) takeIntoGroup(c *ConsumerAsset) {
	s := r.shard
	id := c.id
	st := c.stream
	if c.owner != nil {
		st.leaving++
		s.remove(&asset{id: id, shard: s, owner: c.owner, store: nothing{}}, st, func() error { return s.engine.removeConsumer(id, st.id) })
	}
	c.owner = nil
	c.want = false
	c.tail = 0
	c.State.Relog((*consumerLog)(c))
	r.saveConsumer(c)
}

// regroup reopens a stream whose entry gained a group in the log after the catalog's files were written.
func (p *opening) regroup(x *entry) {
	a := p.e.find(x.id)
	if x.group == nil || x.doomed || (a != nil && a.groupOf() != nil) {
		return
	}
	p.mend(x.id)
	if a != nil {
		p.leave(a)
	}
	p.openGroup(x, 0)
}

// doomTakenConsumers completes growths: the consumers of a file-backed group have no entries of their own.
func (p *opening) doomTakenConsumers() {
	c := p.e.catalog
	for _, x := range c.all() {
		if parent := c.find(x.stream); parent != nil && parent.group != nil && !parent.group.memory {
			c.doom(x.id)
		}
	}
}

var _ store.Log = (*growth)(nil)
