package engine

import (
	"sync"
	"sync/atomic"

	"peregrine/internal/base/invariant"
	"peregrine/internal/base/memory"
	"peregrine/internal/base/park"
	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/internal/base/clock"
)

// A Mark counts the log records of a shard. A change is durable once
// Shard.Durable is at least the value that Shard.Mark returned after the
// change.
type Mark uint64

// An App is the application on a shard. The shard's goroutine calls its
// methods, one at a time.
type App interface {
	// Turn does a limited amount of work. now is the time in Unix nanoseconds. more
	// means that work is left; Shard.Ring schedules another call. Turn is not called
	// while the log accepts no records, so the senders of work have to wait. After
	// Failed it is still called, so that requests are answered; records are then
	// only counted, and Durable does not change.
	Turn(now int64) (more bool)
	// Durable reports that Shard.Durable has increased to m, or that StreamAsset.Durable has increased.
	Durable(m Mark)
	// Expired reports that messages of a stream have just been removed because of
	// their age or TTL. Changes that the application makes now are in the same log
	// batch as the removals, unless the batch is full.
	Expired(st *StreamAsset, now int64)
	// Failed reports that a stream or consumer has stopped, or the whole shard
	// if both are nil. From now on changes are refused; reads continue.
	Failed(st *StreamAsset, c *ConsumerAsset, err error)
	// Serves reports whether the application is ready for Expired. A stream is open, and its group may lead, before it is
	// served. A message that expired then would get no delete marker.
	Serves(*StreamAsset) bool
	// Lost reports that damage has cost a stream messages.
	Lost(ID)
	// SetOwnerCheck is called once, before the first turn. check fails if its caller does not own the shard.
	SetOwnerCheck(check func())
}

// AppDefaults has the methods of an App that serves each open stream, and keeps no state about its messages.
type AppDefaults struct{}

func (AppDefaults) Serves(*StreamAsset) bool { return true }
func (AppDefaults) Lost(ID)                  {}
func (AppDefaults) SetOwnerCheck(func())     {}

// A Shard owns streams and consumers, on one goroutine. It collects their log
// records and passes them to the log once in each step, so all changes of a
// step are in one batch.
//
//	Turn ─▶ stores ─▶ records ──flush──▶ log ──committed──▶ Durable
//	                     │ refused: no Turn
//	assets with work ─▶ jobs on workers ─▶ finish ─▶ Need: segments go
type Shard struct {
	engine  *Engine
	index   int
	divisor int64 // see Limit
	app     App
	bell    *park.Bell
	rung    atomic.Bool
	inbox   inbox
	step    sync.RWMutex    // held during each step, and by Hold; for reading by Share
	sharers atomic.Int32    // callers of Share; only builds with invariants count them
	owner   invariant.Owner // the goroutine that runs a step, or has called Hold

	turns turnWatch

	// Owned by the goroutine.
	writer    logWriter
	jumps     clock.Jumps // see SetClockOffset
	unsynced  unsyncedList
	streams   map[ID]*StreamAsset
	consumers map[ID]*ConsumerAsset
	list      []*StreamAsset // all streams, for visiting them in turn

	failed error

	touched     []*asset
	due         []*asset // assets that may have a job
	waiting     []*asset // assets that wait until the log has taken or committed their records
	removals    []removal
	syncs       earlySyncs
	postponed   []postponed
	running     int // number of jobs on workers
	timers      expiryHeap
	expireExtra int   // see expireBatch
	wakeAt      int64 // see Wake; 0: never
	stepped     int64 // time of the last step
	sleepsUntil int64 // time of the next step without a Ring
	trimAt      int64
	steps       int  // number of steps since the last tick, see trim
	tickMark    Mark // mark at the last tick
	rested      int  // number of ticks without other work
	tidied      int  // streams that those have reached
	trimmed     int  // index in list
	untrimmed   int  // streams that are due, times trimRound
	saver       catalogSaver
	noted       Mark // mark of the newest change of the catalog
	scrubs      scrubber
	damage      damageWatch
	forgets     erasures
	starved     []*asset // assets whose jobs wait for disk space
	disk        diskWatch
	reclaimer   reclaimer
	folders     folderMaker
	memory      memoryBalancer
	groups      replicator
	closing     bool
	idle        bool // closed, and all work is done
}

