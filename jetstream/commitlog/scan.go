package commitlog

import (
	"cmp"
	"errors"
	"io"

	"peregrine/internal/vfs"
)

// A Record is one record of the log. Data is borrowed until the receiving
// function returns, or until the Reader's next read.
type Record struct {
	Position  Position
	Owner     OwnerID
	Kind      Kind
	Forwarded bool // a copy of an older record; no release writes one any more
	Dropped   bool // the owner was deleted: drop everything replayed for it
	Data      []byte
}

// Damage is a range whose records cannot be read. Reads in it return
// ErrDamaged.
type Damage struct {
	From, To Position // [From, To)
	File     string   // name, in the log's directory, of the file in which the range begins
	Reason   string
}

// Replay receives the content of a log in order. A function that is nil is not
// called. An error ends the replay and is returned.
type Replay struct {
	// Record receives each record. Owners with a checkpoint have to ignore the
	// records that it covers.
	Record func(Record) error
	// Damaged receives each damaged range, between the records before and after
	// it.
	Damaged func(Damage) error
}

func (r *Replay) record(rec Record) error {
	if r.Record == nil {
		return nil
	}
	return r.Record(rec)
}

func (r *Replay) damaged(d Damage) error {
	if r.Damaged == nil {
		return nil
	}
	return r.Damaged(d)
}

// windowBytes is the size of one read of a segment.
const windowBytes = 1 << 20

// window reads a segment through a buffer.
type window struct {
	fence bool // unreadable blocks read as zero and are recorded in bad
	bad   bool // a requested block was unreadable

	readBytes int64 // size of one read, a multiple of a block; 0: windowBytes

	segment *segment
	limit   int64 // end of the readable range
	memory  []byte
	off     int64  // offset of memory[0] in the segment
	length  int    // valid bytes in memory
	ahead   *ahead // nil: each piece is read when it is needed
}

// reset sets the window to a segment and empties the buffer.
func (w *window) reset(s *segment, limit int64) {
	w.segment, w.limit = s, limit
	w.off, w.length = 0, 0
}

// view returns n bytes at off, borrowed until the next call. It returns nil
// without an error if they are beyond the limit.
func (w *window) view(off int64, n int) ([]byte, error) {
	if n < 0 || off < 0 || int64(n) > w.limit-off {
		return nil, nil
	}
	if off < w.off || off+int64(n) > w.off+int64(w.length) {
		if err := w.load(off, n); err != nil {
			return nil, err
		}
	}
	i := off - w.off
	return w.memory[i : i+int64(n) : i+int64(n)], nil
}

// load reads the blocks with the n bytes at off, and some blocks after them.
func (w *window) load(off int64, n int) error {
	start := vfs.AlignDown(off)
	need := vfs.AlignUp(off+int64(n)) - start
	if w.ahead.take(w, start, start+need) {
		w.ahead.begin(w.segment, w.off+int64(w.length), w.limit)
		return nil
	}
	size := min(max(need, cmp.Or(w.readBytes, windowBytes)), vfs.AlignUp(w.limit)-start)
	if int64(len(w.memory)) < size {
		w.memory = vfs.Buffer(int(size))
	}
	w.off, w.length = start, 0
	err := w.read(w.memory[:size], start)
	if err != nil && w.fence && !errors.Is(err, vfs.ErrCrashed) {
		err = w.readAround(w.memory[:size], start)
	}
	if err != nil {
		return err
	}
	w.length = int(size)
	w.ahead.begin(w.segment, start+size, w.limit)
	return nil
}

// read fills p. Beyond the end of the file, bytes are zero.
func (w *window) read(p []byte, off int64) error {
	n, err := w.segment.file.ReadAt(p, off)
	if err == io.EOF {
		clear(p[n:])
		return nil
	}
	return err
}

// readAround reads block by block. Blocks that cannot be read are zero.
func (w *window) readAround(p []byte, off int64) error {
	for len(p) > 0 {
		if err := w.read(p[:vfs.BlockSize], off); err != nil {
			if errors.Is(err, vfs.ErrCrashed) {
				return err
			}
			clear(p[:vfs.BlockSize])
			w.bad = true
		}
		p, off = p[vfs.BlockSize:], off+vfs.BlockSize
	}
	return nil
}

