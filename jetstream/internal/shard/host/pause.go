package host

import (
	"iter"
	"slices"
	"sync/atomic"

	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/stream"
)

// One request can cost a walk of millions of subjects. So that other streams of the shard do not
// wait for it, all work of a stream runs as a task on a coroutine. The store counts its steps,
// and suspends the coroutine when the task has had its time. The stream is then paused:
// nothing else touches it, so the request sees and leaves the same state as without a pause.
//
//	task ─▶ stream paused? ─ yes ─▶ backlog ─▶ in order, in a turn after the pause
//	            │ no
//	            ▼
//	        coroutine ─▶ time used up: paused ─▶ Proceed: as much time again in each step ─▶ done
//
// Only one of the shard and its coroutines runs at any time, so they need no lock.
type pauses struct {
	current  *coroutine // the running coroutine; nil if the shard itself is running
	idle     *coroutine // has no task; may be nil
	behind   []*Stream  // paused or with a backlog; the first one proceeds next
	runToEnd bool       // tasks run to their end
	step     uint64     // number of this step of the engine
	spent    int        // periods since the running coroutine was started or resumed, see store.Messages.Pace
	skipped  bool       // the last step has resumed no task, for the sake of a quiet stream
}

// A task is a unit of work of one stream. Exactly one of items, work and do is set.
type task struct {
	items   []Item
	work    leader.Work
	do      func()
	arrived int64 // the time at which items were posted; 0: unknown
	due     int64 // in a backlog: the time that work sees (see RunLast); 0 means now
	bytes   int64 // in a backlog: its part of Stream.backlog
	urgent  bool  // do need not wait for publishes, see overtake.go
	first   bool  // do overtakes all tasks without this flag
	yields  bool  // in a backlog: the work of consumers may overtake it
}

const (
	// A task pauses after TaskPeriods, about 250 µs. While other work waits, it pauses after slicePeriods. The first period
	// may have begun in an earlier task.
	TaskPeriods, slicePeriods = 6, 2
	// periodItems is the cost of a period, in the unit of TurnItems.
	periodItems = 16
	// BacklogMax is the size of a stream's backlog in bytes at which reading from its clients pauses, if memory is plentiful.
	BacklogMax = 8 << 20
)

// coroutine runs one task after the other.
type coroutine struct {
	next      func() (struct{}, bool)
	stop      func()
	yield     func(struct{}) bool
	stream    *Stream // nil when the task is done
	task      task
	more      bool           // result of the task
	effects   stream.Effects // of the task, while it is suspended
	offloaded *offloaded     // the task cannot continue before this has ended; may be nil
}

var _ engine.Pauser = (*Shard)(nil)

func newCoroutine() *coroutine {
	c := new(coroutine)
	c.next, c.stop = iter.Pull(func(yield func(struct{}) bool) {
		for c.yield = yield; ; {
			c.more = c.stream.execute(&c.task)
			c.stream = nil
			c.task = task{}
			if !yield(struct{}{}) {
				return
			}
		}
	})
	return c
}

// execute runs a task. more is the result of its work.
func (st *Stream) execute(t *task) (more bool) {
	if st.leader != nil {
		st.leader.FollowClock()
	}
	if t.do != nil {
		t.do()
	}
	if st.grouped && len(t.items) > 0 {
		st.overlap.Note(t.items)
	}
	for k := range t.items {
		i := &t.items[k]
		if i.After != nil && st.Leads() && !queueIsLong(st) && st.numbered.Await(i) {
			continue
		}
		if st.grouped && (i.Kind == ItemAck || (i.Kind == ItemPublish && !i.trial)) {
			st.byInterestAt = st.shard.Now()
		}
		if i.yields() {
			st.share.published++
		} else if i.Kind == ItemDirect {
			i.Loop = int32(requestLoop(st, int(i.Loop)))
		} else if i.Kind == ItemCall {
			i.request.call.Loop = requestLoop(st, i.request.call.Loop)
		}
		if i.isGet() {
			st.shard.get(i)
		} else {
			st.serve(i)
		}
	}
	if len(t.items) > 0 && st.Leads() {
		st.leader.EndPublishes()
	}
	timeTask(st, t.arrived, len(t.items))
	return t.work.Run()
}

