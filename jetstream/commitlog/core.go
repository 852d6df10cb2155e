package commitlog

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"peregrine/internal/vfs"
)

// core decides which data are written to which place, and when they are
// committed. It has no clock and no goroutine, and does no I/O: next returns the
// next transfer, done receives its result, and events collects events for
// writers. Log guards it.
//
//	append ─▶ open ──next──▶ flight ──done──▶ committed
//	         (collects)     (being written)
type core struct {
	options Options
	id      uint64
	epoch   uint64
	base    Position

	live  []*segment // segments with records, oldest first; the last one is active
	ready *segment   // prepared segment that will follow the active one
	free  []*segment // segments without needed records

	open   batchBuffer
	flight batchBuffer
	busy   bool // the disk is writing flight, or syncing

	stagedMax int // size of the part of a batch that can be staged; 0: no staging

	end       Position // end of the placed records
	recordEnd Position // end of the last placed record
	chain     uint64   // checksum of that record
	written   Position
	synced    Position
	evidence  Position // largest synced position in the header of a batch
	committed Position

	syncDue    bool
	settleDue  bool
	flood      int // number of small batches until the load counts as light again
	fullLogged bool
	tight      bool   // little disk space is free, see Log.Retry
	hold       bool   // damage is not recorded by all owners yet, so its evidence is kept
	missing    uint64 // with hold: first segment of the log, although its file is missing
	wipe       uint64 // segments up to this number must be overwritten, see Forget; 0: none
	noted      uint64 // value of wipe in the metadata
	stopped    error

	reason atomic.Pointer[error] // stopped, for readers without the lock

	owners  map[OwnerID]*Owner
	writers []*Writer
	events  []event

	prepare preparing
	round   round
	pace    pace
	stats   Stats
}

// batchBuffer is a batch in memory, aligned for direct I/O.
type batchBuffer struct {
	memory  []byte     // of pages
	pages   *vfs.Pages // nil at first
	used    int        // size of header and records; 0: no batch
	count   int
	header  batchHeader
	segment *segment
	off     int64 // offset in the segment
	directs []ownedDirect
	direct  int // bytes that those write
	slot    int // its slot in the staging file
	staged  int // bytes of header and records in that slot
	batchPace

	// copying counts the writers that copy payloads to memory without the lock. It rises only with the lock, and only for
	// the open batch. It is nil before the first batch.
	copying *sync.WaitGroup
}

// segment is one file of the log.
type segment struct {
	number  uint64
	slot    uint64
	name    string
	file    vfs.File
	size    int64
	sector  int64 // see vfs.Sector
	bind    uint64
	next    int64  // offset for the next batch
	begins  link   // end and checksum that its first batch continues; 0: unknown
	pins    *Owner // owners whose oldest needed record is in this segment
	dirty   bool   // written since its last sync
	damaged bool   // a part is fenced; the file is kept as evidence
	raw     bool   // it became active under a heavy load, and a part of the file was never written
	filled  int64  // the file was written up to here at some time, with zeros or batches
	wiped   int64  // the file contains zeros up to here, after its headers
	made    made
}

// transfer is the next task for the disk: write and sync directs, then write buf
// (if it is set) at off of target, and then sync target (if requested).
type transfer struct {
	directs []ownedDirect
	copying *sync.WaitGroup // buf is complete when this ends
	target  *segment
	buf     []byte
	off     int64
	slot    int // of buf in the staging file
	sync    bool
	end     Position // end of the written data after the transfer
}

// segmentOf returns the live segment of a position, or nil.
func (c *core) segmentOf(p Position) *segment {
	if n := len(c.live); n > 0 && c.live[n-1].number == p.Segment() {
		return c.live[n-1]
	}
	i, found := slices.BinarySearchFunc(c.live, p.Segment(), func(s *segment, number uint64) int {
		return cmp.Compare(s.number, number)
	})
	if !found {
		return nil
	}
	return c.live[i]
}

// segmentAfter returns the first live segment after that of p, or nil.
func (c *core) segmentAfter(p Position) *segment {
	for _, s := range c.live {
		if s.number > p.Segment() {
			return s
		}
	}
	return nil
}

