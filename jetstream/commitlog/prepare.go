package commitlog

import (
	"errors"
	"slices"

	"peregrine/internal/vfs"
)

// freeKept is the number of free segments that are kept whatever their size. Further
// ones are kept up to the pressure limit, which is the amount that checkpoints free
// at once. Removing large files makes some file systems slow (discard). Segments for
// a single large batch are always removed.
const freeKept = 2

// preparing is the part of core that keeps a segment ready.
type preparing struct {
	running bool
	starved bool  // an Append waits for a segment
	want    int64 // size that a waiting batch needs
	failed  bool  // the disk was full
	retryAt int64 // offset in the active segment at which to try again
	number  uint64
	slot    uint64
	retries bool   // the owner calls Retry, so a batch without space can wait
	lifted  bool   // see Lift
	restEnd uint64 // value of Stats.Bytes at which the last Rest ends

	// The zeros of the ready segment, see prewrite.go.
	filling     bool  // a piece is being written
	fillAt      int64 // offset in the active segment at which the next piece is due
	fillRefused bool  // the disk had no space for a piece
}

// starve records that an Append waits for a segment of at least want bytes.
func (p *preparing) starve(want int64) {
	p.starved = true
	p.want = max(p.want, want)
}

// taskKind is the kind of a task for a segment file.
type taskKind uint8

const (
	taskMake       taskKind = iota // create or reuse the file as the next segment
	taskRemove                     // remove the file, which is not needed
	taskQuarantine                 // move the file, which is evidence of damage, to quarantine
	taskWipe                       // overwrite the next piece of the file
	taskNote                       // change only the metadata
	taskFill                       // write the next piece of zeros to the ready segment
)

// task is one piece of work for the preparer.
type task struct {
	kind    taskKind
	segment *segment // nil: create a new file
	slot    uint64   // of a new file
	number  uint64   // the segment's new number
	size    int64    // its new size; for taskFill, the end of the piece
	atOnce  bool     // taskMake writes all zeros itself
	first   uint64   // oldest segment with records
	wipe    uint64   // core.wipe
	made    made     // state of the log for the segment's header
}

// taskDue reports whether nextTask would return a task.
func (c *core) taskDue() bool {
	return !c.prepare.running && c.stopped == nil &&
		(c.makeDue() || c.fillDue() || c.noted != c.wipe ||
			len(c.free) > 0 && !c.waits() && (c.findDamaged() >= 0 || c.findMarked() >= 0 || c.findSurplus() >= 0 || c.findBallast() >= 0))
}

// Retry reports that the disk may have space again. A log that lacks a segment tries to create
// one, and data without space are written again. Until then Append returns ErrFull. tight
// means that little space is free; then the log keeps as few segments as possible, and small
// ones. short reports that the log cannot continue without more space.
//
// After the first call, a batch that finds no space in its segment waits too, instead of stopping
// the log. That happens on file systems without preallocation or with copy-on-write.
func (l *Log) Retry(tight bool) (short bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.core
	short = c.prepare.failed && c.prepare.starved || l.again != nil
	c.prepare.retryAt, c.prepare.retries = 0, true
	if c.tight != tight {
		c.tight = tight
		c.press()
	}
	if l.again != nil {
		l.retry = true
		l.commit.Ring()
	}
	l.wake()
	return short
}

// waits reports whether the disk was full a short while ago.
func (c *core) waits() bool {
	return c.prepare.failed && c.active().next < c.prepare.retryAt
}

// nextTask returns the next task for segment files.
func (c *core) nextTask() (task, bool) {
	if !c.taskDue() {
		return task{}, false
	}
	p := &c.prepare
	p.running = true
	t := task{first: c.first(), wipe: c.wipe, made: made{c.synced, c.active().number, c.epoch}}
	switch {
	case c.findBallast() >= 0: // first, because the next segment may need the space
		t.kind = taskRemove
		t.segment = c.takeFree(c.findBallast())
	case c.makeDue():
		if c.ready != nil { // too small for the waiting batch, or too large for a rest
			c.free = append(c.free, c.ready)
			c.ready = nil
		}
		t.kind = taskMake
		t.size = c.nextSize()
		t.atOnce = c.tight || p.failed // without preallocation, only zeros reserve the space
		if i := c.findFree(t.size); i >= 0 && (p.starved || !c.shrinking() || !c.large(c.free[i])) {
			t.segment = c.takeFree(i)
		}
		p.number++
		t.number = p.number
		if t.segment == nil {
			p.slot++
			t.slot = p.slot
		}
	case c.fillDue():
		t.kind, t.segment, t.size = taskFill, c.ready, c.beginFill()
	case !c.waits() && c.findDamaged() >= 0:
		t.kind = taskQuarantine
		t.segment = c.takeFree(c.findDamaged())
	case !c.waits() && c.findMarked() >= 0:
		t.kind = taskWipe
		t.segment = c.takeFree(c.findMarked())
	case c.noted != c.wipe:
		t.kind = taskNote
	default:
		t.kind = taskRemove
		t.segment = c.takeFree(c.findSurplus())
	}
	p.running = c.assertUnused(t.segment)
	return t, p.running
}

