package engine

// The columns of the block that a stream is filling cannot be freed. With small messages or long subjects, they take about as much
// memory as the block has bytes. Under a hard limit, the streams with the largest columns therefore seal their blocks early.
const (
	// activePart is the part of the heap for these columns.
	activePart = 16
	// activeFree is the size of columns for which no block is sealed, because each block is a file.
	activeFree = 16 << 10

	// mergePart is the part of the heap for the records that all running jobs merge. Their columns may take three times as much.
	mergePart = 32
	mergeMin  = 128 << 10
)

// mergeMax returns the value for store.Compactor.LimitMerges.
func (e *Engine) mergeMax() int {
	b := e.options.Budget
	if !b.Hard() {
		return 0
	}
	jobs := int64(len(e.shards) * e.options.Workers)
	return int(min(max(b.Heap()/mergePart/jobs, mergeMin), 1<<29))
}

// limitActive keeps the active columns of the shard within its equal part of the budget.
func (m *memoryBalancer) limitActive(tick bool) {
	s := m.shard
	b := s.engine.options.Budget
	if !b.Hard() {
		return
	}
	most := b.Heap() / activePart / int64(len(s.engine.shards))
	active := m.active.Load()
	m.activeLeft = min(m.activeLeft, active)
	due := tick || active-m.activeLeft >= most/8
	if active <= most || !due || s.closing || s.engine.DiskFull() {
		return
	}
	var sizes []int
	for _, st := range s.list {
		if st.memory.active > 0 {
			sizes = append(sizes, st.memory.active)
		}
	}
	level := max(fairShare(sizes, most), activeFree)
	for _, st := range s.list {
		if st.memory.active > level && !st.removed && !st.paused() && st.Messages.SealActive() {
			st.want = true // a replay of the log would build the columns again
			s.enqueue(&st.asset)
			st.Measure()
		}
	}
	m.activeLeft = m.active.Load()
}
