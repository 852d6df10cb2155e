package commitlog

import (
	"fmt"

	"github.com/cespare/xxhash/v2"
)

// A Batch collects records for one Append. It belongs to the caller and can be reused
// after Reset; the zero value is empty. Append hashes and copies the payloads once,
// on the caller's goroutine.
type Batch struct {
	// Urgent lets the batch use the part of the queue and the disk that is
	// reserved for records which help the log to shrink: those of checkpoints,
	// and forwarded ones.
	Urgent bool
	// Lazy means that nobody waits for the records. On a slow disk, they may then wait for those of a later batch, see Log.Hurry.
	Lazy bool
	// Callers is the number of clients whose answers wait for the records. On a slow disk, the next write may wait for their return.
	Callers int

	entries []entry
	hashed  int    // number of hashed entries
	arena   []byte // copied heads
	bytes   int    // size in the log, without the header of the batch
	directs []ownedDirect
	direct  int      // number of bytes that directs write
	moved   int      // number of entries that other batches have appended
	kept    int      // memory that these entries and their heads still take
	origins []origin // of the entries, see AddFrom
	first   Position
	end     Position
}

// A Direct writes data to their final place, so that they need not be written to
// the log first. Records of the batch refer to these data. The committer calls the
// Direct before it writes the batch, so a record is never on disk without its data.
type Direct interface {
	// Write writes the data to a file. The file may stay open for another
	// Direct of the batch.
	Write() error
	// Sync makes the data and the name of the file durable, and closes the file. It
	// is called after all calls of Write, even if one has failed.
	Sync() error
}

// entry is a record of the batch.
type entry struct {
	owner    *Owner
	body     []byte // borrowed until Append returns
	headOff  int    // position of head in the arena
	headLen  int
	hash     uint64 // of head and body, if the entry is hashed
	position Position
	kind     Kind
	flags    uint8
	moved    bool // another batch has appended it
}

// origin is an entry of another batch.
type origin struct {
	batch *Batch
	index int
}

// movedBytes is about the memory of an entry.
const movedBytes = 80

// Add adds a record. payload is borrowed until Append returns.
func (b *Batch) Add(owner *Owner, kind Kind, payload []byte) {
	b.add(entry{owner: owner, kind: kind, body: payload})
}

// AddParts adds a record whose payload is head followed by body. It copies
// head; body is borrowed until Append returns.
func (b *Batch) AddParts(owner *Owner, kind Kind, head, body []byte) {
	e := entry{owner: owner, kind: kind, body: body, headOff: len(b.arena), headLen: len(head)}
	b.arena = append(b.arena, head...)
	b.add(e)
}

// AddFrom adds record i of another batch, so that it overtakes the other records there. The caller keeps the order of each owner's
// records, and adds no records in other ways. After a successful Append of b, from keeps only the record's index and position.
func (b *Batch) AddFrom(from *Batch, i int) {
	e := &from.entries[i]
	b.AddParts(e.owner, e.kind, from.arena[e.headOff:][:e.headLen], e.body)
	b.entries[len(b.entries)-1].flags = e.flags
	b.origins = append(b.origins, origin{from, i})
}

// leaveOrigins completes AddFrom.
func (b *Batch) leaveOrigins() {
	for i, o := range b.origins {
		e := &o.batch.entries[o.index]
		o.batch.bytes -= recordSize(e.size())
		o.batch.moved++
		o.batch.kept += movedBytes + e.headLen
		*e = entry{position: b.entries[i].position, moved: true}
	}
}

// Extend appends payload to the newest record. payload is borrowed like the rest of
// the record. Extend does this only if the record was added with Add, has this
// owner and kind, ends in memory where payload begins, and stays within most bytes.
// Otherwise it returns false.
func (b *Batch) Extend(owner *Owner, kind Kind, payload []byte, most int) bool {
	last := len(b.entries) - 1
	if last < 0 || len(payload) == 0 {
		return false
	}
	e := &b.entries[last]
	end := len(e.body)
	if e.owner != owner || e.kind != kind || e.flags != 0 || e.headLen > 0 || end+len(payload) > most ||
		cap(e.body) <= end || &e.body[:end+1][end] != &payload[0] {
		return false
	}
	b.bytes += recordSize(end+len(payload)) - recordSize(end)
	e.body = e.body[:end+len(payload)]
	b.hashed = min(b.hashed, last)
	return true
}

