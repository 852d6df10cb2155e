package engine

import (
	"sync/atomic"

	"peregrine/internal/base/invariant"
	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
)

// A logWriter collects the records of one shard in batches, and tracks them until they are on disk. The shard decides when to pass
// a batch to the log.
//
// Invariant: synced ≤ durable ≤ handed ≤ mark. It also holds after a failure, when records are only counted.
type logWriter struct {
	safe atomic.Uint64 // copy of synced, which other shards read

	// Owned by the shard's goroutine.
	log     *commitlog.Log
	out     *commitlog.Writer
	sealer  *recordSealer // nil: records are not encrypted
	scratch []byte

	mark    Mark               // number of written records
	handed  Mark               // number of records that the log has taken
	durable Mark               // number of committed records
	synced  Mark               // number of records on disk; less than durable with a sync interval
	end     commitlog.Position // end of this shard's records in the log
	batches []*commitlog.Batch // not taken by the log yet, oldest first; the last one collects records
	spare   []*commitlog.Batch
	early   earlyWrites
	pace    logPacer
	sharing []func() // each completes a shared chunk before the log gets its references
	flights []flight // taken by the log and not on disk, oldest first
	landed  int      // number of committed batches in flights

	logged, committed int64 // bytes of the records up to handed, and up to durable

	refused bool // the log is full; Room will follow
	relief  bool // an urgent batch was taken; wait until the log has shrunk
	stopped bool // the shard has failed
}

// flight is a batch that the log has taken.
type flight struct {
	end       commitlog.Position
	mark      Mark
	overtaken Mark // see earlyWrites
	logged    int64
}

const (
	batchBytes = 1 << 20 // size at which a batch accepts no more records
	runBytes   = 4000    // size limit of several messages in one record, which damage would destroy together
	sparesMax  = 4       // unused batches that keep their memory; one burst can fill many
)

// open attaches the writer to a log that ends at end. The replayed records all have the mark 1.
func (w *logWriter) open(log *commitlog.Log, events commitlog.Events, end commitlog.Position) {
	w.log, w.out, w.end = log, log.NewWriter(events), end
	w.mark, w.handed, w.durable, w.synced = 1, 1, 1, 1
	w.safe.Store(1)
}

// checkOrder asserts the writer's invariant.
func (w *logWriter) checkOrder() error {
	if w.synced <= w.durable && w.durable <= w.handed && w.handed <= w.mark {
		return nil
	}
	return invariant.Failf("engine: marks out of order: synced %d, durable %d, handed %d, written %d", w.synced, w.durable, w.handed, w.mark)
}

// add collects a record. It copies head. body is borrowed until the log has taken the
// batch, which is safe because written records of a store do not change. Messages
// that are neighbours in a store become one record.
//
// After a failure, records are only counted.
func (w *logWriter) add(owner *commitlog.Owner, kind commitlog.Kind, head, body []byte) {
	if w.stopped {
		w.mark++
		return
	}
	b := w.batch()
	if kind == store.LogMessage && w.sealer == nil && b.Extend(owner, kind, body, runBytes) {
		return
	}
	w.mark++
	switch {
	case w.sealer != nil:
		plain := append(append(w.scratch[:0], head...), body...)
		n := len(plain)
		sealed := w.sealer.append(plain, plain, owner.ID(), kind)
		w.scratch = sealed
		b.AddParts(owner, kind|kindSealed, sealed[n:], nil)
		if cap(w.scratch) > batchBytes {
			w.scratch = nil
		}
	case len(head) == 0:
		b.Add(owner, kind, body)
	default:
		b.AddParts(owner, kind, head, body)
	}
}

// batch returns the batch that collects records.
func (w *logWriter) batch() *commitlog.Batch {
	if n := len(w.batches); n > w.early.sealed && w.batches[n-1].Bytes() < batchBytes {
		return w.batches[n-1]
	}
	var b *commitlog.Batch
	if n := len(w.spare); n > 0 {
		b, w.spare = w.spare[n-1], w.spare[:n-1]
	} else {
		b = &commitlog.Batch{}
	}
	w.batches = append(w.batches, b)
	return b
}

