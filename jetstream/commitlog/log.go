package commitlog

import (
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/machine/aio"
	"peregrine/internal/base/park"
	"peregrine/internal/vfs"
)

// A Log is the log of one disk. Any goroutine may call Append and the methods
// of Owner and Reader. The callers of Step and Prepare do the I/O: goroutines
// that Start has started, or a simulation.
type Log struct {
	committed atomic.Uint64
	synced    atomic.Uint64
	prepared  atomic.Uint64          // segments that were made ready, see Progress
	latency   atomic.Int64           // copy of core.pace.latency
	alone     atomic.Pointer[Writer] // the only writer of the batch in flight, or nil; changed with mu

	mu      sync.Mutex // guards core, damages, closing, doubt
	core    *core
	damages []Damage
	closing bool
	doubt   bool // data that rely on the log may not be on disk, so Close records no clean end

	timing timing

	files *files // belongs to the caller of Prepare
	lock  io.Closer

	async    *aio.Writer // nil: a thread waits for each write; belongs to the caller of Step
	blocking error       // why each write blocks a thread; nil: small writes are asynchronous
	commit   *park.Bell
	preparer *park.Bell
	stop     atomic.Bool   // set by Close
	join     func()        // waits for the end of committer and preparer; nil before Start
	timer    timer         // with mu
	armed    time.Duration // with mu: the setting of the running timer; 0: none runs
	batches  uint64        // with mu: number of batches when the timer was armed
	events   []event       // belongs to the caller of Step
	wakeAt   int64         // belongs to the caller of Step: copy of core.pace.wakeAt
	again    *transfer     // with mu: a transfer that found no disk space
	retry    bool          // with mu: there may be disk space again

	// Start sets these.
	spawn   func(w *Writer, job func()) // runs a job beside the committer; the caller holds mu
	helpers chan struct{}               // a semaphore for the goroutines that write Directs; nil: no goroutines
}

func newLog(c *core, f *files, lock io.Closer) *Log {
	l := &Log{core: c, files: f, lock: lock, commit: park.NewBell(), preparer: park.NewBell()}
	l.committed.Store(uint64(c.committed))
	l.synced.Store(uint64(c.synced))
	return l
}

// NewWriter registers a writer. events may be nil for one that calls Committed
// regularly instead.
func (l *Log) NewWriter(events Events) *Writer {
	if events == nil {
		events = silent{}
	}
	w := &Writer{log: l, events: events}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.core.writers = append(l.core.writers, w)
	return w
}

// silent ignores events.
type silent struct{}

func (silent) Committed(Position)          {}
func (silent) Room()                       {}
func (silent) Checkpoint(*Owner, Position) {}
func (silent) Stopped(error)               {}

// Owner claims an owner for this writer, which will receive requests for its
// checkpoints. If the log does not know the owner, it adds it.
func (w *Writer) Owner(id OwnerID) *Owner {
	l := w.log
	l.mu.Lock()
	defer l.mu.Unlock()
	o := l.core.claim(l, id)
	o.writer = w
	return o
}

// Append adds the batch to the log. On an error it adds nothing. Afterwards
// Batch.Position and Batch.End return the positions. The batch is committed when
// Events.Committed reports that. Errors: ErrFull, ErrStopped, ErrClosed,
// ErrTooLarge.
func (w *Writer) Append(b *Batch) error {
	if err := b.check(); err != nil {
		return err
	}
	b.hash()
	room, copying, err := w.reserve(b)
	if copying != nil {
		b.copyTo(room)
		copying.Done()
	}
	if err == nil {
		b.leaveOrigins()
	}
	return err
}

// lockedCopyMax is the size of a batch up to which a copy takes about as long as the rest of the work with the lock.
const lockedCopyMax = 1 << 10

// reserve gives the records of b their places. If copying is set, the caller copies the payloads to room and then calls Done.
func (w *Writer) reserve(b *Batch) (room []byte, copying *sync.WaitGroup, err error) {
	l := w.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closing {
		return nil, nil, ErrClosed
	}
	l.alone.Store(nil)
	if err = l.core.append(w, b); err == nil && b.bytes > 0 {
		l.noteAppend()
		l.noteCallers(b)
		o := &l.core.open
		room = o.memory[o.used-b.bytes : o.used]
		switch {
		case o.used <= l.core.stagedMax: // records are staged in order
			b.copyTo(room)
			l.stage(b.bytes)
		case b.bytes <= lockedCopyMax:
			b.copyTo(room)
		default:
			copying = o.copying
			copying.Add(1)
		}
	}
	if err == ErrFull && l.core.prepare.starved {
		l.files.hurry.Store(true) // also finishes a segment that is being filled
	}
	l.wake()
	return room, copying, err
}

