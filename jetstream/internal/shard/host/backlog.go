package host

import (
	"bytes"
	"slices"

	"peregrine/internal/base/invariant"
)

// backlog holds the tasks of a stream that could not begin, because the stream was paused or its group was busy.
//
// Invariant: the tasks own their items, so a stream that waits keeps no batch, and leaves the inbox to the others.
type backlog struct {
	size  backlogSize
	tasks []task
}

// own gives a task copies of its items, and sets its size.
func (t *task) own() {
	t.items = slices.Clone(t.items)
	t.yields = t.onlyYields() || (t.due != 0 && !t.work.ForConsumer())
	t.bytes = ItemBytes
	for k := range t.items {
		i := &t.items[k]
		i.Data = bytes.Clone(i.Data)
		t.bytes += i.Size()
	}
}

// cost estimates the work of a task in a backlog, in the unit of TurnItems.
func (t *task) cost() int {
	items := 0
	for k := range t.items {
		items += t.items[k].weight()
	}
	return max(items, int(t.bytes/(TurnBytes/TurnItems)), t.work.Cost(), 1)
}

// add queues a task. In a long queue, the task may overtake publishes.
func (q *backlog) add(t task, long bool) {
	if invariant.Enabled && t.bytes == 0 {
		panic("host: a task in a backlog does not own its items")
	}
	n := len(q.tasks)
	switch {
	case t.first:
		n = 0
		for n < len(q.tasks) && q.tasks[n].first {
			n++
		}
	case long && t.overtakes():
		for n > 0 && q.tasks[n-1].yields {
			n--
		}
	}
	q.tasks = slices.Insert(q.tasks, n, t)
}

// pop removes the first task.
func (q *backlog) pop() task {
	t := q.tasks[0]
	q.tasks[0] = task{}
	q.tasks = q.tasks[1:]
	if len(q.tasks) == 0 {
		q.tasks = nil
	}
	return t
}

// postpone adds a task to the backlog. It copies the items.
func (st *Stream) postpone(t task) {
	s := st.shard
	t.own()
	s.addBacklog(&st.backlog.size, t.bytes)
	st.backlog.add(t, queueIsLong(st))
	if !t.yields && paced(st) {
		s.engine.Ring() // it may have overtaken publishes that wait for a commit
	}
	s.pauses.enlist(st)
}

// ServeFirst puts items at the front of the backlog.
func (st *Stream) ServeFirst(items []Item) {
	later := st.backlog.tasks
	st.backlog.tasks = nil
	for part := range slices.Chunk(items, TurnItems) {
		st.postpone(task{items: part})
	}
	st.backlog.tasks = append(st.backlog.tasks, later...)
	st.shard.engine.Ring()
}

// mayCatchUp reports whether the backlog has a task that may begin now.
func (st *Stream) mayCatchUp() bool {
	tasks := st.backlog.tasks
	return len(tasks) > 0 && st.mayBegin() && !(tasks[0].yields && holdsPublishes(st))
}

// expiring reports whether overdue messages are being removed. A backlog waits for that, because
// long requests would leave too little time for it.
func (st *Stream) expiring() bool { return st.Led() && st.asset.Expiring(st.shard.leaders.Now()) }

// catchUp begins the first task of the backlog.
func (st *Stream) catchUp() (cost int) {
	s := st.shard
	t := st.backlog.pop()
	s.addBacklog(&st.backlog.size, -t.bytes)
	switch {
	case t.work.Cancel():
	case t.due != 0:
		now := s.leaders.Now()
		s.leaders.SetNow(t.due)
		st.perform(t)
		s.leaders.SetNow(now)
	default:
		st.perform(t)
	}
	cost = t.cost()
	st.share.owed = max(st.share.owed-cost, 0)
	st.share.taken += cost
	return cost
}
