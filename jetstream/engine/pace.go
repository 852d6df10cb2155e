package engine

import (
	"sync/atomic"

	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/internal/base/gather"
	"peregrine/jetstream/store"
)

// awaiter is an App or GroupApp that knows what its output waits for. The records of other applications never linger.
type awaiter interface {
	// Awaited returns the highest mark that held output has needed.
	Awaited() Mark
}

// callerCounter is an App or GroupApp that counts the clients whose answers wait for its records, see package gather.
type callerCounter interface {
	// TakeCallers returns their number since the last call.
	TakeCallers() int
}

func takeCallers(app any) int {
	if counter, ok := app.(callerCounter); ok {
		return counter.TakeCallers()
	}
	return 0
}

// logPacer is the part of a logWriter that tells the log who waits for a batch. On a slow disk, the record of a delivery would otherwise
// occupy the disk just when the acknowledgement arrives.
type logPacer struct {
	lazyRecords int  // of consumers, and end markers, since the log has last taken a batch
	lazyFrom    Mark // the oldest record that the log may be delaying; 0: none
}

// countCallers follows the turns of a step.
func (w *logWriter) countCallers(app App) {
	callers := takeCallers(app)
	if n := len(w.batches); n > 0 {
		w.batches[n-1].Callers += callers
	}
}

// isLazy reports whether the shard's first batch has only records that may be lazy, and no output waits for them.
func (w *logWriter) isLazy(app App) bool {
	if len(w.batches) > 1 || w.pace.lazyRecords != w.batches[0].Len() {
		return false
	}
	waiter, ok := app.(awaiter)
	return ok && waiter.Awaited() <= w.handed
}

// taken notes that the log has taken a batch, whose first record has this mark.
func (p *logPacer) taken(b *commitlog.Batch, first Mark) {
	p.lazyRecords = 0
	if !b.Lazy {
		p.lazyFrom = 0
	} else if p.lazyFrom == 0 {
		p.lazyFrom = first
	}
}

// hurry ends the wait of lazy records when output needs them.
func (w *logWriter) hurry(app App) {
	if w.pace.lazyFrom != 0 && app.(awaiter).Awaited() >= w.pace.lazyFrom {
		w.pace.lazyFrom = 0
		w.log.Hurry()
	}
}

// streamLoad is a leaky bucket for the records of a stream.
type streamLoad struct {
	bytes   int       // of this step
	emptyAt int64     // Unix nanoseconds
	last    store.Seq // after the previous step
}

const (
	// A stream is quiet while it stays below 4 MB/s, with bursts of 64 kB.
	quietByteTime = 250 // nanoseconds
	quietBurst    = 64_000 * quietByteTime
	// quietMemory is the time for which a quiet stream counts as active, and the most for which a flood counts as one after its end.
	quietMemory = int64(1e9)
)

func (l *streamLoad) floods(now int64) bool { return l.emptyAt > now+quietBurst }

// quietWatch knows whether a quiet stream is taking messages that need the disk or other servers. Floods are paced only then. All shards
// share it without a lock: the next message corrects the result of a race.
type quietWatch struct {
	stream atomic.Uint64 // the ID of such a stream; 0: none
	until  atomic.Int64
}

// note follows a step in which a stream has changed.
func (q *quietWatch) note(st *StreamAsset, now int64) {
	l := &st.load
	l.emptyAt = min(max(l.emptyAt, now)+int64(l.bytes)*quietByteTime, now+quietMemory)
	l.bytes = 0
	before := l.last
	_, l.last = st.Messages.Bounds()
	switch known := q.stream.Load(); {
	case l.floods(now):
		if known == uint64(st.id) { // these were the first messages of a flood
			q.stream.Store(0)
		}
	case l.last == before || (st.owner == nil && st.group == nil):
	case st.group != nil && st.group == st.shard.groups.endMarker.group: // the meta group has no publishers
	case known == 0 || q.until.Load() < now+quietMemory*7/8:
		q.until.Store(now + quietMemory)
		q.stream.Store(uint64(st.id))
	}
}

func (q *quietWatch) expire(now int64) {
	if q.active() && now > q.until.Load() {
		q.stream.Store(0)
	}
}

func (q *quietWatch) active() bool { return q.stream.Load() != 0 }

// pieceMin is the size of a flood's writes beside a quiet stream. Smaller ones cost too much of its rate, see decision 9.
const pieceMin = 1 << 20

// pieceBytes implements store.Files.PieceBytes. On a slow disk, a piece takes several times as long as its sync.
func (e *Engine) pieceBytes() int {
	if !e.quiet.active() || e.options.Log.SyncInterval > 0 {
		return 0
	}
	return max(pieceMin, int(vfs.AlignUp(8*int64(gather.Bytes(e.log.Latency())))))
}

// Backlogged reports whether the stream's publishes should wait, because more of them would delay a quiet stream: the shard would be Full,
// the committer would write the files for a checkpoint, or the log's batches would exceed a piece. The end of a write wakes the shard.
func (st *StreamAsset) Backlogged() bool {
	s := st.shard
	w := &s.writer
	switch {
	case !s.engine.quiet.active() || s.failed != nil:
		return false
	case st.direct.last > w.handed:
		return w.early.writing && (st.want || w.load() > int(s.Limit(loadMax))/2)
	}
	piece := s.engine.pieceBytes()
	return piece > 0 && w.logged-w.committed > int64(piece) && st.owner != nil && st.load.floods(s.stepped)
}