// wake wakes the goroutines that have work. The caller holds the lock.
func (l *Log) wake() {
	c := l.core
	if !c.busy && ((c.batchDue() && !l.sleepsOn()) || c.leaves() || c.syncDue || c.settleDue || len(c.events) > 0) {
		l.commit.Ring()
	}
	if c.taskDue() {
		l.preparer.Ring()
	}
}

// Staging reports whether records can be committed when Append returns, and Append never waits for the device. See
// Options.StagingBytes.
func (l *Log) Staging() bool { return l.files.staging != nil && !l.files.staging.shared.MayWait() }

// Committed returns the end of the committed records.
func (l *Log) Committed() Position { return Position(l.committed.Load()) }

// Synced returns the end of the records on disk. With a sync interval it may be
// below Committed.
func (l *Log) Synced() Position { return Position(l.synced.Load()) }

// Progress returns a number that grows with each sync of records, and with each segment that becomes ready. On a slow disk,
// records can wait for their segment for seconds.
func (l *Log) Progress() uint64 { return l.synced.Load() + l.prepared.Load() }

// Oldest returns the beginning of the oldest segment. In a log that has opened without any batch, Synced is 0 and
// Oldest is beyond all positions of earlier runs.
func (l *Log) Oldest() Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	return at(l.core.first(), 0)
}

// Alone returns the only writer with records in the batch that the disk is writing. It
// returns nil if there is no such writer, or if the next batch has begun. The writer will
// receive Events.Committed or Events.Stopped after this call, and no record that it appends
// before that event can be written earlier than one that it appends then.
func (l *Log) Alone() *Writer { return l.alone.Load() }

// Sync asks for a sync of all appended records soon, whatever the sync interval
// is. Events.Committed is called again when they are on disk.
func (l *Log) Sync() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.core.syncDue = l.core.synced < l.core.end
	l.wake()
}

// Step delivers events and does the next transfer to disk, if there is one. It
// returns false if there was nothing to do. Only one Step may run at a time.
func (l *Log) Step() bool {
	l.mu.Lock()
	var t transfer
	var ok bool
	if !l.beginStep() {
		t, ok = l.core.next()
	}
	l.wakeAt = l.core.pace.wakeAt
	if ok && t.buf != nil {
		l.noteFlight()
	}
	if l.again != nil && l.retry {
		t, ok, l.again = *l.again, true, nil
	}
	l.retry = false
	// Directs may have to wait for disk space, and staged records wait for nothing. On a slow disk, the log times the callers.
	if ok && t.buf != nil && len(t.directs) == 0 && l.files.staging == nil && l.core.pace.latency == 0 {
		l.alone.Store(l.core.onlyWriter())
	}
	told := l.takeEvents()
	l.mu.Unlock()
	l.deliver()
	if !ok {
		return told
	}
	if t.buf != nil {
		t.copying.Wait()
	}
	begun := l.now()
	err := l.timedTransfer(t)
	ended := l.now()
	if s := l.files.staging; s != nil && err == nil && t.buf != nil {
		s.reset(t.slot)
	}
	l.mu.Lock()
	if (len(t.directs) > 0 || l.core.prepare.retries) && vfs.NoRoom(err) && !l.closing {
		l.alone.Store(nil)
		again := t // a copy, so that t is not allocated
		l.again = &again
		l.mu.Unlock()
		return told
	}
	l.alone.Store(nil)
	if err == nil {
		l.noteTransfer(t, begun, ended)
	}
	l.core.done(t, err)
	if l.core.flood > 0 {
		l.files.hurry.Store(true)
	}
	l.synced.Store(uint64(l.core.synced))
	l.committed.Store(uint64(l.core.committed))
	l.takeEvents()
	l.wake()
	l.arm()
	l.mu.Unlock()
	l.deliver()
	return true
}

// takeEvents exchanges the list of events for an empty one.
func (l *Log) takeEvents() bool {
	l.events, l.core.events = l.core.events, l.events[:0]
	return len(l.events) > 0
}

// deliver calls the writers. The caller does not hold the lock.
func (l *Log) deliver() {
	for i, e := range l.events {
		switch e.kind {
		case eventCommitted:
			e.writer.events.Committed(e.position)
		case eventRoom:
			e.writer.events.Room()
		case eventCheckpoint:
			e.writer.events.Checkpoint(e.owner, e.position)
		case eventStopped:
			e.writer.events.Stopped(l.Err())
		}
		l.events[i] = event{}
	}
	l.events = l.events[:0]
}

