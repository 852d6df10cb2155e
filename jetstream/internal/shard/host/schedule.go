package host

import (
	"cmp"
	"sync/atomic"
	"time"

	"peregrine/jetstream/internal/base/fifo"
	"peregrine/jetstream/internal/state/output"
)

// A shard shares its time among its streams with one rule, like fq_codel: a stream works for one slice at a time, and a stream
// that was idle goes first.
//
//	work arrives ─▶ fresh ─ slice ─▶ idle: the stream is quiet, and the turn ends, so that its records and answers leave
//	                          │ work is left
//	                          ▼
//	                        busy, round robin
//
// A turn of busy streams ends after the present slice when work arrives for an idle stream, or when the log has news for a quiet
// one. So a flood alone has long turns. The clock bounds slices and turns, and so does their cost, which also holds in a simulation.
const (
	sliceTime = int64(50 * time.Microsecond)
	turnTime  = int64(time.Millisecond)

	// TurnItems is the cost after which a turn begins no slice. The unit is the work for one small message.
	TurnItems  = 256
	sliceItems = TurnItems / 2
	// TurnBytes is the size of large messages that cost a turn. A group can end its entry only between tasks, so they are smaller.
	TurnBytes = 1 << 20
	taskBytes = 128 << 10

	firstTaskItems = 16
	// Of the streams for which functions bring requests in one turn, so many count as fresh. A list asks hundreds.
	freshRequests = 16

	// A round of deliveries has at least roundRuns runs, so a consumer that lags gains on a flood.
	roundRuns = 4
	// Each run has a high fixed cost. While few of a stream's items are publishes, a round therefore waits for one more turn of items
	// for each postponeEach ready consumers, up to postponeMax.
	postponeEach, postponeMax = 8, 16
)

// schedule holds the streams of a shard that have work, and decides when a turn ends.
//
// Invariant: a stream is in fresh or busy at most once, and only while its share is scheduled.
type schedule struct {
	fresh, busy fifo.Queue[*Stream]
	congested   []*Stream // their consumers wait for room in the output
	busyFirst   bool      // the last turn has served only fresh streams

	awaited        *output.Queue // has held output of the last quiet stream; may be nil
	awaitsReplicas bool

	// These describe the present turn.
	began, now  int64
	commonBegan int64 // see commonSliceEnds
	cost        int
	sliceEnd    int // the cost at which the present slice ends
	servedQuiet bool
	servedBusy  bool
	delivered   bool
	requests    int // calls of submitFairly
}

// share is a stream's part of the schedule.
type share struct {
	scheduled atomic.Bool // loops read it

	congested bool
	taskItems int // the items that take about one slice
	taken     int // the cost of the items since the last round of deliveries
	published int // the messages among them
	runs      int // left in the present round
	owed      int // the cost of the tasks that leave the backlog before the next ones enter
}

func (q *schedule) beginTurn(now int64) {
	q.began = now
	q.now = now
	q.cost = 0
	q.delivered = false
	q.requests = 0
	if q.awaited != nil && !q.awaited.Holds() {
		q.awaited = nil
	}
}

func (q *schedule) waiting() int { return q.fresh.Len() + q.busy.Len() }

// usedUp reports whether the turn has had its time.
func (q *schedule) usedUp() bool { return q.cost >= TurnItems || q.now-q.began >= turnTime }

// next removes the stream that gets the next slice. It returns nil if the turn has to end.
func (q *schedule) next() (st *Stream, fresh bool) {
	owed := q.busyFirst && !q.servedBusy
	switch {
	case q.busy.Len() > 0 && (owed || (q.fresh.Len() == 0 && !q.servedQuiet)):
		q.servedBusy = true
		return q.busy.Pop(), false
	case q.fresh.Len() > 0:
		return q.fresh.Pop(), true
	}
	return nil, false
}

// Schedule implements leader.Host.
func (st *Stream) Schedule() {
	if !st.share.scheduled.Load() {
		st.share.scheduled.Store(true)
		st.shard.schedule.fresh.Push(st)
	}
}

// addBusy is Stream.Schedule for a stream that was not idle.
func (q *schedule) addBusy(st *Stream) {
	if !st.share.scheduled.Load() {
		st.share.scheduled.Store(true)
		q.busy.Push(st)
	}
}

// submitFairly is submit for a posted function. Those run before the slices, so only the first one in a turn begins its task at once,
// unless another stream is fresh.
func (st *Stream) submitFairly(t task) {
	q := &st.shard.schedule
	q.requests++
	if q.requests == 1 && q.fresh.Len() == 0 {
		st.submit(t)
		return
	}
	st.postpone(t)
	st.share.owed++ // the stream's items need not enter the backlog for this task
	if q.requests <= freshRequests {
		st.Schedule()
	} else {
		q.addBusy(st)
	}
}

// scheduleWaiting schedules the streams whose backlogs or consumers have waited, and may go on now.
func (s *Shard) scheduleWaiting() {
	q := &s.schedule
	for _, st := range s.pauses.behind {
		if !st.share.scheduled.Load() && st.mayCatchUp() {
			q.addBusy(st)
		}
	}
	if len(q.congested) > 0 && s.output.Room() >= 0 {
		for _, st := range q.congested {
			st.share.congested = false
			q.addBusy(st)
		}
		q.congested = nil
	}
}

// quietWaits reports whether a quiet stream waits for the end of this turn.
func (s *Shard) quietWaits() bool {
	q := &s.schedule
	if q.servedQuiet || s.inbox.forIdle.Load() {
		return true
	}
	return q.awaited != nil && (s.engine.Confirmable() || (q.awaitsReplicas && s.engine.Rung()))
}

