package engine

import (
	"fmt"
	"time"

	"peregrine/internal/base/fields"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// groupEntry is the part of a catalog entry that describes a group. It is immutable.
//
// A file-backed group has one entry; its consumers are in its checkpoint. Each consumer of an in-memory group has an entry,
// too. After a restart such a group has lost its state, but still knows the metas of its consumers, so that they can be
// created again if all replicas have restarted.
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
	dst = fields.Append(dst, uint64(x.Group), uint64(x.Replica), fields.Bit(x.Join), fields.Bit(x.memory), uint64(x.firstSeq),
		uint64(l.MaxMsgs), uint64(l.MaxBytes), uint64(l.MaxMsgsPerSubject), uint64(l.MaxAge), uint64(l.Discard),
		fields.Bit(l.DiscardNewPerSubject), fields.Bit(l.IgnoreTTL), uint64(len(x.Voters)))
	for _, id := range x.Voters {
		dst = fields.Append(dst, uint64(id))
	}
	return dst
}

// readGroupEntry is the inverse of groupEntry.append.
func readGroupEntry(f *fields.Reader) *groupEntry {
	x := &groupEntry{Group: raft.GroupID(f.Number()), Replica: raft.ReplicaID(f.Number()), Join: f.Number() != 0}
	x.memory = f.Number() != 0
	x.firstSeq = store.Seq(f.Number())
	x.limits = store.Limits{MaxMsgs: int64(f.Number()), MaxBytes: int64(f.Number()), MaxMsgsPerSubject: int64(f.Number()),
		MaxAge: time.Duration(f.Number()), Discard: store.Discard(f.Number()), DiscardNewPerSubject: f.Number() != 0, IgnoreTTL: f.Number() != 0}
	for range f.UpTo(votersMax) {
		x.Voters = append(x.Voters, raft.ReplicaID(f.Number()))
	}
	return x
}

// CreateGroup creates the local replica of a group, with an empty stream. All initial voters need the same meta, limits and
// first sequence. done runs on the shard's goroutine, perhaps before CreateGroup returns. The first group raises the
// version of the directory, which takes an fsync.
//
// Replicate must have been called. The next startup puts the group on the shard with the index of its id modulo the number
// of shards. Errors: raft.ErrInvalid, raft.ErrLostState, ErrClosing, and that of Shard.Err.
func (s *Shard) CreateGroup(spec GroupSpec, meta []byte, o StreamOptions, done func(*Group, error)) {
	s.groups.create(spec, meta, o, done)
}

func (r *replicator) create(spec GroupSpec, meta []byte, o StreamOptions, done func(*Group, error)) {
	s := r.shard
	switch e := s.engine; {
	case s.failed != nil:
		done(nil, s.failed)
	case s.closing:
		done(nil, ErrClosing)
	case r.Raft == nil || len(spec.Voters) > votersMax:
		done(nil, fmt.Errorf("%w: group %d with %d voters on shard %d", raft.ErrInvalid, spec.Group, len(spec.Voters), s.index))
	case !e.catalog.clustered():
		r.awaitingVersion = append(r.awaitingVersion, func() { r.create(spec, meta, o, done) })
		e.raiseVersion()
	default:
		done(r.found(spec, meta, o))
	}
}

func (r *replicator) found(spec GroupSpec, meta []byte, o StreamOptions) (*Group, error) {
	if r.Raft.Replica(spec.Group) != nil {
		return nil, fmt.Errorf("%w: group %d has a replica here", raft.ErrInvalid, spec.Group)
	}
	s := r.shard
	g := r.newGroup(s.newID(), spec, meta, o)
	st := g.stream
	c, err := g.newContent()
	if err != nil {
		return nil, err
	}
	g.install(c)
	s.join(st)
	if !o.Memory {
		st.own()
		s.folders.add(st, &unfiled{entry: s.writer.mark + 1, created: s.writer.mark + 1, position: s.engine.log.Synced()})
	}
	s.put(&entry{id: st.id, meta: meta, group: &groupEntry{spec, o.Memory, o.Options.Limits, o.Options.FirstSeq}})
	if err := g.bootstrap(); err != nil {
		s.DeleteStream(st)
		return nil, err
	}
	return g, nil
}

// newGroup returns a group without content.
func (r *replicator) newGroup(id ID, spec GroupSpec, meta []byte, o StreamOptions) *Group {
	st := r.shard.newStream(id, meta, o)
	st.direct.fixed = true // a group has no direct writes but those of its entries
	g := r.newGroupOn(st, spec, o)
	g.first = meta
	st.group = g
	return g
}

func (e *Engine) shardOfGroup(id raft.GroupID) *Shard {
	return e.shards[uint64(id)%uint64(len(e.shards))]
}

// register gives the consumer of a group its local number.
func (r *replicator) register(c *ConsumerAsset) {
	s := r.shard
	if c.id == 0 {
		c.id = s.newID()
		r.saveConsumer(c)
	}
	c.stream.consumers[c.id] = c
	s.consumers[c.id] = c
}

func (r *replicator) unregister(c *ConsumerAsset) {
	delete(c.stream.consumers, c.id)
	s := r.shard
	delete(s.consumers, c.id)
	c.removed = true
	if c.stream.group.options.Memory {
		s.removeEntry(c.id)
	}
	c.close()
}

// saveConsumer stores the meta of a consumer in the catalog, if its group is in memory.
func (r *replicator) saveConsumer(c *ConsumerAsset) {
	if c.stream.group.options.Memory && c.id != 0 {
		r.shard.put(&entry{id: c.id, stream: c.stream.id, meta: c.meta})
	}
}

// removeEntry removes an entry that has no files, or whose files are to stay.
func (s *Shard) removeEntry(id ID) {
	s.note(catalogGone, appendID(nil, id))
	s.engine.catalog.gone(id)
}

// raiseVersion makes the first shard write the catalog's files with the version that allows groups.
func (e *Engine) raiseVersion() {
	if e.catalog.raise() {
		e.catalogNeeded.Store(true)
		e.shards[0].Do(func(first *Shard) { first.saver.saveAt = 0 })
	}
}

// DeleteGroup is DeleteStream for the replica of a group. With keep, its files and its log
// records move to quarantine instead of being removed.
func (s *Shard) DeleteGroup(g *Group, keep bool) { s.groups.remove(g, keep) }

func (r *replicator) remove(g *Group, keep bool) {
	st := g.stream
	if g.Leads() {
		g.become(roleFollower)
	}
	if g.err == nil {
		g.close(groupStopped, raft.ErrClosed)
	}
	for _, c := range g.content.consumers {
		r.unregister(c)
	}
	s := r.shard
	s.leave(st)
	switch {
	case st.owner == nil:
		s.removeEntry(st.id)
		s.remove(&st.asset, nil, nil)
	case !keep:
		s.remove(&st.asset, nil, func() error { return s.engine.removeStream(st.id) })
	default:
		r.keepGroup(g)
	}
}

// keepGroup moves a file-backed group to quarantine. The group has stopped, and has left its shard.
func (r *replicator) keepGroup(g *Group) {
	s := r.shard
	st := g.stream
	e := s.engine
	st.removed = true
	entries := s.entriesOf(st)
	s.removals = append(s.removals, removal{a: &st.asset, mark: s.writer.mark, prepare: func() error {
		if err := e.writeRecords(st.id, g.journal.positions); err != nil {
			return err
		}
		return e.writeEntries(st.id, entries)
	}})
}
