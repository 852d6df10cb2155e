package commitlog

import (
	"time"

	"peregrine/internal/vfs"
	"peregrine/jetstream/internal/base/gather"
)

// A sync is slow in space that was never written, because the file system then changes its metadata. So the
// preparer fills the ready segment with zeros. A sync of the log also waits for the zeros that the disk is
// writing, so they go in small pieces, in step with the batches:
//
//	active  │ batches ─────────▶ 1/2 ─────────────▶ 15/16 │
//	ready                       made │ piece │ … │ piece, sync
//
// Only the ready segment gets zeros, and it cannot become active during a piece (I9).
//
// A flood gains nothing from zeros. On a slow disk, a change of the metadata costs up to two further writes in a row. There, only
// batches that the bandwidth limits are a flood, and the preparer hurries if the active segment ends soon or has no zeros.

// A batch of largeBatch bytes shows a flood. That lasts for one smaller batch for each floodBytes of
// the large ones, and for floodEnds at most. So the one large batch after a pause of the disk changes little.
const (
	largeBatch = 32 << 10
	floodBytes = 512
	floodEnds  = 1 << 10
	floodQuiet = 100 * time.Millisecond // on a slow disk, a flood also ends after about this time

	// prepareWrites is a generous estimate of the writes in a row that a filled segment takes.
	prepareWrites = 64
)

// weigh classifies the open batch, which is about to be written with that size.
func (c *core) weigh(size int) {
	o := &c.open
	p := &c.pace
	p.recent = max(int64(size), p.recent-p.recent/8)
	o.typical = size < largeBatch/2 && c.flood == 0 && o.off+int64(size) <= o.segment.filled
	o.heavy = size >= largeBatch && (p.latency == 0 || (o.queued && size >= gather.Bytes(p.latency)))
	if o.heavy {
		c.flood = min(c.flood+size/floodBytes, floodEnds)
	} else if c.flood > 0 {
		c.flood--
	}
}

// replacesRaw reports whether a segment that becomes active without all its zeros should be left for a filled one under a light load.
func (c *core) replacesRaw() bool {
	return c.flood > 0 || (c.pace.latency > 0 && !c.prepare.fillRefused)
}

// hurries reports whether a slow disk needs the next segment, with its zeros, as soon as possible.
func (c *core) hurries() bool {
	s := c.active()
	return c.pace.latency > 0 && c.flood == 0 && !c.tight && (c.leaving() || s.size-s.next < prepareWrites*c.pace.recent)
}

// A piece is a 32nd of its segment, within these bounds.
const (
	pieceMin = 16 << 10
	pieceMax = 128 << 10
)

// filledOf returns the offset up to which an existing file has been written. Without an answer of the file
// system, the whole file counts as written.
func filledOf(s *segment) int64 {
	if hole, err := s.file.FirstHole(); err == nil {
		return min(max(vfs.AlignDown(hole), segmentHead), s.size)
	}
	return s.size
}

// fillDue reports whether the ready segment should get its next piece. Large batches gain nothing from zeros.
func (c *core) fillDue() bool {
	s := c.ready
	if s == nil || s.filled >= s.size || c.flood > 0 || c.prepare.starved || c.prepare.fillRefused {
		return false
	}
	return c.active().next >= c.prepare.fillAt || c.leaving() || (c.hurries() && c.prepare.fillAt != segmentMax)
}

// beginFill returns the end of the next piece, and spreads the other pieces over the rest of the active segment.
func (c *core) beginFill() int64 {
	s, active := c.ready, c.active()
	left := s.size - s.filled
	piece := min(max(vfs.AlignUp(s.size/32), pieceMin), pieceMax, left)
	if c.hurries() {
		piece = min(vfs.AlignUp(max(piece, 2*c.pace.recent, int64(gather.Bytes(c.pace.latency)))), left)
	}
	c.prepare.filling = true
	c.prepare.fillAt = active.next + (active.size-active.size/16-active.next)*piece/left
	return s.filled + piece
}

// fillDone handles the result of a taskFill. If the disk has no space for the zeros, the segment does without them.
func (c *core) fillDone(t task, err error) {
	c.prepare.filling = false
	switch {
	case err == nil:
		t.segment.filled = t.size
	case isFull(err):
		c.prepare.fillRefused = true
	default:
		c.stop(err)
		return
	}
	c.offerReady()
}

// prewrite fills the rest of a segment at once if its task says so. It stops early if an Append waits for the
// segment, or if the log writes large batches.
func (f *files) prewrite(s *segment, t task) (err error) {
	if t.atOnce {
		s.filled, err = f.zero(s.file, s.filled, s.size, true)
	}
	return err
}

// overwrite fills a range with zeros, and syncs the file if sync is set.
func (f *files) overwrite(file vfs.File, from, to int64, sync bool) error {
	if _, err := f.zero(file, from, to, false); err != nil || !sync {
		return err
	}
	return file.SyncData()
}

// zero fills a range with zeros and returns their end. With hurried, it stops early when hurry is set.
func (f *files) zero(file vfs.File, from, to int64, hurried bool) (int64, error) {
	size := min(to-from, prewriteBytes)
	if int64(len(f.zeros)) < size {
		f.pages = vfs.NewPages(int(size))
		f.zeros = f.pages.Bytes()[:size] // never written, so that it takes no memory
	}
	for from < to && !(hurried && f.hurry.Load()) {
		n := min(to-from, size)
		if _, err := file.WriteAt(f.zeros[:n], from); err != nil {
			return from, err
		}
		from += n
	}
	return from, nil
}