// makeDue reports whether a segment should be prepared: the active one is half
// full, or an Append waits for a segment or for a larger one.
func (c *core) makeDue() bool {
	p := &c.prepare
	if c.ready != nil {
		if p.starved {
			return c.ready.size < p.want
		}
		return c.large(c.ready) && c.shrinking() && !c.waits()
	}
	active := c.active()
	return !c.waits() && (p.starved || active.next > active.size/2 || c.leaving() || c.hurries())
}

// nextSize returns the size of the next segment. It grows when the log has several
// segments. On a full disk it is small, because a small segment may still fit. Under a light load it
// is small too, so that few zeros are written ahead.
func (c *core) nextSize() int64 {
	size := c.active().size
	switch {
	case c.tight || c.prepare.failed || c.shrinking(), c.flood == 0 && c.liveBytes() <= c.pressure():
		size = 0
	case len(c.live) > 3:
		size *= 2
	}
	size = min(max(size, c.options.SegmentBytesMin), c.options.SegmentBytesMax)
	want := c.prepare.want
	if want > size && !c.tight && !c.prepare.failed { // the batch may grow while it waits, and would then never fit
		want = vfs.AlignUp(want + want/4)
	}
	return max(size, want)
}

// findDamaged returns the index of a free segment that is evidence of damage,
// or -1.
func (c *core) findDamaged() int {
	return slices.IndexFunc(c.free, func(s *segment) bool { return s.damaged })
}

// findSurplus returns the index of a free segment to remove, or -1.
func (c *core) findSurplus() int {
	i := slices.IndexFunc(c.free, func(s *segment) bool {
		return s.size > c.options.SegmentBytesMax && s.number < c.active().number // metadata name the newest one
	})
	if i >= 0 || len(c.free) <= freeKept {
		return i
	}
	if c.freeBytes() <= c.pressure() {
		return -1
	}
	if i = c.findFree(0); i >= 0 && c.free[i].number == c.prepare.number {
		return -1
	}
	return i
}

// findFree returns the index of the smallest valid free segment with at least
// size bytes. If there is none, it returns that of the largest one, or -1
// without free segments.
func (c *core) findFree(size int64) int {
	best := -1
	for i, s := range c.free {
		switch {
		case s.damaged || c.marked(s):
		case best < 0:
			best = i
		case c.free[best].size >= size:
			if s.size >= size && s.size < c.free[best].size {
				best = i
			}
		case s.size > c.free[best].size:
			best = i
		}
	}
	return best
}

// takeFree removes the free segment with index i and returns it, nil for -1.
func (c *core) takeFree(i int) *segment {
	if i < 0 {
		return nil
	}
	s := c.free[i]
	c.free = slices.Delete(c.free, i, i+1)
	return s
}

// taskDone handles the result of a task. made is the segment of a taskMake. If the disk
// is full, the log tries again after it has written more to the active segment, or
// after Retry. Other errors stop the log.
func (c *core) taskDone(t task, made *segment, err error) {
	p := &c.prepare
	p.running = false
	if err == nil {
		c.noted = t.wipe
	}
	switch {
	case t.kind == taskFill:
		c.fillDone(t, err)
	case err == nil && t.kind == taskWipe:
		c.free = append(c.free, t.segment)
		c.forgotten()
	case err == nil && t.kind == taskMake && c.marked(made): // Forget was called during the task
		c.free = append(c.free, made)
	case err == nil && t.kind == taskMake:
		c.ready, p.failed = made, false
		p.fillAt, p.fillRefused = 0, false
		c.offerReady()
	case err == nil:
		p.failed = false
	case isFull(err):
		if !p.failed {
			c.options.Logf("Commit log cannot prepare a segment yet: %v", err)
		}
		p.failed = true
		p.retryAt = c.active().next + c.active().size/16
		if p.starved {
			p.retryAt = c.active().next + 1
		}
		if t.segment != nil {
			c.free = append(c.free, t.segment)
		}
	default:
		c.stop(err)
	}
}

// offerReady ends the wait for a segment if the ready one is large enough.
func (c *core) offerReady() {
	p := &c.prepare
	if p.starved && c.ready != nil && c.ready.size >= p.want {
		p.starved, p.want = false, 0
		p.fillAt = segmentMax // a piece would make the Append wait again
		c.room()
	}
}

// isFull reports whether err means that the disk has no space for a segment.
func isFull(err error) bool {
	var meta *metaError
	return !errors.As(err, &meta) && vfs.NoRoom(err)
}
