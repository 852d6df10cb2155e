package commitlog

import (
	"fmt"

	"peregrine/internal/vfs"
)

// A Reader reads records by position. It belongs to one goroutine, which must be allowed to wait for the disk.
//
// A run is a series of records that closely follow each other. The reader reads as far ahead as the current run is long, so a long run
// needs one transfer per MiB. It skips larger gaps, because the log bypasses the page cache, and each of many owners would read all of it.
// A record therefore costs one small transfer, or about runGapMax further bytes.
type Reader struct {
	log    *Log
	window window
	copied []byte // copy of a record that is not on disk yet
	end    int64  // offset after the previous record in the window's segment
	run    int64  // bytes from the start of the run to end
	last   int64  // size of the previous record
}

const (
	// runGapMax is the largest gap in a run. A cloud disk transfers about that much in the time of one operation.
	runGapMax = 64 << 10
	// readBytesMin is the least read-ahead. Most records fit into it.
	readBytesMin = 16 << 10
)

// NewReader returns a reader of the log.
func (l *Log) NewReader() *Reader { return &Reader{log: l} }

// Read returns the record at p, a position from Append or Replay. It also
// returns the position after the record, where the next record of the same
// batch may be. Data is borrowed until the next call. The record need not be
// committed. Errors: ErrGone, ErrDamaged, ErrCorrupt, and those of the disk.
func (r *Reader) Read(p Position) (Record, Position, error) {
	s, limit, err := r.find(p)
	if err != nil {
		return Record{}, 0, fmt.Errorf("commitlog: read %v: %w", p, err)
	}
	b := r.copied
	if s != nil {
		if b, err = r.load(s, limit, p); err != nil {
			return Record{}, 0, fmt.Errorf("commitlog: read %v: %w", p, err)
		}
	}
	return recordOf(b, p), p + Position(len(b)), nil
}

// find returns the segment of p and the number of its written bytes. If the
// record is still in memory, find copies it and returns nil.
func (r *Reader) find(p Position) (*segment, int64, error) {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.core
	if p >= c.end || p == 0 {
		return nil, 0, fmt.Errorf("%w: beyond the end", ErrCorrupt)
	}
	if p < at(c.live[0].number, segmentHead) {
		return nil, 0, ErrGone
	}
	for _, d := range l.damages {
		if p >= d.From && p < d.To {
			return nil, 0, ErrDamaged
		}
	}
	s := c.segmentOf(p)
	if s == nil {
		return nil, 0, ErrDamaged
	}
	if b := c.find(p); b != nil {
		if len(b) < recordHead {
			return nil, 0, ErrCorrupt
		}
		n := recordHeadOf(b).length
		if p.Offset()%recordAlign != 0 || n > len(b)-recordHead || !checkRecord(b, s.bind, p.Offset()) {
			return nil, 0, ErrCorrupt
		}
		r.copied = append(r.copied[:0], b[:recordSize(n)]...)
		return nil, 0, nil
	}
	return s, s.written(c), nil
}

// written returns the offset up to which a live segment is written.
func (s *segment) written(c *core) int64 {
	if c.flight.used > 0 && c.flight.segment == s {
		return c.flight.off
	}
	return s.next
}

// load reads and checks a record that is on disk.
func (r *Reader) load(s *segment, limit int64, p Position) ([]byte, error) {
	w := &r.window
	if w.segment != s {
		w.reset(s, limit)
		r.end = 0
	}
	w.limit = limit
	if gap := p.Offset() - r.end; gap >= 0 && gap <= runGapMax {
		r.run += gap
	} else {
		r.run = 0
	}
	similar := r.last + vfs.BlockSize // a record of the same size, anywhere in its first block
	w.readBytes = min(vfs.AlignUp(max(r.run, similar, readBytesMin)), windowBytes)
	b, err := w.recordAt(p.Offset())
	r.last = int64(len(b))
	r.end = p.Offset() + r.last
	r.run += r.last
	if err == nil && b == nil {
		err = fmt.Errorf("%w in %s at %d", ErrCorrupt, s.name, p.Offset())
	}
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil && l.core.segmentOf(p) != s {
		return nil, ErrGone // the segment was released meanwhile
	}
	return b, err
}