// AddDrop adds a record which says that the owner was deleted. Then a replay
// does not deliver the owner's earlier records. Once the record is committed,
// call Owner.Release.
func (b *Batch) AddDrop(owner *Owner) {
	b.add(entry{owner: owner, flags: flagDropped})
}

// AddDirectOf is AddDirect for a file that only the Directs of this owner use. The log may call those of different owners at the same time.
func (b *Batch) AddDirectOf(owner OwnerID, d Direct, n int) {
	b.directs = append(b.directs, ownedDirect{d, owner})
	b.direct += n
}

// HasDirects reports whether the batch has Directs that are still to be written.
func (b *Batch) HasDirects() bool { return len(b.directs) > 0 }

func (b *Batch) add(e entry) {
	b.entries = append(b.entries, e)
	b.bytes += recordSize(e.size())
}

func (e *entry) size() int { return e.headLen + len(e.body) }

// Len returns the number of records.
func (b *Batch) Len() int { return len(b.entries) }

// Bytes returns the size of the records in the log, plus the bytes that Directs
// write. A record that another batch has appended counts with the memory that it keeps.
func (b *Batch) Bytes() int { return b.bytes + b.direct + b.kept }

// RecordBytes returns the size of the records in the log.
func (b *Batch) RecordBytes() int { return b.bytes }

// Owner returns the owner of record i, which has no position yet.
func (b *Batch) Owner(i int) OwnerID { return b.entries[i].owner.id }

// Position returns the position of record i after a successful Append, and 0 before.
func (b *Batch) Position(i int) Position { return b.entries[i].position }

// End returns the position after the last record, after a successful Append.
// The batch is committed when the log's committed position is at or beyond it. It is 0 if other batches have appended all records.
func (b *Batch) End() Position { return b.end }

// Reset empties the batch and keeps its memory.
func (b *Batch) Reset() {
	clear(b.entries) // the entries refer to the caller's payloads
	b.entries, b.hashed = b.entries[:0], 0
	b.arena = b.arena[:0]
	clear(b.directs)
	b.directs = b.directs[:0]
	b.bytes, b.direct, b.first, b.end, b.Urgent = 0, 0, 0, 0, false
	b.Lazy, b.Callers = false, 0
	b.moved, b.kept, b.origins = 0, 0, b.origins[:0]
}

// hash hashes the entries that have no hash yet.
func (b *Batch) hash() {
	for ; b.hashed < len(b.entries); b.hashed++ {
		e := &b.entries[b.hashed]
		head := b.arena[e.headOff : e.headOff+e.headLen]
		switch {
		case len(head) == 0:
			e.hash = xxhash.Sum64(e.body)
		case len(e.body) == 0:
			e.hash = xxhash.Sum64(head)
		default:
			var d xxhash.Digest
			d.Reset()
			d.Write(head)
			d.Write(e.body)
			e.hash = d.Sum64()
		}
	}
}

// copyTo copies the payloads to room, which has the headers of the records already.
func (b *Batch) copyTo(room []byte) {
	for i := range b.entries {
		e := &b.entries[i]
		if e.moved {
			continue
		}
		copy(room[recordHead:], b.arena[e.headOff:e.headOff+e.headLen])
		copy(room[recordHead+e.headLen:], e.body)
		room = room[recordSize(e.size()):]
	}
}

// check returns ErrTooLarge if the log cannot hold the batch.
func (b *Batch) check() error {
	for i := range b.entries {
		if n := b.entries[i].size(); n > RecordBytesMax {
			return fmt.Errorf("commitlog: append: record of %d bytes: %w", n, ErrTooLarge)
		}
	}
	if b.bytes > BatchBytesMax {
		return fmt.Errorf("commitlog: append: batch of %d bytes: %w", b.bytes, ErrTooLarge)
	}
	return nil
}
