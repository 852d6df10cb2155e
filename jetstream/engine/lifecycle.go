package engine

import (
	"cmp"
	"encoding/binary"
	"path"

	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
)

// CreateStream creates a stream. meta must not change afterwards; Options.Stream
// receives it when the stream is opened again. done runs on the shard's goroutine,
// also after an error, and perhaps before CreateStream returns. The stream
// survives a crash once the shard's mark at the time of done is durable.
func (s *Shard) CreateStream(meta []byte, o StreamOptions, done func(*StreamAsset, error)) {
	if s.failed != nil || s.closing {
		err := s.failed
		if err == nil {
			err = ErrClosing
		}
		done(nil, err)
		return
	}
	if err := s.engine.CheckCatalog(); err != nil && !o.Memory {
		done(nil, err)
		return
	}
	st := s.newStream(s.newID(), meta, o)
	o.Options.Log = &st.asset
	if o.Memory {
		st.Messages = store.NewMemory(o.Options)
		s.join(st)
		done(st, nil)
		return
	}
	var err error
	if st.Messages, err = s.newMessages(st.id, &o); err != nil {
		done(nil, err)
		return
	}
	st.own()
	s.join(st)
	u := &unfiled{entry: s.writer.mark + 1, position: s.engine.log.Synced()}
	s.folders.add(st, u)
	s.put(&entry{id: st.id, meta: meta})
	// A replay without the folder takes the limits and the first sequence from the log. Neither
	// change can fail in an empty stream.
	_ = st.Messages.SetLimits(o.Options.Limits)
	if first := o.Options.FirstSeq; first > 1 {
		_, _ = st.Messages.Compact(first)
	}
	u.created, s.noted = s.writer.mark, s.writer.mark // the catalog waits for the folder, and so for these records
	done(st, nil)
}

func (s *Shard) newID() ID { return s.engine.catalog.newID(s.index, len(s.engine.shards)) }

func (s *Shard) newStream(id ID, meta []byte, o StreamOptions) *StreamAsset {
	e := s.engine
	st := &StreamAsset{consumers: map[ID]*ConsumerAsset{}, cache: o.CacheBytes, direct: directChoice{fixed: o.DirectBytes != 0, least: floodChunks * cmp.Or(o.Options.ChunkBytes, 128<<10)},
		home: store.Files{FS: e.fs, Dir: path.Join(streamDir(id), consumersDir), Random: e.options.Random, Logf: e.options.Logf}}
	st.compress = o.Compress
	if st.cache <= 0 {
		st.cache = 4 << 20
	}
	st.asset = asset{id: id, meta: meta, shard: s, store: st, stream: st}
	return st
}

// own registers the asset as an owner of records in the log.
func (a *asset) own() { a.owner = a.shard.writer.out.Owner(commitlog.OwnerID(a.id)) }

// join adds a stream to the shard.
func (s *Shard) join(st *StreamAsset) {
	st.Messages.Compactor().LimitBlocks(s.engine.blockMax())
	s.streams[st.id] = st
	st.rank = len(s.list)
	s.list = append(s.list, st)
}

// put adds or changes an entry of the catalog.
func (s *Shard) put(e *entry) {
	s.note(catalogPut, appendEntry(nil, e))
	s.engine.catalog.put(e)
}

// note logs a change of the catalog. The caller then makes the change.
func (s *Shard) note(kind commitlog.Kind, body []byte) {
	s.writer.add(s.engine.catalogOwner, kind, body, nil)
	s.engine.catalog.logged(s.index, s.writer.mark)
	s.noted = s.writer.mark
}

// CreateConsumer creates a consumer of a stream. The consumer survives a restart
// once the mark is durable. The consumer of a memory stream is in memory too.
func (s *Shard) CreateConsumer(st *StreamAsset, meta []byte) (*ConsumerAsset, error) {
	if st.owner == nil || st.group != nil {
		return s.CreateMemoryConsumer(st, meta)
	}
	if s.failed != nil {
		return nil, s.failed
	}
	c := s.newConsumer(st, meta)
	c.State = store.NewConsumer(&c.asset, s.engine.consumerFiles(c.id, st, meta), consumerName(c.id))
	c.own()
	s.put(&entry{id: c.id, stream: st.id, meta: meta})
	return c, nil
}

// CreateMemoryConsumer creates a consumer that writes nothing to disk and ends with
// the process, whatever the storage of its stream is. A group stores all its consumers alike.
func (s *Shard) CreateMemoryConsumer(st *StreamAsset, meta []byte) (*ConsumerAsset, error) {
	if st.group != nil {
		return st.group.createConsumer(meta, false)
	}
	if s.failed != nil {
		return nil, s.failed
	}
	c := s.newConsumer(st, meta)
	c.State = store.NewMemoryConsumer(&c.asset)
	return c, nil
}

// newConsumer adds a consumer, still without a state, to the shard.
func (s *Shard) newConsumer(st *StreamAsset, meta []byte) *ConsumerAsset {
	c := &ConsumerAsset{stream: st}
	c.asset = asset{id: s.newID(), meta: meta, shard: s, store: c}
	st.consumers[c.id] = c
	s.consumers[c.id] = c
	return c
}