// addDirect makes the newest record depend on n bytes that go directly to the file of a block.
func (w *logWriter) addDirect(st *StreamAsset, d *store.Direct, n int) {
	w.batches[len(w.batches)-1].AddDirectOf(st.owner.ID(), d, n)
	st.direct.last = w.mark
}

// find returns the batch and the index of a record after handed.
func (w *logWriter) find(m Mark) (*commitlog.Batch, int) {
	batches := w.batches
	i := int(m - w.handed - 1)
	for ; i >= batches[0].Len(); batches = batches[1:] {
		i -= batches[0].Len()
	}
	return batches[0], i
}

// drop ends an owner of records in the log.
func (w *logWriter) drop(o *commitlog.Owner) {
	w.mark++
	if !w.stopped {
		w.batch().AddDrop(o)
	}
}

// unhanded returns the size of the records that the log has not taken.
func (w *logWriter) unhanded() int { return bytesOf(w.batches) }

// load is unhanded without the batches whose files are being written.
func (w *logWriter) load() int {
	if w.early.writing {
		return bytesOf(w.batches[w.early.sealed:])
	}
	return w.unhanded()
}

func bytesOf(batches []*commitlog.Batch) (n int) {
	for _, b := range batches {
		n += b.Bytes()
	}
	return n
}

// full reports whether the log takes only urgent batches.
func (w *logWriter) full() bool { return w.refused || w.relief }

// resume ends the wait for a full log if possible. room means that the log has reported room since it refused a batch.
func (w *logWriter) resume(room bool) {
	if room {
		w.refused = false
	}
	if w.relief && !w.log.Full() {
		w.relief = false
	}
}

// taken records that the log has taken the first batch, and recycles that batch.
func (w *logWriter) taken() {
	b := w.batches[0]
	w.relief = w.relief || b.Urgent
	w.end = max(w.end, b.End())
	w.pace.taken(b, w.handed+1)
	w.handed += Mark(b.Len())
	w.logged += int64(b.RecordBytes())
	w.early.taken(b.HasDirects(), w.handed)
	w.fly()
	b.Reset()
	if len(w.spare) < sparesMax {
		w.spare = append(w.spare, b)
	}
	w.batches = append(w.batches[:0], w.batches[1:]...)
}

// fly records that the log has taken a batch. Batches that end in one block of the log are synced
// together, so they share an entry. Otherwise many small ones would soon reach flightsMax.
func (w *logWriter) fly() {
	f := flight{w.end, w.handed, w.early.overtaken, w.logged}
	n := len(w.flights)
	if n > 0 && (w.flights[n-1].end-1)/vfs.BlockSize == (f.end-1)/vfs.BlockSize {
		w.flights[n-1] = f
		w.landed = min(w.landed, n-1)
		return
	}
	w.flights = append(w.flights, f)
}

// confirm updates durable and synced from the log, and reports which of them has advanced.
func (w *logWriter) confirm() (committed, synced bool) {
	committedTo, syncedTo := w.log.Committed(), w.log.Synced()
	before, overtaken, n := w.durable, w.early.committed, 0
	for ; w.landed < len(w.flights) && w.flights[w.landed].end <= committedTo; w.landed++ {
		f := &w.flights[w.landed]
		w.durable, w.early.committed, w.committed = f.mark, f.overtaken, f.logged
	}
	for ; n < w.landed && w.flights[n].end <= syncedTo; n++ {
		w.synced = w.flights[n].mark
	}
	if n > 0 {
		w.flights = append(w.flights[:0], w.flights[n:]...)
		w.landed -= n
		w.safe.Store(uint64(w.synced))
	}
	return w.durable > before || w.early.committed > overtaken, n > 0
}

// confirmable reports whether the log has committed records that confirm has not seen. No event
// reports records that are committed when the log takes them.
func (w *logWriter) confirmable() bool {
	return w.landed < len(w.flights) && w.flights[w.landed].end <= w.log.Committed()
}