func (c *core) active() *segment { return c.live[len(c.live)-1] }

func (c *core) liveBytes() (n int64) {
	for _, s := range c.live {
		n += s.size
	}
	return n
}

func (c *core) freeBytes() (n int64) {
	for _, s := range c.free {
		n += s.size
	}
	return n
}

// append adds the records of b to the collecting batch, without their payloads: the caller copies these to
// the last b.bytes of the batch. On an error it adds none of them.
func (c *core) append(w *Writer, b *Batch) error {
	if c.stopped != nil {
		return c.stopped
	}
	if len(b.entries) == 0 {
		b.first, b.end = c.end, c.end
		return nil
	}
	if b.bytes == 0 { // other batches have appended all its records
		return nil
	}
	if !c.admit(b) {
		w.waiting = true
		return ErrFull
	}
	o := &c.open
	base, seg, memory := o.off, o.segment, o.memory
	off, chain := o.used, c.chain
	for i := range b.entries {
		e := &b.entries[i]
		if e.moved {
			continue
		}
		n := e.size()
		size := recordSize(n)
		room := memory[off : off+size : off+size]
		little.PutUint64(room[size-8:], 0) // padding; for an empty payload the checksum follows later
		place := base + int64(off)
		chain = putRecordHead(room, recordHeader{length: n, kind: e.kind, flags: e.flags, owner: e.owner.id, chain: chain},
			seg.bind, place, e.hash)
		e.position = at(seg.number, place)
		e.owner.appended(e)
		off += size
	}
	o.used = off
	o.count += len(b.entries) - b.moved
	if len(b.directs) > 0 {
		o.directs = append(o.directs, b.directs...)
		o.direct += b.direct
	}
	c.chain = chain
	c.end = at(seg.number, base+int64(off))
	c.recordEnd = c.end
	b.first, b.end = b.entries[0].position, c.end
	w.inOpen = true
	return nil
}

// admit makes room for b in the collecting batch. If there is no such batch, it
// begins one.
func (c *core) admit(b *Batch) bool {
	o := &c.open
	limit := c.options.QueueBytes
	if b.Urgent {
		limit += limit / 8
	}
	if o.used+o.direct >= limit {
		return false
	}
	if o.used == 0 {
		if !c.openBatch(batchHead+b.bytes, b.Urgent) {
			return false
		}
	} else if int64(o.used+b.bytes) > o.segment.size-o.off {
		return false // the next batch goes to the next segment
	}
	o.grow(o.used+b.bytes, c.options.QueueBytes)
	return true
}

// openBatch begins a batch with room for need bytes. If they do not fit into
// the active segment, it uses the next one.
func (c *core) openBatch(need int, urgent bool) bool {
	s := c.active()
	fits := int64(need) <= s.size-s.next
	s.raw = s.raw && fits // what is left at its end does not matter
	if !fits || c.leaves() && int64(need) <= c.ready.size-c.ready.next {
		if next := c.roll(int64(need), urgent); next != nil {
			s = next
		} else if !fits {
			return false
		}
	}
	c.beginBatch(s)
	return true
}

// beginBatch starts an empty batch at the end of s.
func (c *core) beginBatch(s *segment) {
	o := &c.open
	o.grow(batchHead, c.options.QueueBytes)
	if s.next == segmentHead {
		s.begins = link{c.end, c.chain}
	}
	o.segment, o.off = s, s.next
	o.header = batchHeader{epoch: c.epoch, base: c.base, prev: c.end, chain: c.chain}
	o.used, o.count = batchHead, 0
	o.batchPace = batchPace{queued: c.busy}
	c.chain = o.header.seed(s.bind, s.next)
	c.end = at(s.number, s.next+batchHead)
}

// batchMemoryMin is the first size of the memory of a batch.
const batchMemoryMin = 64 << 10