// serveStreams gives slices to streams until the turn ends.
func (s *Shard) serveStreams() {
	q := &s.schedule
	for !q.usedUp() {
		st, fresh := q.next()
		if st == nil {
			return
		}
		whole := s.serveSlice(st)
		if st.nextWork() != nil {
			q.busy.Push(st)
		} else {
			q.retire(st, fresh && !st.Paused())
		}
		if whole && q.fresh.Len() == 0 && s.quietWaits() {
			return
		}
	}
}

// serveSlice reports whether the stream has needed its whole slice.
func (s *Shard) serveSlice(st *Stream) (whole bool) {
	q := &s.schedule
	began := q.now
	q.sliceEnd = q.cost + sliceItems
	for !whole {
		work := st.nextWork()
		if work == nil {
			break
		}
		cost := work(st)
		q.cost += cost
		q.now = s.config.Env.Now()
		whole = q.cost >= q.sliceEnd || q.now-began >= sliceTime
	}
	return whole
}

// retire ends the scheduling of a stream that can do no work now.
func (q *schedule) retire(st *Stream, quiet bool) {
	st.share.scheduled.Store(false)
	if st.readyConsumers() > 0 && !st.share.congested {
		st.share.congested = true
		q.congested = append(q.congested, st)
	}
	if !quiet {
		return
	}
	q.servedQuiet = true
	if q.busy.Len()+len(st.shard.pauses.behind) > 0 && st.out.Holds() {
		q.awaited = st.out
		q.awaitsReplicas = st.grouped
	}
}

// commonSliceEnds reports whether the gets or the timers of all streams have to stop. They get at least one slice in each turn, which
// begins with the first call after a reset of commonBegan.
func (s *Shard) commonSliceEnds() bool {
	q := &s.schedule
	q.now = s.config.Env.Now()
	q.commonBegan = cmp.Or(q.commonBegan, q.now)
	return q.now-q.commonBegan >= sliceTime && (q.now-q.began >= turnTime || s.quietWaits())
}

// nextWork returns the method that does the stream's next task and returns its cost, or nil. The stream alternates between a turn
// of items and a round of deliveries, so its consumers keep up with a flood.
func (st *Stream) nextWork() func(*Stream) int {
	arrived := st.arrivals.first != nil
	backlogged := st.mayCatchUp() && !st.expiring()
	ready := st.readyConsumers()
	switch {
	case ready > 0 && (!(arrived || backlogged) || st.share.roundIsDue(ready)) && st.shard.mayDeliver():
		return (*Stream).deliver
	case backlogged && (!arrived || st.share.owed > 0):
		return (*Stream).catchUp
	case arrived:
		return (*Stream).takeArrivals
	}
	return nil
}

func (h *share) roundIsDue(ready int) bool {
	turns := 1
	if h.published < TurnItems/2 {
		turns += min(ready/postponeEach, postponeMax)
	}
	return h.runs > 0 || h.taken >= turns*TurnItems
}

func (st *Stream) readyConsumers() int {
	if st.leader == nil {
		return 0
	}
	return st.leader.Ready()
}

// mayDeliver reports whether the output has room for another run of a consumer.
func (s *Shard) mayDeliver() bool {
	room := s.output.Room()
	return room >= 0 && (!s.schedule.delivered || s.output.TurnBytes() <= room)
}

// deliver runs the next ready consumer.
func (st *Stream) deliver() (cost int) {
	h := &st.share
	if h.runs == 0 {
		h.runs = max(st.leader.Ready(), roundRuns)
		h.taken = 0
		h.published = 0
	}
	h.runs--
	st.shard.schedule.delivered = true
	cost = st.leader.DeliverNext()
	if st.readyConsumers() == 0 {
		h.runs = 0
	}
	return cost
}

// takeArrivals makes a task of the stream's oldest items.
func (st *Stream) takeArrivals() (cost int) {
	s, h, r := st.shard, &st.share, st.arrivals.first
	if r.after != nil {
		st.arrivals.take(0, 0)
		r.after()
		return 1
	}
	items, weight, size := cutTask(r.items, min(h.taskItems, s.schedule.sliceEnd-s.schedule.cost), queueIsLong(st))
	ended := st.arrivals.take(len(items), size)
	cost = max(weight, int(size/(TurnBytes/TurnItems)))
	if t := (task{items: items, arrived: r.batch.posted}); st.mustWait(&t) {
		st.postpone(t)
		h.owed = 2 * cost // so the backlog shrinks while publishers continue
		cost = 1 + cost/4
	} else {
		st.perform(t)
		r.batch.kept = r.batch.kept || st.Paused()
		h.taken += cost
		if weight > 1 || h.taskItems == 1 {
			h.adapt(weight, s.config.Env.Now()-s.schedule.now)
		}
	}
	if ended {
		s.endRun(r.batch)
	}
	return cost
}

// adapt sizes the next tasks by the time that a task of that weight has taken.
func (h *share) adapt(weight int, took int64) {
	if weight >= h.taskItems || took > sliceTime {
		fitting := int64(weight) * sliceTime / max(took, 1)
		h.taskItems = max(int(min(fitting, 2*int64(h.taskItems), sliceItems)), 1)
	}
}

// cutTask returns the first items of a run, up to a weight of about most. With apart, all or none of them yield, because a task
// overtakes as a whole.
func cutTask(run []Item, most int, apart bool) (items []Item, weight int, size int64) {
	n := 0
	for n < len(run) && weight < most && size < taskBytes {
		i := &run[n]
		if apart && i.yields() != run[0].yields() {
			break
		}
		n++
		weight += i.weight()
		size += i.Size()
		if i.Kind == ItemCall { // it may take long
			break
		}
	}
	return run[:n], weight, size
}
