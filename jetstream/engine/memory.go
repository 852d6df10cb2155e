package engine

import (
	"cmp"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"sync/atomic"

	"peregrine/internal/base/memory"
	"peregrine/jetstream/store"
)

// All streams in files share three budgets, one for each part of a store.Footprint. They are
// parts of Options.Memory:
//
//	recent    Over the budget, the streams that have most write their chunks early and empty
//	          their caches. At one and a half times the budget, Turn waits for these writes.
//	popular   At the budget, new chunks replace old ones. Each visit of trim also frees the oldest ones.
//	columns   Over the budget, streams free the columns that they do not need repeatedly. At
//	          four times the budget, they free all that were unused for a tick. Up to half
//	          of the budget, key-value buckets keep theirs through pauses of up to bucketIdle.
//
// A shard may use what the other shards leave, and always its equal part.
const (
	// recentFree is the memory of a stream that does not count. Writing less than a page of
	// the disk would waste space.
	recentFree = 4 << 10
	// measureBytes is the size of records after which a stream is measured again.
	measureBytes = 8 << 10
	// returnMin is the least freed memory that is worth a collection.
	returnMin = 16 << 20
	// bucketIdle is the time without a read or a change after which a bucket frees its columns.
	bucketIdle = int64(60e9)
	// A stream without a read or a change for writeIdle writes its chunks if they take more than idleMost bytes.
	// Smaller ones wait for more records or a checkpoint, because each write rounds up to a page.
	writeIdle, idleMost = int64(10e9), 32 << 10
)

// memoryTotals are the footprints of all streams, in bytes. Any goroutine may use them.
type memoryTotals struct {
	recent, popular, columns memory.Counter
	peak                     atomic.Int64 // largest sum since memory last went back to the system
}

func (t *memoryTotals) attach(b *memory.Budget) {
	t.recent.Attach(b.Pool(memory.RecentBlocks))
	t.popular.Attach(b.Pool(memory.ReadCaches))
	t.columns.Attach(b.Pool(memory.ReadCaches))
}

func (t *memoryTotals) sum() int64 { return t.recent.Load() + t.popular.Load() + t.columns.Load() }

// memoryBalancer keeps the streams of a shard within the budgets.
type memoryBalancer struct {
	shard *Shard

	recent int64
	grown  int64 // added to recent since level was computed
	level  int   // bytes that one stream may have; 0: no limit
	at     int64 // time of the next tick

	streams, entries memory.Counter // of all streams without their content, and of raft
	active           memory.Counter // sum of streamMemory.active

	activeLeft int64 // of active, after the last limitActive

	consumers int   // at the last countConsumers
	exemptAt  int64 // when writers without credit were last exempt from waiting
	followed  State // at the last countFollowed
}

// streamMemory is a stream's part of the totals.
type streamMemory struct {
	store.Footprint
	columns int // Columns after the last ShedColumns
	active  int // the memory of the indexes of blocks that are being filled
	state   State
	usedAt  int64 // the last visit of trim that has found a read or a change
}

// budgets returns the present limits for memoryTotals.
func (e *Engine) budgets() (recent, popular, columns int64) {
	free := e.options.Memory()
	if e.options.Budget != nil { // it has deducted them
		free += e.options.Budget.Pool(memory.RecentBlocks).Used()
	}
	return memory.WrittenMessages.Of(free), memory.PopularChunks.Of(free), memory.BlockIndexes.Of(free)
}

// Keep offers the records of a chunk from store.Chunks. At the limit of the budget, they replace the oldest such chunks of the stream.
// If other streams have taken the budget, they go to the stream's small cache.
func (st *StreamAsset) Keep(v *store.View, records []byte) {
	e := st.shard.engine
	_, popular, _ := e.budgets()
	if stay := int64(st.memory.Popular) - max(e.memory.popular.Load()+int64(len(records))-popular, 0); stay >= 0 {
		st.Messages.Unkeep(int(stay))
		st.Messages.Keep(v, records)
	} else {
		st.Messages.Warm(v, records)
	}
	st.Measure()
}

