package engine

import (
	"errors"
	"time"

	"peregrine/jetstream/store"
	"peregrine/raft"
)

// groupEntry is the part of a catalog entry that describes a group. It is immutable.
//
// A group in files has one entry; its consumers are in its checkpoint. Each consumer of a group in memory
// has an entry, too. After a restart such a group has lost its state, but still knows the metas of its
// consumers, so that they can be created again if all replicas have restarted.
type groupEntry struct {
	GroupSpec
	memory bool
	// A replay of the first entries needs exactly the limits and the first sequence of the creation.
	limits   store.Limits
	firstSeq store.Seq
}

// votersMax bounds GroupSpec.Voters.
const votersMax = 1 << 10

// append encodes the entry as uvarints: group, replica, join, memory, first sequence, the fields of the
// limits, the number of voters, voters.
func (x *groupEntry) append(dst []byte) []byte {
	l := &x.limits
	dst = appendNumbers(dst, uint64(x.Group), uint64(x.Replica), bit(x.Join), bit(x.memory), uint64(x.firstSeq),
		uint64(l.MaxMsgs), uint64(l.MaxBytes), uint64(l.MaxMsgsPerSubject), uint64(l.MaxAge), uint64(l.Discard),
		bit(l.DiscardNewPerSubject), bit(l.IgnoreTTL), uint64(len(x.Voters)))
	for _, id := range x.Voters {
		dst = appendNumbers(dst, uint64(id))
	}
	return dst
}

func bit(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

// groupEntry is the inverse of groupEntry.append.
func (f *fields) groupEntry() *groupEntry {
	x := &groupEntry{GroupSpec: GroupSpec{Group: raft.GroupID(f.number()), Replica: raft.ReplicaID(f.number()), Join: f.number() != 0}}
	x.memory, x.firstSeq = f.number() != 0, store.Seq(f.number())
	x.limits = store.Limits{MaxMsgs: int64(f.number()), MaxBytes: int64(f.number()), MaxMsgsPerSubject: int64(f.number()),
		MaxAge: time.Duration(f.number()), Discard: store.Discard(f.number()), DiscardNewPerSubject: f.number() != 0, IgnoreTTL: f.number() != 0}
	n := f.number()
	if n > votersMax {
		*f = fields{bad: true}
		return nil
	}
	for range n {
		x.Voters = append(x.Voters, raft.ReplicaID(f.number()))
	}
	return x
}

// saveConsumer stores the meta of a consumer in the catalog, if its group is in memory.
func (s *Shard) saveConsumer(c *ConsumerAsset) {
	if c.stream.group.options.Memory && c.id != 0 {
		s.put(&entry{id: c.id, stream: c.stream.id, meta: c.meta})
	}
}

// unsave removes an entry that has no files, or whose files are to stay.
func (s *Shard) unsave(id ID) {
	s.note(catalogGone, appendID(nil, id))
	s.engine.catalog.gone(id)
}

// raiseVersion makes the first shard write the catalog's files with the version that allows groups.
func (e *Engine) raiseVersion() {
	if e.catalog.raise() {
		e.shards[0].Do(func(first *Shard) { first.saveAt = 0 })
	}
}

// DeleteGroup is DeleteStream for the replica of a group. With keep, its files and its log
// records move to quarantine instead of being removed.
func (s *Shard) DeleteGroup(g *Group, keep bool) {
	st := g.stream
	if g.Leads() {
		g.become(roleFollower)
	}
	if g.err == nil {
		g.close(groupStopped, raft.ErrClosed)
	}
	for _, c := range g.content.consumers {
		s.unlist(c)
	}
	s.leave(st)
	switch {
	case st.owner == nil:
		s.unsave(st.id)
		s.remove(&st.asset, nil, nil)
	case !keep:
		s.remove(&st.asset, nil, func() error { return s.engine.removeStream(st.id) })
	default:
		s.keepGroup(g)
	}
}

// SetAside is DeleteStream for a stream without a group whose files are to move to quarantine. It returns false while
// the files lack changes that are in the log. The caller must then try again later, and must not change the stream.
func (s *Shard) SetAside(st *StreamAsset) bool {
	if st.owner == nil {
		s.DeleteStream(st)
		return true
	}
	s.timers.set(st, 0) // nothing expires meanwhile
	complete := !st.paused() && s.completeFiles(&st.asset)
	for c := range byID(st.consumers) {
		complete = !st.paused() && s.completeFiles(&c.asset) && complete
	}
	s.bell.Ring()
	if !complete {
		return false
	}
	entries := s.entriesOf(st)
	stay := func() error { return nil } // the files of consumers move together with the folder
	for c := range byID(st.consumers) {
		if c.owner == nil {
			s.deleteConsumer(c, stay)
			continue
		}
		delete(st.consumers, c.id)
		delete(s.consumers, c.id)
		st.leaving++
		s.disown(&c.asset, st, stay)
	}
	s.leave(st)
	s.disown(&st.asset, nil, func() error { return errors.Join(s.engine.writeEntries(st.id, entries), s.engine.setAside(st.id)) })
	return true
}

// completeFiles reports whether the files of an asset have all that they can get. Otherwise it requests a checkpoint.
func (s *Shard) completeFiles(a *asset) bool {
	if a.owner == nil || s.failed != nil || a.store.stopped() != nil {
		return true
	}
	a.store.commit()
	if a.marked <= a.saved && a.owner.Oldest() == 0 {
		return true
	}
	a.want = a.want || !a.busy && !a.store.unfinished()
	s.enqueue(a)
	return false
}

// disown is remove for an asset whose files are kept. After a crash, the opening finds files without an entry, and moves them.
func (s *Shard) disown(a *asset, of *StreamAsset, files func() error) {
	a.removed = true
	s.unsave(a.id)
	s.drop(a.owner)
	s.removals = append(s.removals, removal{a: a, mark: s.mark, files: files, of: of})
}

// setAside moves a stream's folder to quarantine, if there is one.
func (e *Engine) setAside(id ID) error {
	if e.missing(streamDir(id)) {
		return nil
	}
	to, err := e.quarantine(streamsDir, consumerName(id))
	if err == nil {
		e.options.Logf("engine: the files of replica %016x are kept in %s", uint64(id), to)
	}
	return err
}