const (
	lookBytes = 128 << 10 // size of records after which a store may have a job
	loadMax   = 4 << 20   // size of records not taken by the log at which Turn is not called
)

func newShard(e *Engine, index int) *Shard {
	s := &Shard{engine: e, index: index, bell: park.NewBell(), streams: map[ID]*StreamAsset{}, consumers: map[ID]*ConsumerAsset{}}
	s.groups.shard, s.reclaimer.shard, s.scrubs.shard, s.forgets.shard = s, s, s, s
	s.folders.shard, s.saver.shard, s.memory.shard = s, s, s
	s.writer.early.written = func() { s.Do(func(*Shard) { s.writer.early.writing = false }) }
	s.damage = damageWatch{shard: s, reported: map[string]int64{}}
	s.memory.streams.Attach(e.options.Budget.Pool(memory.Streams))
	s.memory.active.Attach(e.options.Budget.Pool(memory.ReadCaches))
	s.memory.entries.Attach(e.options.Budget.Pool(memory.Replication))
	s.divisor = limitDivisor(e.options.Shards, e.options.Memory())
	return s
}

const (
	queuedBytes = 32 << 20 // about the sum of a shard's fixed limits
	fewShards   = 4        // so many shards keep these limits in any memory
	divisorMax  = 32
)

// limitDivisor returns the number by which each of so many shards divides its fixed limits, so that all fit into half of the memory.
func limitDivisor(shards int, memory int64) int64 {
	if shards <= fewShards {
		return 1
	}
	room := max(memory/2, 1)
	return min((int64(shards)*queuedBytes+room-1)/room, divisorMax)
}

// Limit returns the shard's part of a fixed limit for queued bytes. That is less if there are many shards in little memory.
// The result never changes. Any goroutine may call it.
func (s *Shard) Limit(bytes int64) int64 { return bytes / max(s.divisor, 1) }

// Index returns the shard's number, from 0.
func (s *Shard) Index() int { return s.index }

// Mark returns the mark of the newest record.
func (s *Shard) Mark() Mark { return s.writer.mark }

// Durable returns the mark up to which all records are committed.
func (s *Shard) Durable() Mark { return s.writer.durable }

// Err returns the reason why the shard accepts no more changes, or nil.
func (s *Shard) Err() error { return s.failed }

// Stream returns a stream, or nil.
func (s *Shard) Stream(id ID) *StreamAsset { return s.streams[id] }

// Consumer returns a consumer, or nil.
func (s *Shard) Consumer(id ID) *ConsumerAsset { return s.consumers[id] }

// Streams calls visit for each stream, in no particular order.
func (s *Shard) Streams(visit func(*StreamAsset)) {
	for _, st := range s.list {
		visit(st)
	}
}

// Full reports that the log accepts no records at the moment, or that too many wait for their
// files. It is also true during a hold for disk space. Turn is then not called.
func (s *Shard) Full() bool {
	return s.writer.full() || s.reclaimer.holding || s.writer.load() > int(s.Limit(loadMax)) || s.memory.overBudget()
}