// recordAt returns the record at off with its header, or nil if there is no
// valid record for this place.
func (w *window) recordAt(off int64) ([]byte, error) {
	b, err := w.view(off, recordHead)
	if b == nil {
		return nil, err
	}
	n := recordHeadOf(b).length
	if n > RecordBytesMax {
		return nil, nil
	}
	b, err = w.view(off, recordSize(n))
	if b == nil || !checkRecord(b, w.segment.bind, off) {
		return nil, err
	}
	return b, nil
}

// batchAt returns the header of the batch at off, or false if there is none.
func (w *window) batchAt(off int64) (batchHeader, bool, error) {
	b, err := w.view(off, batchHead)
	if b == nil {
		return batchHeader{}, false, err
	}
	h, ok := batchHeadOf(b, w.segment.bind, off, w.segment.size)
	return h, ok, nil
}

// recordOf makes a Record of a checked header and payload.
func recordOf(b []byte, p Position) Record {
	h := recordHeadOf(b)
	return Record{
		Position:  p,
		Owner:     h.owner,
		Kind:      h.kind,
		Forwarded: h.flags&flagForwarded != 0,
		Dropped:   h.flags&flagDropped != 0,
		Data:      b[recordHead : recordHead+h.length : recordHead+h.length],
	}
}

// tail is the position of a scan.
type tail struct {
	known  bool     // the fields below are valid; otherwise the next batch is accepted
	end    Position // of the last valid record, or of an empty batch's header
	chain  uint64
	epoch  uint64
	base   Position
	synced Position // largest synced position in the header of a batch
}

// follows reports whether a batch continues the log at t.
func (t *tail) follows(h *batchHeader) bool {
	return !t.known || h.prev == t.end && h.chain == t.chain && h.epoch >= t.epoch
}

// enter moves t to the first record of the batch with header h at off.
func (t *tail) enter(s *segment, h *batchHeader, off int64) {
	t.known = true
	t.end, t.chain = at(s.number, off+batchHead), h.seed(s.bind, off)
	t.epoch, t.base = h.epoch, h.base
	t.synced = max(t.synced, h.synced)
}

// records passes the valid records from t up to offset end of the window's
// segment to each, and moves t after them.
func (w *window) records(t *tail, end int64, each func(Record) error) error {
	for off := t.end.Offset(); off < end; off = t.end.Offset() {
		b, err := w.recordAt(off)
		if err != nil {
			return err
		}
		if b == nil || recordHeadOf(b).chain != t.chain || off+int64(len(b)) > end {
			return nil // incomplete or damaged; the following data decide
		}
		sum := recordHeadOf(b).sum
		if err := each(recordOf(b, t.end)); err != nil {
			return err
		}
		t.end, t.chain = at(w.segment.number, off+int64(len(b))), sum
	}
	return nil
}

// salvageHashes bounds the work of salvage, as a multiple of the length of the
// range. Otherwise payloads that look like headers of long records could make
// it slow.
const salvageHashes = 16

// salvage finds the next valid record between off and end, and returns its
// offset and chain. It hashes at most *budget bytes.
func (w *window) salvage(off, end int64, budget *int64) (int64, uint64, bool, error) {
	for ; off+recordHead <= end && *budget > 0; off += recordAlign {
		b, err := w.view(off, recordHead)
		if b == nil {
			return 0, 0, false, err
		}
		h := recordHeadOf(b)
		if h.flags&^flagsKnown != 0 || b[6]|b[7] != 0 || h.length > RecordBytesMax || off+int64(recordSize(h.length)) > end {
			continue // most places are ruled out here, without a hash
		}
		*budget -= int64(recordSize(h.length))
		b, err = w.recordAt(off)
		if err != nil {
			return 0, 0, false, err
		}
		if b != nil {
			return off, h.chain, true, nil
		}
	}
	return 0, 0, false, nil
}
