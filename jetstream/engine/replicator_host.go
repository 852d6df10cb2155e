package engine

import (
	"bytes"
	"cmp"
	"math"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// shardHost is a shard as the groupHost of its groups.
type shardHost struct{ s *Shard }

// newGroupOn returns a group without content for a stream, which does not know the group yet.
func (r *replicator) newGroupOn(st *StreamAsset, spec GroupSpec, o StreamOptions) *Group {
	direct := directEntries{least: o.DirectBytes}
	o.DirectBytes = -1 // an entry has to carry its messages
	return &Group{host: shardHost{r.shard}, memory: &r.memory, stream: st, spec: spec, options: o, app: noApp{}, direct: direct}
}

// newMember returns a consumer of a stream's group, without a state and a local number.
func (st *StreamAsset) newMember(key uint64, meta []byte) *ConsumerAsset {
	c := &ConsumerAsset{stream: st, key: key}
	c.asset = asset{meta: meta, shard: st.shard, store: c}
	return c
}

func (h shardHost) now() int64                      { return h.s.stepped }
func (h shardHost) closing() bool                   { return h.s.closing }
func (h shardHost) failed() bool                    { return h.s.failed != nil }
func (h shardHost) checkOwner()                     { h.s.checkOwner() }
func (h shardHost) logf(format string, args ...any) { h.s.engine.options.Logf(format, args...) }
func (h shardHost) raft() *raft.Shard               { return h.s.groups.Raft }

func (h shardHost) ring()                              { h.s.bell.Ring() }
func (h shardHost) wakeAt(at int64)                    { h.s.Wake(at) }
func (h shardHost) advanceSoon(g *Group)               { h.s.groups.dirty = append(h.s.groups.dirty, g) }
func (h shardHost) enqueue(st *StreamAsset)            { h.s.enqueue(&st.asset) }
func (h shardHost) stopExpiry(st *StreamAsset)         { h.s.timers.set(st, 0) }
func (h shardHost) postpone(st *StreamAsset, f func()) { h.s.postpone(st, f) }
func (h shardHost) submit(run, finish func())          { h.s.submit(run, finish) }

func (h shardHost) runJob(st *StreamAsset, j *store.Job) { h.s.runJob(&st.asset, j) }

func (h shardHost) runScrub(st *StreamAsset, j *store.Job, sc *store.Scrub) {
	h.s.runScrub(&st.asset, j, sc, func() {})
}

func (h shardHost) appendRecord(g *Group, kind commitlog.Kind, head, body []byte, directs []directChunk, size int) Mark {
	s := h.s
	r := &h.s.groups
	s.writer.add(g.stream.owner, kind, head, body)
	for _, d := range directs {
		s.writer.addDirect(g.stream, d.chunk, d.bytes)
	}
	g.stream.marked, r.marked = s.writer.mark, s.writer.mark
	r.countRecord(size)
	if s.failed == nil {
		r.unplaced = append(r.unplaced, unplaced{g, s.writer.mark})
	}
	return s.writer.mark
}

func (h shardHost) takesShortEntries() bool {
	s := h.s
	return s.writer.sealer == nil && s.failed == nil && !s.closing && !s.writer.full()
}

func (h shardHost) isLoneOnSlowDisk(previous *Mark) bool {
	return h.s.writer.isLoneOnSlowDisk(previous)
}

func (h shardHost) paced() bool { return h.s.engine.quiet.active() }

func (h shardHost) latency() time.Duration { return h.s.engine.log.Latency() }

func (h shardHost) holdEntries(until int64) {
	r := &h.s.groups
	r.holdsUntil = min(cmp.Or(r.holdsUntil, until), until)
}

func (h shardHost) proposeLazily(replica *raft.Replica, piece []byte) (raft.Index, error) {
	s := h.s
	alone := s.writer.mark == max(s.writer.handed, s.groups.lingersTo)
	index, err := replica.ProposeLazily(piece)
	if alone {
		s.groups.lingersTo = s.writer.mark
	}
	return index, err
}

func (h shardHost) progress() uint64 { return h.s.engine.Progress() }

func (h shardHost) syncedMark() Mark { return h.s.writer.synced }

func (h shardHost) positions() (end, synced commitlog.Position) {
	return h.s.writer.end, h.s.engine.log.Synced()
}

// logWaits also looks at the log, because only a shard that writes learns of a full log by a refusal. An idle shard runs a
// step for each of raft's exchanges.
func (h shardHost) logWaits(st *StreamAsset) bool {
	s := h.s
	return st.owner != nil && (s.writer.full() || (st.keepsLog() && s.engine.log.Full()))
}

func (h shardHost) newLogReader() func(commitlog.Position) (commitlog.Kind, []byte, error) {
	reader := h.s.engine.log.NewReader()
	opener := recordOpener{ring: h.s.engine.ring}
	return func(p commitlog.Position) (commitlog.Kind, []byte, error) {
		r, _, err := reader.Read(p)
		if err == nil && r.Kind&kindSealed != 0 {
			r.Data, err = opener.open(r.Owner, r.Kind&^kindSealed, r.Data)
		}
		return r.Kind, r.Data, err
	}
}

func (h shardHost) noteErasure()         { h.s.forgets.marked = h.s.writer.mark }
func (h shardHost) wipe(st *StreamAsset) { h.s.wipeStream(st) }

func (h shardHost) register(c *ConsumerAsset)     { h.s.groups.register(c) }
func (h shardHost) unregister(c *ConsumerAsset)   { h.s.groups.unregister(c) }
func (h shardHost) saveConsumer(c *ConsumerAsset) { h.s.groups.saveConsumer(c) }

func (h shardHost) saveMeta(st *StreamAsset, meta []byte) {
	if x := *h.s.engine.catalog.find(st.id); !bytes.Equal(x.meta, meta) {
		x.meta = meta
		h.s.put(&x)
		h.s.bell.Ring()
	}
}

func (h shardHost) saveLoss(st *StreamAsset) {
	x := *h.s.engine.catalog.find(st.id)
	x.lost = true
	h.s.put(&x)
}

func (h shardHost) files(id ID, o *StreamOptions) store.Files { return h.s.files(id, o) }

func (h shardHost) newMessages(id ID, o *StreamOptions) (*store.Messages, error) {
	return h.s.newMessages(id, o)
}

func (h shardHost) diskFull() bool { return h.s.DiskFull() }

func (h shardHost) diskSpace() (free, reserve int64) {
	room := &h.s.engine.room
	return room.free.Load(), room.reserve.Load()
}

func (h shardHost) sizeLimits() (block int, segment int64) {
	return h.s.engine.blockMax(), h.s.engine.options.Log.SegmentBytesMax
}

func (h shardHost) pool(u memory.Use) *memory.Pool { return h.s.engine.options.Budget.Pool(u) }

func (h shardHost) headroom() int64 {
	if headroom := h.s.engine.options.Headroom; headroom != nil {
		return headroom()
	}
	return math.MaxInt64
}