// grow enlarges the memory to at least n bytes, by doubling it up to bound.
func (o *batchBuffer) grow(n, bound int) {
	if n <= len(o.memory) {
		return
	}
	if o.copying == nil {
		o.copying = new(sync.WaitGroup)
	}
	o.copying.Wait()
	pages := vfs.NewPages(max(int(vfs.AlignUp(int64(n))), min(2*len(o.memory), bound), batchMemoryMin))
	copy(pages.Bytes(), o.memory[:o.used])
	o.memory, o.pages = pages.Bytes(), pages
}

// roll makes the prepared segment the active one, if there is one with room for
// need bytes. Otherwise preparing a segment becomes urgent.
func (c *core) roll(need int64, urgent bool) *segment {
	limit := c.options.LiveBytesMax
	if urgent {
		limit += c.urgentBytes()
	}
	if c.reaches(limit) {
		c.full(limit)
		return nil
	}
	s := c.ready
	if s == nil || c.prepare.filling || need > s.size-s.next {
		c.prepare.starve(vfs.AlignUp(segmentHead + need))
		if c.prepare.want > c.options.SegmentBytesMin { // a resting log would replace the large segment before the batch comes again
			c.prepare.restEnd = 0
		}
		return nil
	}
	c.ready = nil
	s.raw = s.filled < s.size && c.replacesRaw()
	c.live = append(c.live, s)
	c.prepare.retryAt = 0
	c.stats.Rolls++
	c.press()
	c.left()
	c.beginRound()
	return s
}

// full is called when the log has reached its size limit.
func (c *core) full(limit int64) {
	c.press()
	if !c.fullLogged && !c.narrow() {
		c.fullLogged = true
		c.options.Logf("Commit log is full: %d bytes are needed by their owners, limit %d", c.liveBytes(), limit)
	}
}

// next returns the next task for the disk. It returns false if the disk is busy
// or has nothing to do.
func (c *core) next() (transfer, bool) {
	if c.busy || c.stopped != nil {
		return transfer{}, false
	}
	if c.open.used == 0 && (c.settleDue && c.recordEnd > c.evidence || c.leaves()) {
		c.settle()
	}
	c.settleDue = false
	if n := len(c.live); n > 1 && c.live[n-2].dirty {
		return c.syncOnly(c.live[n-2]), true // a new segment begins after the old one is on disk
	}
	if c.batchDue() {
		if !c.assertBatch() {
			return transfer{}, false
		}
		return c.closeBatch(), true
	}
	if c.syncDue && c.active().dirty {
		c.syncDue = false
		return c.syncOnly(c.active()), true
	}
	c.syncDue = false
	return transfer{}, false
}

// syncOnly returns a transfer that only syncs a segment. Afterwards all written
// data are on disk, because at most one segment is dirty.
func (c *core) syncOnly(s *segment) transfer {
	c.busy = true
	return transfer{target: s, sync: true, end: c.written}
}

// settle begins a batch without records. Its header records the synced
// position. If there is no segment for it, a later Tick tries again.
func (c *core) settle() {
	if c.openBatch(batchHead, true) {
		c.syncDue = true
	}
}

// closeBatch ends the collecting batch and swaps the buffers.
func (c *core) closeBatch() transfer {
	o := &c.open
	o.header.bytes, o.header.count, o.header.synced = int64(o.used), o.count, c.synced
	padded := int(vfs.AlignUp(int64(o.used)))
	clear(o.memory[o.used:padded])
	putBatchHead(o.memory, o.header, o.segment.bind, o.off)
	c.evidence = c.synced
	s := o.segment
	s.next = o.off + int64(padded)
	t := transfer{directs: o.directs, target: s, buf: o.memory[:o.writeBytes()], off: o.off, slot: o.slot, end: at(s.number, o.off+int64(o.used))}
	t.copying, t.sync = o.copying, c.options.SyncInterval == 0 || c.syncDue
	c.syncDue = false
	c.weigh(padded)
	s.dirty, s.filled = true, max(s.filled, s.next)

	c.busy = true
	c.open, c.flight = c.flight, c.open
	c.open.used = 0
	if len(c.open.memory) > 2*c.options.QueueBytes {
		c.open.memory, c.open.pages = nil, nil // the memory had grown for one large batch
	}
	for _, w := range c.writers {
		w.inFlight, w.inOpen = w.inOpen, false
	}
	c.stats.Batches++
	c.stats.Records += uint64(c.flight.count)
	c.stats.Bytes += uint64(padded)
	c.advanceRound()
	c.room()
	return t
}

