package engine

import (
	"math"
	"sync/atomic"

	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
)

// The engine recovers from a full disk. While less than Options.DiskReserve is free, the
// application refuses new messages (Shard.DiskFull), and the rest of the disk is for
// deletions, acknowledgements and checkpoints. If something else fills the disk completely,
// the spare file shrinks, which gives deletions the space that they need. Jobs without
// space wait and are tried again; their data are in the log. If the log has no space for its
// next segment, it accepts no records until there is some.
//
//	free ≥ 1.5 reserve ──free < reserve──▶ refuse messages ──a write finds no room──▶ shrink spare
//	        ▲                                   │ free ≥ 1.5 reserve                     │
//	        └── make spare again ◀──────────────┴────────────────────────────────────────┘
type diskWatch struct {
	at      int64 // time of the next measurement, Unix nanoseconds
	running bool
	waited  int // steps for which a closing shard has waited for the log
	// unprepared has the removals that wait for another attempt.
	unprepared []removal
}

// diskRoom is the engine's knowledge of the free space on its disk.
type diskRoom struct {
	full    atomic.Bool   // at most the reserve is free
	low     atomic.Bool   // less than four times the reserve is free, or will be; until it is five times
	short   atomic.Bool   // a write failed for lack of space since the last measurement
	urgent  atomic.Bool   // that write would have freed space
	free    atomic.Int64  // bytes at the last measurement
	reserve atomic.Int64  // bytes
	left    atomic.Int64  // bytes that may be written before the next measurement
	bytes   atomic.Int64  // the size of the data that the directory may hold
	dead    atomic.Int64  // dead bytes of all streams at their last surveys
	runs    atomic.Int32  // shared by the stores that write messages directly
	alarms  atomic.Uint64 // number of measurements that have found space low

	watcher atomic.Pointer[func(free int64)] // is called after each measurement

	log   commitlog.Options // as the caller has set them; immutable
	spare int64             // size of the spare file, 0 without one; owned by the running measurement
}

// begin takes the sizes from o, and returns the options of the log.
func (r *diskRoom) begin(o *Options) commitlog.Options {
	r.log = o.Log
	if o.RoomBytes == nil {
		r.bytes.Store(noBound)
		return o.Log
	}
	r.bytes.Store(min(max(*o.RoomBytes, 0), noBound-1))
	return o.Log.Within(r.bytes.Load())
}

// SetRoom changes Options.RoomBytes. Files adopt the new size as they are replaced. Any goroutine may call it.
func (e *Engine) SetRoom(bytes int64) {
	bytes = min(max(bytes, 0), noBound-1)
	if e.room.bytes.Swap(bytes) != bytes {
		e.log.Resize(e.room.log.Within(bytes))
		e.measureSoon()
	}
}

// measureSoon makes the first shard measure the free space in its next step.
func (e *Engine) measureSoon() {
	e.room.left.Store(0)
	e.shards[0].bell.Ring()
}

// freed is called when files have been removed. Publishers need not wait for the next regular
// measurement then.
func (s *Shard) freed() {
	if e := s.engine; e.tight() && !e.room.short.Load() {
		e.measureSoon()
	}
}

// tight reports whether the log should be as small as possible.
func (e *Engine) tight() bool { return e.DiskFull() || e.room.low.Load() }

const (
	reserveDisk  = 256 << 20
	reserveLeast = 4 << 20 // for writes that are in flight when the disk is measured
	reservePart  = 20
	noBound      = math.MaxInt64 // diskRoom.bytes without Options.RoomBytes
)

// DiskFull reports that at most the reserve of the disk is free. The application should
// then refuse messages. All other operations continue.
func (s *Shard) DiskFull() bool { return s.engine.DiskFull() }

// DiskFull is the same for all shards. Any goroutine may call it.
func (e *Engine) DiskFull() bool { return e.room.full.Load() }

// watch measures the free space, and retries writes that failed for lack of space. Only
// the first shard measures.
func (s *Shard) watch(now int64) {
	s.folders.ask(now)
	s.reclaimer.step(now)
	w := &s.disk
	room := &s.engine.room
	if s.DiskFull() || s.writer.refused { // a shard that was at rest has planned its next tick much later
		w.at = min(w.at, now+trimEvery)
		s.trimAt = min(s.trimAt, now+trimEvery)
	}
	if (now < w.at && !s.closing && (s.index != 0 || room.left.Load() > 0)) || w.running || s.failed != nil {
		return
	}
	w.at = now + s.pause()
	if s.closing && s.giveUp() {
		return
	}
	s.retryRemovals()
	if len(s.starved) > 0 {
		s.wake() // some assets there may wait for space too
	}
	for _, a := range s.starved {
		if !a.removed {
			a.store.room()
			s.enqueue(a)
		}
	}
	clear(s.starved)
	s.starved = s.starved[:0]
	if s.index != 0 || s.closing {
		if s.writer.refused && !s.closing { // the log may wait for another attempt to make a segment
			s.engine.measureSoon()
		}
		return
	}
	e := s.engine
	e.log.Lift(e.DiskFull())
	if e.log.Retry(e.tight()) {
		e.noRoom(commitlog.ErrFull)
	}
	w.running = true
	freed := false
	s.submit(func() { freed = e.measure() }, func() {
		w.running = false
		if freed {
			w.at = 0
		}
		if watcher := e.room.watcher.Load(); watcher != nil {
			(*watcher)(e.room.free.Load())
		}
	})
}