func (l *Log) transfer(t transfer) error {
	if done, err := l.submit(t); done {
		return err
	}
	l.commit.Leave()
	if len(t.directs) > 0 {
		if err := l.putDirects(t.directs); err != nil {
			return err
		}
	}
	switch {
	case t.buf == nil:
		return t.target.file.SyncData()
	case t.sync:
		return t.target.file.WriteSync(t.buf, t.off)
	default:
		_, err := t.target.file.WriteAt(t.buf, t.off)
		return err
	}
}

// Prepare does the next task for segment files, if there is one, such as
// preparing or removing a segment. It returns false if there was nothing to do.
// Only one Prepare may run at a time, but it may run beside Step.
func (l *Log) Prepare() bool {
	l.mu.Lock()
	t, ok := l.core.nextTask()
	l.files.hurry.Store(l.core.prepare.starved || l.core.flood > 0)
	if l.core.stopped != nil {
		l.wake() // the committer tells the writers of a failed assertion
	}
	l.mu.Unlock()
	if !ok {
		return false
	}
	made, err := l.files.run(t, l.core.id)
	if err == nil && t.kind == taskMake {
		l.prepared.Add(1)
	}
	l.mu.Lock()
	l.core.taskDone(t, made, err)
	l.wake()
	l.mu.Unlock()
	return true
}

// Replay replays records again. Without before, it replays everything that Open has
// replayed; this works only if nothing was appended since and the log is not started.
// With before, it replays the segments from that of position from up to the one
// before that of position before. This works at any time, as long as an owner needs
// the first of these segments. Replay reads files and waits for the disk.
func (l *Log) Replay(from, before Position, replay Replay) error {
	l.mu.Lock()
	c := l.core
	r := &recovery{replay: replay, owners: map[OwnerID]*ownerSeen{}, used: map[*segment]bool{}}
	if before == 0 {
		r.clean, r.cleanChain = c.end, c.chain
	}
	for _, s := range c.live {
		if before != 0 && s.number >= before.Segment() {
			r.clean, r.cleanChain = s.begins.end, s.begins.chain // the scan must reach this position
			if r.clean == 0 {
				r.clean = at(s.number, 0) // damage extends into this segment
			}
			break
		}
		if s.number >= from.Segment() {
			own := *s // a copy, because findings of this scan are known already, or the next Open finds them
			r.live = append(r.live, &own)
		}
	}
	r.window.fence = c.options.IsolateUnreadable
	l.mu.Unlock()
	if len(r.live) == 0 {
		return nil
	}
	return r.run()
}

// Err returns the reason why the log has stopped, or nil. It takes no lock.
func (l *Log) Err() error {
	if reason := l.core.reason.Load(); reason != nil {
		return *reason
	}
	return nil
}

// Stats returns counters and sizes.
func (l *Log) Stats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.core.stats
	s.Segments, s.Free, s.LiveBytes = len(l.core.live), len(l.core.free), l.core.liveBytes()
	s.First, s.Committed = at(l.core.live[0].number, segmentHead), l.core.committed
	return s
}

// Full reports whether the log has reached its size limit. Then only urgent
// batches get new segments.
func (l *Log) Full() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.core.reaches(l.core.options.LiveBytesMax)
}

// DamageNoted reports that every owner has durably recorded the damage that
// Open has found. Until then each Open reports it again, and its segments are
// kept. Afterwards they move to quarantine when no owner needs them.
func (l *Log) DamageNoted() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.core.hold = false
	l.core.released()
	l.wake()
}

// Unclaimed returns the owners that have records but no writer. They keep their
// segments from being reused, so the caller should claim them, or drop and
// release them.
func (l *Log) Unclaimed() []OwnerID {
	l.mu.Lock()
	defer l.mu.Unlock()
	var ids []OwnerID
	for id, o := range l.core.owners {
		if o.writer == nil {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// Shrink leaves the memory of large batches to the garbage collector, unless it is in use. It is for a log at rest.
func (l *Log) Shrink() {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.core
	if c.busy || c.open.used > 0 {
		return
	}
	for _, o := range [...]*batchBuffer{&c.open, &c.flight} {
		if o.used == 0 && len(o.memory) > batchMemoryMin {
			o.memory, o.pages = nil, nil
		}
	}
}