// Measure counts the stream's memory, and frees what is beyond the budgets. The application
// calls it after reading messages from disk. The engine notices all other changes.
func (st *StreamAsset) Measure() {
	st.weigh()
	if st.removed || st.owner == nil || st.paused() {
		return
	}
	s := st.shard
	m := &st.memory
	f := st.Messages.Footprint()
	if level := s.memory.level; level > 0 && f.Recent > level {
		if st.Messages.Shed(level) {
			s.enqueue(&st.asset)
		}
		f = st.Messages.Footprint()
	}
	if m.columns = min(m.columns, f.Columns); f.Columns > m.columns && !st.busy {
		if _, _, most := s.engine.budgets(); s.engine.memory.columns.Load()+int64(f.Columns-m.Columns) > most {
			st.Messages.ShedColumns()
			f = st.Messages.Footprint()
			m.columns = f.Columns
		}
	}
	f.Recent = max(f.Recent-recentFree, 0)
	s.memory.count(st, f, st.Messages.ActiveColumns())
}

// MeasureGrowth is a cheap Measure for the end of a task. Any lookup may load a chunk into the cache of its stream, and one turn
// may run tasks of thousands of streams.
func (st *StreamAsset) MeasureGrowth() {
	if st.removed || st.owner == nil || st.paused() {
		return
	}
	if f := st.Messages.Footprint(); f.Recent+f.Columns > st.memory.Recent+st.memory.Columns+2*measureBytes {
		st.Measure()
		st.shard.memory.adjustLevel(false)
	}
}

// changed measures a stream that has changed in this step, unless the change is small.
func (st *StreamAsset) changed() {
	if st.unmeasured >= measureBytes {
		st.Measure()
	} else {
		st.weigh() // a purge has a small record
	}
}

// count replaces the stream's part of the totals.
func (m *memoryBalancer) count(st *StreamAsset, f store.Footprint, active int) {
	s := m.shard
	if active != st.memory.active {
		m.active.Add(int64(active - st.memory.active))
		st.memory.active = active
	}
	old, t := st.memory.Footprint, &s.engine.memory
	st.memory.Footprint, st.unmeasured = f, 0
	if f == old {
		return
	}
	more := int64(f.Recent - old.Recent)
	m.recent += more
	m.grown += max(more, 0)
	recent := t.recent.Add(more)
	t.popular.Add(int64(f.Popular - old.Popular))
	t.columns.Add(int64(f.Columns - old.Columns))
	if sum := t.sum(); sum > t.peak.Load() {
		t.peak.Store(sum)
	}
	if most, _, _ := s.engine.budgets(); recent > most && recent-more <= most {
		for _, other := range s.engine.shards {
			other.bell.Ring() // a sleeping shard may have more than its part
		}
	}
}

// allowance returns the memory for recent chunks that the shard may have at present.
func (m *memoryBalancer) allowance() int64 {
	s := m.shard
	most, _, _ := s.engine.budgets()
	others := s.engine.memory.recent.Load() - m.recent
	return max(most-others, most/int64(len(s.engine.shards)))
}

// EntriesPileUp reports whether writers without credit, such as schedules, have to wait for replication under a hard limit.
// While memory is free they may write a little each second, because the entries may be those of a group without a quorum.
func EntriesPileUp(s *Shard, now int64) bool {
	b := s.engine.options.Budget
	if !b.Hard() || s.groups.Raft == nil {
		return false
	}
	if b.Free() == 0 && b.Pool(memory.Replication).Used() > b.Heap()/6 {
		return true
	}
	m := &s.memory
	if now-m.exemptAt >= 1e9 && !b.Scarce() {
		m.exemptAt = now
	}
	captured := s.groups.capturedBytes()
	if now == m.exemptAt && captured < 2*memory.Portion {
		return false
	}
	return int64(captured+s.groups.Raft.Stats().OpenBytes) > max(b.Free()/16/int64(len(s.engine.shards)), 512<<10)
}

// ChunksPileUp reports whether schedules have to wait for the writes of chunks under a hard limit. Full misses the time between two jobs.
func ChunksPileUp(s *Shard) bool {
	return s.engine.options.Budget.Hard() && s.memory.recent > 2*s.memory.allowance() && !s.engine.DiskFull()
}

// overBudget reports whether messages arrive faster than jobs write them. The end of a job wakes
// the shard. Without jobs, waiting would not help, except for the chunks that the log writes.
func (m *memoryBalancer) overBudget() bool {
	s := m.shard
	writes := s.running > 0 || (s.engine.options.Budget.Hard() && (s.writer.durable < s.writer.handed || s.writer.early.writing))
	return writes && m.level > 0 && m.recent > m.allowance()*3/2
}

// balance keeps the shard's streams within the budgets. Each step calls it.
func (m *memoryBalancer) balance(now int64) {
	if m.at == 0 {
		for _, st := range m.shard.list {
			st.Measure() // the replay has left its records in memory
		}
	}
	m.countConsumers()
	m.streams.Set(int64(len(m.shard.list)) * streamBytes)
	tick := now >= m.at
	m.adjustLevel(tick)
	m.limitActive(tick)
	if m.recent == 0 || m.level > int(memory.WrittenMessages.Ceiling) {
		m.level = 0
	}
	if tick {
		m.at = now + trimEvery
		m.countFollowed()
		m.trimToBudgets()
		m.returnMemory()
	}
}