// Run implements leader.Host.
func (st *Stream) Run(w leader.Work) (more bool) { return st.perform(task{work: w}) }

// RunLast implements leader.Host. Work that has to wait still sees the current time.
func (st *Stream) RunLast(w leader.Work) (more bool) {
	due := st.shard.leaders.Now()
	overtakes := st.grouped && st.arrivals.long()
	switch {
	case st.arrivals.first != nil && !overtakes:
		st.afterItems(func() {
			st.postpone(task{work: w, due: due})
			st.share.owed++
		})
	case st.behind():
		st.postpone(task{work: w, due: due})
	default:
		return st.Run(w)
	}
	return false
}

// submit runs a task after all earlier requests of the stream.
func (st *Stream) submit(t task) {
	if st.mustWait(&t) {
		st.postpone(t)
	} else {
		st.perform(t)
	}
}

// mustWait reports whether a new request belongs in the backlog.
func (st *Stream) mustWait(t *task) bool {
	return st.behind() || (holdsPublishes(st) && t.onlyYields())
}

// mayBegin reports whether a task of the stream may begin now.
func (st *Stream) mayBegin() bool { return !st.Paused() && (!st.grouped || st.replica.Admit()) }

// perform begins a task, or postpones it if the stream is paused or its group is busy.
// more is the task's result if it is done, and false otherwise.
func (st *Stream) perform(t task) (more bool) {
	p := &st.shard.pauses
	if p.current != nil && p.current.stream == st {
		return st.execute(&t)
	}
	if !st.mayBegin() {
		st.postpone(t)
		return false
	}
	if p.current != nil {
		return st.execute(&t)
	}
	c := p.idle
	p.idle = nil
	if c == nil {
		c = newCoroutine()
	}
	c.stream = st
	c.task = t
	return st.proceed(c)
}

// proceed runs the stream's coroutine until its task is done or paused.
func (st *Stream) proceed(c *coroutine) (more bool) {
	p := &st.shard.pauses
	p.current = c
	p.spent = 0
	st.enter(c)
	c.next()
	p.current = nil
	if c.stream != nil {
		st.shard.leaders.SwapEffects(&c.effects)
		st.suspend(c, p.step)
		p.enlist(st)
		return false
	}
	more = c.more
	measureGrowth(st)
	if p.idle != nil {
		p.idle.stop()
	}
	p.idle = c
	return more
}

// measureGrowth counts what a task has loaded, under a hard limit.
func measureGrowth(st *Stream) {
	if st.shard.config.Budget.Tree().Hard() && st.asset != nil && st.stores() {
		st.asset.MeasureGrowth()
	}
}

// resume is proceed for a paused stream. It waits for the end of offloaded work.
func (st *Stream) resume() {
	c := st.suspended
	if o := c.offloaded; o != nil {
		o.run()
		if c.blocked() {
			st.shard.config.Env.Wait(o.done)
		}
		c.offloaded = nil
	}
	st.shard.leaders.SwapEffects(&c.effects)
	st.proceed(c)
}

// pace is the stream's function for store.Messages.Pace.
func (st *Stream) pace(periods int) {
	s := st.shard
	p := &s.pauses
	if p.current == nil || p.current.stream != st || p.runToEnd {
		return
	}
	q := &s.schedule
	p.spent += periods
	q.cost += periods * periodItems
	if p.spent >= TaskPeriods || (p.spent >= slicePeriods && (q.usedUp() || q.fresh.Len() > 0 || s.quietWaits())) {
		p.current.yield(struct{}{})
	}
}