// Step runs one round: it takes messages from other goroutines, calls the
// application, passes the records to the log and starts jobs. more means that it
// should be called again at once.
func (s *Shard) Step(now int64) (more bool) {
	if invariant.Enabled {
		s.owner.Acquire()
		defer s.owner.Release()
	}
	s.stepped = now
	if s.wakeAt <= now {
		s.wakeAt = 0
	}
	s.rung.Store(false)
	s.collect()
	s.confirm()
	s.syncs.release(s.writer.synced)
	if !s.closing && s.engine.closing.Load() {
		s.closing = true
		s.wantAll()
	}
	replicates := s.groups.Raft != nil
	if replicates {
		s.groups.receive(now)
	}
	if !s.closing && (s.failed != nil || !s.Full()) {
		if s.app != nil {
			more = s.groups.turn(now)
		}
		more = s.failed == nil && s.expire(now) || more
	}
	proceeds := s.proceed(now)
	if replicates {
		s.groups.replicate(now)
	}
	s.writer.countCallers(s.app)
	if !s.groups.lingers() {
		s.flush()
	}
	s.writer.hurry(s.app)
	s.settle(now)
	s.memory.balance(now)
	s.clean()
	s.damage.step(now)
	s.work()
	s.saver.step(now)
	s.syncs.request(s)
	s.watch(now)
	s.forgets.step(now)
	s.trim(now)
	s.scrubs.step(now)
	s.idle = s.closing && s.finished()
	return proceeds || replicates && s.groups.due() || more && (s.failed != nil || !s.Full())
}

// checkOwner panics in builds tagged invariants if the shard is neither in a step nor held. It checks
// nothing before Start and from Close on, because the engine's caller may use the shards then.
func (s *Shard) checkOwner() {
	if invariant.Enabled && s.engine.join != nil && !s.engine.closing.Load() && s.sharers.Load() == 0 {
		s.owner.Check()
	}
}

// collect handles the messages in the inbox.
func (s *Shard) collect() {
	s.inbox.mu.Lock()
	room, asks, done, calls := s.inbox.room, s.inbox.asks, s.inbox.done, s.inbox.calls
	s.inbox.room, s.inbox.asks, s.inbox.done, s.inbox.calls = false, nil, nil, nil
	s.inbox.mu.Unlock()
	s.writer.resume(room)
	for _, a := range asks {
		s.asked(a)
	}
	for _, t := range done {
		s.running--
		t.finish()
	}
	for _, call := range calls {
		call(s)
	}
}

// asked handles a request of the log to free an owner's oldest records. The log
// asks only once. If the checkpoint turns out to be too old, another one follows.
// If the asset stops meanwhile, its records are moved to a tail.
func (s *Shard) asked(q ask) {
	id := ID(q.owner)
	if q.owner == catalogOwner {
		s.saver.before = max(s.saver.before, q.before)
		s.saver.saveAt = 0
		s.engine.catalogNeeded.Store(true)
		s.engine.catalog.touch()
		return
	}
	a := (*asset)(nil)
	if st := s.streams[id]; st != nil {
		a = &st.asset
	} else if c := s.consumers[id]; c != nil {
		a = &c.asset
	}
	if a != nil {
		a.before = max(a.before, q.before)
		a.want = true
		s.enqueue(a)
	}
}

// confirm updates the durable mark.
func (s *Shard) confirm() {
	w := &s.writer
	committed, synced := w.confirm()
	s.unsynced.confirm(w.durable)
	if err := s.engine.log.Err(); err != nil {
		s.fail(err)
	}
	if err := w.checkOrder(); err != nil {
		s.fail(err)
		return
	}
	if first := s.engine.shards[0]; synced && first != s && s.engine.snapshotWaits.Load() {
		first.bell.Ring() // the catalog may be waiting for these records
	}
	if committed || synced {
		s.wake()
	}
	if committed && s.app != nil {
		s.app.Durable(w.durable)
	}
}

// wake checks the assets again that wait for the log.
func (s *Shard) wake() {
	s.due = append(s.due, s.waiting...)
	clear(s.waiting)
	s.waiting = s.waiting[:0]
}

// flush passes the collected batches to the log until it refuses one.
func (s *Shard) flush() {
	w := &s.writer
	w.endSharing()
	for len(w.batches) > 0 && s.failed == nil {
		if w.early.waits = w.awaitsFiles(s.closing, s.blocked); w.early.waits {
			s.overtake()
			return
		}
		b := w.batches[0]
		b.Lazy = w.isLazy(s.app)
		if w.full() {
			// A full log still accepts urgent batches. They are needed for a
			// checkpoint to begin, which will free segments.
			if b.Urgent = s.blocked(); !b.Urgent {
				return
			}
		}
		switch err := s.append(b); err {
		case nil:
		case commitlog.ErrFull:
			w.refused = true
			if b.Urgent || !s.blocked() {
				return
			}
			continue
		default:
			s.fail(err)
			return
		}
		if len(s.groups.unplaced) > 0 {
			s.groups.place(false)
			if b.Urgent {
				s.groups.overdraft += vfs.BlockSize // its padding
			}
		}
		s.wrote(b.Bytes())
		w.taken()
		s.wake()
	}
}