// writeBytes returns the length of the batch's write. A small batch leaves out the sectors of its last block that it
// does not use. In space that was never written, the file system would add them and wait for that.
func (o *batchBuffer) writeBytes() int64 {
	s, used := o.segment, int64(o.used)
	padded := vfs.AlignUp(used)
	if padded >= largeBatch || o.off+padded > s.filled {
		return padded
	}
	return (used + s.sector - 1) / s.sector * s.sector
}

// onlyWriter returns the writer of the batch that is being written, or nil if the batch has
// none or several.
func (c *core) onlyWriter() (only *Writer) {
	for _, w := range c.writers {
		if w.inFlight {
			if only != nil {
				return nil
			}
			only = w
		}
	}
	return only
}

// refuses reports whether a writer waits for room.
func (c *core) refuses() bool {
	return slices.ContainsFunc(c.writers, func(w *Writer) bool { return w.waiting })
}

// room tells refused writers to try again.
func (c *core) room() {
	for _, w := range c.writers {
		if w.waiting {
			w.waiting = false
			c.events = append(c.events, event{kind: eventRoom, writer: w})
		}
	}
}

// done handles the result of a transfer.
func (c *core) done(t transfer, err error) {
	c.busy = false
	if err != nil {
		c.stop(err)
		return
	}
	c.written = t.end
	if t.sync {
		t.target.dirty = false
		c.synced = t.end
		c.stats.Syncs++
	}
	c.flight.used, c.flight.direct, c.flight.staged = 0, 0, 0
	clear(c.flight.directs)
	c.flight.directs = c.flight.directs[:0]
	if t.sync || c.options.SyncInterval > 0 {
		c.committed = max(c.committed, t.end)
	}
	written := c.committed
	c.commitStaged()
	for _, w := range c.writers {
		if w.inFlight || t.sync && c.options.SyncInterval > 0 || w.inOpen && c.committed > written {
			w.inFlight = false
			c.events = append(c.events, event{kind: eventCommitted, writer: w, position: c.committed})
		}
	}
	c.released()
}

// stop ends the log for good. Committed records stay committed.
func (c *core) stop(err error) {
	if c.stopped != nil {
		return
	}
	c.setStopped(fmt.Errorf("%w: %w", ErrStopped, err))
	c.options.Logf("Commit log stopped: %v", err)
	for _, w := range c.writers {
		c.events = append(c.events, event{kind: eventStopped, writer: w})
	}
}

func (c *core) setStopped(reason error) {
	c.stopped = reason
	c.reason.Store(&reason)
}

// first returns the number of the oldest segment with records, or with damage
// that is not recorded yet.
func (c *core) first() uint64 {
	if c.hold && c.missing != 0 {
		return c.missing
	}
	return c.live[0].number
}

// released moves the oldest segments to the free ones, as long as no owner
// needs them.
func (c *core) released() {
	for len(c.live) > 1 {
		s := c.live[0]
		if s.pins != nil || s.dirty || s.damaged && c.hold {
			return
		}
		c.live[0] = nil
		c.live = c.live[1:]
		c.free = append(c.free, s)
		c.fullLogged = false
		c.stats.Recycled++
		c.room() // a log that was full has room again
	}
}

// find returns the bytes at p, up to the end of their batch, if the batch is
// not written yet, else nil. They are borrowed until the lock is released.
func (c *core) find(p Position) []byte {
	for _, o := range []*batchBuffer{&c.open, &c.flight} {
		if o.used == 0 || o.segment.number != p.Segment() {
			continue
		}
		if i := p.Offset() - o.off; i >= batchHead && i < int64(o.used) {
			return o.memory[i:o.used]
		}
	}
	return nil
}