// chargeEncoding charges the stream for encoding size bytes of JSON. The encoder cannot pause, so the stream
// pauses afterwards, once for each time slice that it has used.
func (st *Stream) chargeEncoding(size int) {
	const (
		elementBytes = 16      // take as long as one element of Spend
		periodBytes  = 8 << 10 // take about one period
	)
	for ; size > 0; size -= periodBytes {
		st.asset.Messages.Spend(min(size, periodBytes) / elementBytes)
	}
}

// Offload implements leader.Host. It is for long work that cannot pause. f may use what belongs to
// this stream alone.
func (st *Stream) Offload(f func()) {
	s := st.shard
	c := st.shard.pauses.current
	if c == nil || c.stream != st || s.pauses.runToEnd {
		f()
		return
	}
	o := &offloaded{f: f, done: make(chan struct{})}
	s.config.Env.Go(func() {
		o.run()
		s.engine.Ring()
	})
	c.offloaded = o
	c.yield(struct{}{})
}

// offloaded is a function for another goroutine. A shard that cannot wait runs the function itself,
// unless it has begun.
type offloaded struct {
	f     func()
	begun atomic.Bool
	done  chan struct{}
}

func (o *offloaded) run() {
	if !o.begun.Swap(true) {
		o.f()
		close(o.done)
	}
}

// blocked reports whether the coroutine waits for offloaded work.
func (c *coroutine) blocked() bool {
	if c.offloaded == nil {
		return false
	}
	select {
	case <-c.offloaded.done:
		return false
	default:
		return true
	}
}

func (p *pauses) enlist(st *Stream) {
	if !st.listed {
		st.listed = true
		p.behind = append(p.behind, st)
	}
}

// prune removes the streams that have caught up from behind.
func (p *pauses) prune() {
	p.behind = slices.DeleteFunc(p.behind, func(st *Stream) bool {
		st.listed = st.behind()
		return !st.listed
	})
}

// Proceed implements engine.Pauser. The backlog of a stream waits for the next turn, so the engine
// gets to its own work between two long tasks.
func (s *Shard) Proceed(now int64, closing bool) (more bool) {
	p := &s.pauses
	paused := slices.ContainsFunc(p.behind, (*Stream).Paused)
	p.skipped = paused && s.schedule.servedQuiet && !p.skipped && !closing
	s.schedule.servedQuiet = false
	if p.skipped {
		more = true
	} else if paused {
		p.runToEnd = closing
		s.leaders.BeginTurn(now)
		s.schedule.beginTurn(now)
		more = s.resumeSome()
		s.endTurn()
		s.config.Env.Yield() // goroutines that this turn has woken may wait for this processor
	}
	if !closing {
		s.watchFullLog(now)
		s.gets.stalled.Store(s.fullLog.since != 0)
	}
	if closing && p.idle != nil {
		p.idle.stop()
		p.idle = nil
	}
	p.step++
	return more
}

// resumeSome resumes paused streams round-robin. more means that another step has work.
func (s *Shard) resumeSome() (more bool) {
	p := &s.pauses
	served := 0
	for k, st := range p.behind {
		c := st.suspended
		if c == nil || (c.blocked() && !p.runToEnd) {
			continue
		}
		more = true
		if p.runToEnd || (st.pausedIn != p.step && (served == 0 || (s.schedule.cost < sliceItems && !s.quietWaits()))) {
			st.resume()
			served = k + 1
		}
	}
	slices.Reverse(p.behind[:served]) // three reversals move the served streams to the end
	slices.Reverse(p.behind[served:])
	slices.Reverse(p.behind)
	return more
}

// endPauses runs the paused tasks to completion, however long that takes. Backlogs stay.
func (s *Shard) endPauses() {
	for _, st := range s.pauses.behind {
		st.EndPause()
	}
}

// EndPause is endPauses for one stream. No task may be running.
func (st *Stream) EndPause() {
	p := &st.shard.pauses
	if st.Paused() {
		was := p.runToEnd
		p.runToEnd = true
		st.resume()
		p.runToEnd = was
		st.shard.engine.Ring() // for its backlog
	}
}