// OnMeasured makes the first shard call f after each measurement of the free space, which is in bytes. A measurement
// follows at once, and after each change of DiskFull. f must not block. Any goroutine may call OnMeasured.
func (e *Engine) OnMeasured(f func(free int64)) {
	e.room.watcher.Store(&f)
	e.measureSoon()
}

// giveUp ends the wait of a closing shard for a log without space, or for a full log whose
// oldest records belong to something that has stopped. The shard's last records
// were never durable, and were never acknowledged. giveUp reports whether it has ended the
// wait.
func (s *Shard) giveUp() bool {
	s.engine.log.Lift(s.DiskFull())
	s.engine.log.Retry(s.engine.tight())
	pinned := s.writer.full() && s.engine.failures.Load()
	if !pinned && (!s.DiskFull() || (!s.writer.refused && s.writer.synced == s.writer.mark)) {
		return false
	}
	if s.disk.waited++; s.disk.waited < erasePolled {
		return false
	}
	s.fail(commitlog.ErrFull)
	return true
}

// Space measures the disk of the data directory. It may wait for the file system.
func (e *Engine) Space() (vfs.Space, error) { return e.fs.Space() }

// measure measures the free space, and maintains the spare file. It reports whether that has freed space.
func (e *Engine) measure() (freed bool) {
	space, err := e.fs.Space()
	if err != nil {
		e.room.left.Store(1 << 20) // otherwise the next measurement follows at once
		return false
	}
	reserve, short := e.options.DiskReserve, e.room.short.Swap(false)
	if reserve <= 0 {
		reserve = min(reserveDisk, max(space.Total/reservePart, min(reserveLeast, space.Total/8)))
	}
	e.room.free.Store(space.Free)
	e.room.reserve.Store(reserve)
	e.measured(space.Free, reserve, short)
	soon := space.Free - e.log.Stats().LiveBytes // blocks may lack all that is in the log
	// The next measurement comes after a quarter of the room: each byte is written twice.
	overdue := e.room.left.Swap(max((soon-reserve)/8, reserve/8, 1<<20)) < 0
	// Until that measurement holds publishers, their messages can take twice the least reserve in the log and in blocks.
	e.room.low.Store(soon < 4*reserve || (e.room.low.Load() && soon < 5*reserve))
	if e.tight() {
		e.room.alarms.Add(1)
	}
	if overdue || e.tight() {
		for _, s := range e.shards {
			s.bell.Ring()
		}
	}
	return e.tendSpare(space.Free, reserve, short)
}

// measured records the number of free bytes. The disk counts as full until one and a half
// times the reserve is free and no write has failed for lack of space since the last
// measurement. The latter may happen because of a quota.
func (e *Engine) measured(free, reserve int64, short bool) {
	was := e.DiskFull()
	is := free < reserve || (was && (short || free < reserve+reserve/2))
	if is == was {
		return
	}
	e.room.full.Store(is)
	if is {
		e.options.Logf("Disk is almost full: %d bytes are free, new messages are refused below %d (see docs/operations.md#disk-full)",
			free, reserve)
	} else {
		e.options.Logf("Disk has room again: %d bytes are free, new messages are accepted", free)
	}
	for _, s := range e.shards {
		s.bell.Ring()
	}
}

// wrote counts bytes that the log has taken. They will be written to disk once
// or twice.
func (s *Shard) wrote(n int) {
	s.reclaimer.written += int64(n)
	if left := s.engine.room.left.Add(int64(-n)); left <= 0 && left > int64(-n) {
		s.engine.shards[0].bell.Ring()
	}
}

// noRoom records that a write has failed for lack of space, before a
// measurement shows that.
func (e *Engine) noRoom(err error) {
	e.room.short.Store(true)
	if !e.room.full.Swap(true) {
		e.options.Logf("Disk is full, new messages are refused: %v (see docs/operations.md#disk-full)", err)
		e.measureSoon()
	}
}

// noRoom makes an asset wait for space. A closing shard does not wait, because the data
// that its files lack are in the log.
func (s *Shard) noRoom(a *asset, err error) {
	if !s.closing && ((s.writer.refused && a.keepsLog()) || (a.stream != nil && a.stream.Messages.Garbage() > 0)) {
		s.engine.room.urgent.Store(true)
	}
	s.engine.noRoom(err)
	if s.closing {
		a.store.stop(err)
		return
	}
	a.want = true // the checkpoint may have to start again
	s.starved = append(s.starved, a)
	if g := a.groupOf(); g != nil {
		g.starveInstall()
	}
}