func (m *memoryBalancer) adjustLevel(tick bool) {
	if m.recent <= 0 {
		return
	}
	if most := m.allowance(); m.recent > most && (m.level == 0 || m.grown >= most/8 || tick) {
		m.setLevel(most / 4 * 3)
	} else if tick && m.recent < most/4*3 {
		m.level += m.level / 2
	}
}

// setLevel sets the level at which the streams have target bytes together, and applies it.
func (m *memoryBalancer) setLevel(target int64) {
	var sizes []int
	s := m.shard
	for _, st := range s.list {
		if st.memory.Recent > 0 {
			sizes = append(sizes, st.memory.Recent)
		}
	}
	m.level = recentFree + max(fairShare(sizes, target), 1)
	for _, st := range s.list {
		if st.memory.Recent > m.level-recentFree {
			st.Measure()
		}
	}
	m.grown = 0
}

// fairShare returns the size to which the largest of sizes must shrink so that the sum is
// target. It sorts sizes.
func fairShare(sizes []int, target int64) int {
	slices.Sort(sizes)
	for i, size := range sizes {
		if each := target / int64(len(sizes)-i); int64(size) > each {
			return int(each)
		}
		target -= int64(size)
	}
	return int(memory.WrittenMessages.Ceiling)
}

// trimToBudgets frees popular chunks and columns that are beyond their budgets, because the budgets
// have shrunk or because ShedColumns has kept them.
func (m *memoryBalancer) trimToBudgets() {
	s := m.shard
	_, popular, columns := s.engine.budgets()
	t := &s.engine.memory
	kept := t.popular.Load()
	trim := t.columns.Load() > 4*columns
	if kept <= popular && !trim {
		return
	}
	for _, st := range s.list {
		if st.paused() {
			continue
		}
		if kept > popular {
			st.Messages.Unkeep(int(float64(st.memory.Popular) * float64(popular) / float64(kept)))
		}
		if trim && st.memory.Columns > 0 {
			st.Messages.Trim(st.cache)
		}
		st.Measure()
	}
}

// age frees memory of a stream when trim visits it. read tells whether messages were looked up
// since the last visit.
func (st *StreamAsset) age(read bool, now int64) {
	if st.paused() {
		return
	}
	cache, popular := 0, 0
	st.memory.usedAt = cmp.Or(st.memory.usedAt, now)
	if read || st.active {
		cache = st.cache / 2
		st.memory.usedAt = now
	}
	if read {
		popular = st.memory.Popular / 8 * 7 // chunks that are still popular soon come back
	}
	st.active = false
	st.Messages.Unkeep(popular)
	s := st.shard
	_, most, columns := s.engine.budgets()
	if s.engine.memory.columns.Load() <= columns/2 && now-st.memory.usedAt < bucketIdle {
		st.Messages.TrimCache(cache)
	} else {
		st.Messages.Trim(cache)
	}
	st.Measure()
	if !st.busy && st.stale() { // Trim has resumed a compaction
		s.enqueue(&st.asset)
	}
	if now-st.memory.usedAt >= writeIdle && st.memory.Recent > idleMost && !s.engine.DiskFull() && st.Messages.Shed(0) {
		s.enqueue(&st.asset)
	}
	if s.rested > 0 && !s.closing { // under load, the reads would delay writes
		if read := st.Messages.Prefetch(most); read != nil {
			s.submit(read, func() {})
		}
	}
}

// returnMemory gives freed memory back to the system when the shard rests. An idle process
// would keep it for minutes. The collection is not worth its time if most memory is still live.
func (m *memoryBalancer) returnMemory() {
	s := m.shard
	t := &s.engine.memory
	peak, sum := t.peak.Load(), t.sum()
	if s.rested == 0 || s.closing {
		return
	}
	if t.recent.Load() == 0 {
		store.DropSpare()
	}
	if s.rested >= restAfter {
		s.engine.log.Shrink()
		s.groups.memory = entryMemory{}
	}
	if peak-sum < returnMin || sum > peak/2 {
		return
	}
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	if t.peak.CompareAndSwap(peak, sum) && uint64(peak-sum) > live[0].Value.Uint64()/4 {
		s.submit(debug.FreeOSMemory, func() {})
	}
}