// UpdateStream changes a stream's meta.
func (s *Shard) UpdateStream(st *StreamAsset, meta []byte) {
	st.meta = meta
	if st.group != nil {
		st.group.updateStream()
	} else if st.owner != nil {
		s.put(&entry{id: st.id, meta: meta})
	}
}

// UpdateConsumer changes a consumer's meta.
func (s *Shard) UpdateConsumer(c *ConsumerAsset, meta []byte) {
	c.meta = meta
	if g := c.stream.group; g != nil {
		g.updateConsumer(c)
	} else if c.owner != nil {
		s.put(&entry{id: c.id, stream: c.stream.id, meta: meta})
	}
}

// DeleteStream deletes a stream with its consumers. It disappears at once from
// this process. The deletion survives a crash once the mark is durable; then
// the files are removed. Of a group, it deletes the local replica, whose application
// gets no more calls.
func (s *Shard) DeleteStream(st *StreamAsset) {
	if st.group != nil {
		s.DeleteGroup(st.group, false)
		return
	}
	s.leave(st)
	s.remove(&st.asset, nil, func() error { return s.engine.removeStream(st.id) })
	// The consumers follow, because a crash may keep only the first records. See completeDeletions.
	for c := range byID(st.consumers) {
		s.deleteConsumer(c, func() error { return nil }) // the files are deleted together with the folder
	}
}

// leave undoes join.
func (s *Shard) leave(st *StreamAsset) {
	s.memory.count(st, store.Footprint{}, 0)
	st.setState(State{})
	delete(s.streams, st.id)
	last := len(s.list) - 1
	s.list[st.rank] = s.list[last]
	s.list[st.rank].rank = st.rank
	s.list[last] = nil
	s.list = s.list[:last]
	s.timers.set(st, 0)
}

// Forget deletes a stream that could not be opened, with its consumers, for good once the
// mark is durable. Its files go at the next start.
func (s *Shard) Forget(id ID) {
	for _, x := range s.engine.catalog.all() {
		if x.id == id || x.stream == id {
			s.note(catalogDoom, appendID(nil, x.id))
			s.engine.catalog.doom(x.id)
		}
	}
}

// DeleteConsumer deletes a consumer.
func (s *Shard) DeleteConsumer(c *ConsumerAsset) {
	if g := c.stream.group; g != nil {
		g.deleteConsumer(c)
		return
	}
	s.deleteConsumer(c, func() error { return s.engine.removeConsumer(c.id, c.stream.id) })
}

func (s *Shard) deleteConsumer(c *ConsumerAsset, files func() error) {
	delete(c.stream.consumers, c.id)
	delete(s.consumers, c.id)
	if c.owner != nil {
		c.stream.leaving++
	}
	s.remove(&c.asset, c.stream, files)
}

// remove deletes an asset from the catalog and the log. Its files are removed
// when both changes are durable and no job is running.
func (s *Shard) remove(a *asset, of *StreamAsset, files func() error) {
	a.removed = true
	if a.owner == nil {
		a.discard()
		return
	}
	s.note(catalogDoom, appendID(nil, a.id))
	s.engine.catalog.doom(a.id)
	s.writer.drop(a.owner)
	s.removals = append(s.removals, removal{a: a, mark: s.writer.mark, files: files, of: of})
}

// discard closes the store of a removed asset. Caches of subscriptions and the lists of the start may still refer to a stream.
func (a *asset) discard() {
	a.store.close()
	if st, ok := a.store.(*StreamAsset); ok && !st.paused() {
		st.Messages.Discard()
	}
}

// removal is a deleted asset whose files still exist.
type removal struct {
	a     *asset
	mark  Mark // mark of the records of the deletion
	files func() error
	of    *StreamAsset // stream of a consumer

	// prepare is set for a group that is still in the catalog, see keepGroup. failed means that it has returned an error.
	prepare func() error
	failed  bool
}

// clean removes the files of assets whose deletion is durable.
func (s *Shard) clean() {
	left := s.removals[:0]
	for _, r := range s.removals {
		if r.a.busy || s.writer.synced < r.mark || s.failed != nil || (r.a.stream != nil && r.a.stream.leaving > 0) {
			left = append(left, r)
			continue
		}
		if r.prepare != nil {
			s.prepareRemoval(r)
			continue
		}
		r.a.discard()
		if r.a.noting {
			r.a.noting = false
			s.engine.noted()
		}
		if st := r.a.stream; st != nil && st.unfiled != nil {
			if !st.unfiled.visible && st.unfiled.entry > 1 { // no process has begun its folder
				r.files = func() error { return nil }
			}
			s.folders.drop(st)
		}
		var err error
		s.submit(func() { err = r.files() }, func() {
			r.a.owner.Release()
			s.freed()
			if r.of != nil {
				r.of.leaving--
			}
			if err != nil {
				s.engine.options.Logf("engine: files of %d are left until the next start: %v", r.a.id, err)
				return
			}
			s.note(catalogGone, appendID(nil, r.a.id))
			s.engine.catalog.gone(r.a.id)
		})
	}
	clear(s.removals[len(left):])
	s.removals = left
}

func appendID(dst []byte, id ID) []byte { return binary.AppendUvarint(dst, uint64(id)) }