// blocked reports whether a checkpoint, or the catalog, waits until the log has
// taken records.
func (s *Shard) blocked() bool {
	if s.engine.snapshotWaits.Load() && s.noted > s.writer.handed || s.groups.blocked() {
		return true
	}
	for _, list := range [][]*asset{s.waiting, s.due} {
		for _, a := range list {
			if a.want && a.marked > s.writer.handed {
				return true
			}
		}
	}
	return false
}

// settle handles the assets that have changed in this step.
func (s *Shard) settle(now int64) {
	for i, a := range s.touched {
		s.touched[i] = nil
		a.touched = false
		if a.removed {
			continue
		}
		if a.stream != nil {
			a.stream.active = true
			s.engine.quiet.note(a.stream, now)
			s.schedule(a.stream, now)
			a.stream.changed()
		}
		if a.owner != nil && (a.bytes >= lookBytes || a.retimed) {
			a.bytes = 0
			s.enqueue(a)
		}
		a.retimed = false
		if err := a.store.stopped(); err != nil {
			s.assetFailed(a, err)
		}
	}
	s.touched = s.touched[:0]
	s.engine.quiet.expire(now)
	s.unsynced.seal(s.writer.mark)
}

// fail stops the whole shard, because nothing can become durable any more.
func (s *Shard) fail(err error) {
	if s.failed != nil {
		return
	}
	s.failed = err
	s.writer.stopped = true
	s.engine.failures.Store(true)
	s.unsynced.hide(s.writer.durable)
	for _, st := range s.list {
		if st.stop(err); st.group != nil {
			st.group.Stop(err)
		}
	}
	for _, c := range s.consumers {
		c.stop(err)
	}
	if s.app != nil {
		s.app.Failed(nil, nil, err)
	}
}

// assetFailed reports a stream or consumer that has stopped.
func (s *Shard) assetFailed(a *asset, err error) {
	s.engine.failures.Store(true)
	if g := a.groupOf(); g != nil {
		if !g.reloading() {
			g.Stop(failure(err))
		}
		return
	}
	if s.failed != nil || s.app == nil {
		return
	}
	if a.stream != nil {
		s.app.Failed(a.stream, nil, err)
	} else {
		s.app.Failed(nil, s.consumers[a.id], err)
	}
}

// wantAll requests checkpoints for a clean stop: for every asset with changes since its
// last one, and for assets that need old segments of the log, which the next opening
// would have to read.
func (s *Shard) wantAll() {
	s.wipe()
	active := s.engine.log.Committed().Segment()
	want := func(a *asset) {
		if a.owner == nil {
			return
		}
		if oldest := a.owner.Oldest(); a.marked > a.saved || oldest != 0 && oldest.Segment() < active {
			a.want = true
			s.enqueue(a)
		}
	}
	for _, st := range s.list {
		want(&st.asset)
		if st.unfiled != nil { // the last catalog waits for the folder, perhaps only after this shard has ended
			st.unfiled.due = true
			s.enqueue(&st.asset)
		}
	}
	for c := range byID(s.consumers) {
		c.commit()
		want(&c.asset)
	}
}

// finished reports whether all work is done.
func (s *Shard) finished() bool {
	if s.running > 0 {
		return false
	}
	if s.failed != nil {
		return true
	}
	return len(s.writer.batches) == 0 && len(s.due) == 0 && len(s.waiting) == 0 && len(s.removals) == 0 &&
		s.writer.synced == s.writer.mark && !s.saver.saving && s.saver.snapshot == nil && (s.index != 0 || !s.engine.catalog.changed()) && s.forgets.done()
}
