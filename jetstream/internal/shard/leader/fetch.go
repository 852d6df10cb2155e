package leader

import (
	"container/list"

	"peregrine/internal/base/memory"
	"peregrine/internal/vfs"
	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/state/reads"
	"peregrine/jetstream/store"
)

// fetches tracks the disk reads for a shard's consumers. A consumer keeps its buffers between reads. Its reads grow with what it has
// taken, up to an equal part of Budget.Fetched. When the total exceeds that limit, the least recently used buffers are freed. When the
// running reads exceed Budget.Output, further ones wait in order.
type fetches struct {
	users   list.List // of *Consumer, except those that wait; the last one has read most recently
	bytes   int64     // memory of the users
	reading int64     // memory of the running reads
	waiting []*Consumer
	counted memory.Counter // bytes, as of the last turn

	// Under a hard limit, the consumers that have looked up messages in this period and in the one before.
	period            int64
	active, wasActive int
}

// fetch is the memory of a consumer that reads from disk.
type fetch struct {
	element *list.Element // in fetches.users
	bytes   int64         // its part of fetches.bytes
	taken   int           // bytes of its reads so far, up to 2*fetchMax
	busy    bool          // a read is in progress or waits
	own     bool          // the messages of that read get their own memory
	owned   [2]int        // the sizes of the last reads without a buffer, the newer one first
	views   []store.View
	// buffers hold the last two other reads: one buffer is delivered while the next read fills the other.
	buffers [2][]byte
	turn    int
}

const (
	// A read covers fetchFirst bytes, and up to fetchMax for a consumer that goes on.
	fetchMin, fetchFirst, fetchMax = 2 << 10, 128 << 10, 1 << 20
	// fetchEntry is the list overhead of each message in a read.
	fetchEntry = 512
	// fetchFactor is the memory of a consumer for each byte of a read: two buffers, and the lists of small messages.
	fetchFactor = 8
)

// ReadBytes implements consumer.Limiter.
func (c *Consumer) ReadBytes() int {
	s := c.set
	want, users := fetchFirst, s.fetches.count()
	if c.fetch != nil {
		want = max(c.fetch.taken/2, want)
	} else {
		users++
	}
	want = max(min(want, int(s.shared.Budget.Fetched())/(fetchFactor*users)), fetchMin)
	if !s.shared.Budget.Tree().Hard() {
		return want
	}
	// Active consumers keep their messages and lists, also if those need no read.
	return min(want, max(int(s.shared.Budget.Output())/s.fetches.countActive(c), fetchEntry))
}

// RequestedBytes implements consumer.Limiter. Such reads may exceed the budget by a quarter, until limitFetches has freed the buffers of
// consumers that have been served.
func (c *Consumer) RequestedBytes() int {
	all := &c.set.fetches
	if len(all.waiting) > 0 {
		return 0
	}
	spare := c.set.shared.Budget.Fetched()/4*5 - all.bytes
	return int(min(spare/fetchFactor, fetchFirst))
}

// count returns the number of consumers with memory for reads.
func (all *fetches) count() int { return all.users.Len() + len(all.waiting) }

// countActive returns the number of consumers that have looked up messages lately, including c.
func (all *fetches) countActive(c *Consumer) int {
	const periodLength = int64(4e9)
	if period := 1 + c.set.now/periodLength; period != all.period {
		all.wasActive = all.active >> min(max(period-all.period-1, 0), 31)
		all.active = 0
		all.period = period
	}
	if c.activeIn != all.period {
		c.activeIn = all.period
		all.active++
	}
	return max(all.active, all.wasActive, 1)
}

// WindowBytes implements consumer.Limiter.
func (c *Consumer) WindowBytes() int { return int(min(c.set.shared.Budget.Window(), 1<<30)) }

// Fetch implements consumer.Port.
func (c *Consumer) Fetch(views []store.View, own bool) {
	s := c.set
	if c.fetch == nil {
		c.fetch = &fetch{element: s.fetches.users.PushBack(c)}
	}
	f := c.fetch
	if s.fetches.bytes > s.shared.Budget.Fetched() && cap(f.views) > 4*len(views) {
		f.views = nil
	}
	f.views = append(f.views[:0], views...)
	f.busy = true
	f.own = own
	f.owned = [2]int{0, f.owned[0]}
	if !own {
		f.owned[1] = 0
	}
	if all := &s.fetches; len(all.waiting) > 0 || all.reading >= s.shared.Budget.Output() {
		all.charge(f)
		all.users.Remove(f.element) // limitFetches looks only at the first few
		all.waiting = append(all.waiting, c)
		return
	}
	s.fetches.begin(c)
}

// begin starts the read of a consumer.
func (all *fetches) begin(c *Consumer) {
	f := c.fetch
	j := f.job(c.set.shared.Budget)
	size := j.Size()
	all.reading += size
	all.charge(f)
	j.Abandoned = c.ended
	j.Done = func(msgs []store.Message) {
		all.reading -= size
		if all.end(c) {
			c.rules.Fetched(msgs)
			reads.Recycle(msgs)
			c.wake()
		}
	}
	c.stream.host.Read(j)
}

// end ends a read, and reports whether its consumer still exists.
func (all *fetches) end(c *Consumer) bool {
	clear(c.fetch.views)
	c.fetch.busy = false
	if c.gone {
		c.dropFetch()
	}
	return !c.gone
}

// resume starts the waiting reads for which there is room. While the output is full, their messages would pile up.
func (all *fetches) resume(s *Set) {
	for len(all.waiting) > 0 && all.reading < s.shared.Budget.Output() && s.output.Room() >= 0 {
		c := all.waiting[0]
		all.waiting[0] = nil
		all.waiting = all.waiting[1:]
		if c.gone {
			all.end(c)
		} else {
			c.fetch.element = all.users.PushBack(c)
			all.begin(c)
		}
	}
}

// job returns the job that reads f.views.
func (f *fetch) job(b *budget.Budget) reads.Job {
	size := store.Size(f.views)
	f.taken = min(f.taken+size, 2*fetchMax)
	j := reads.Job{Views: f.views, Keep: store.Reusable(f.views, b.Decoded())}
	if f.own || len(f.views) == 1 { // a large message must not stay in a buffer
		f.owned[0] = size
	} else {
		j.Buffer = f.buffer(size, len(f.views))
	}
	return j
}

// buffer returns memory for n messages of size bytes together. It leaves room for the heads of records and chunks, which saves a copy.
func (f *fetch) buffer(size, n int) []byte {
	const recordBytes = 48
	size += size/16 + n*recordBytes
	f.turn = 1 - f.turn
	buffer := &f.buffers[f.turn]
	if cap(*buffer) < size || cap(*buffer) > 2*size+fetchMin {
		*buffer = vfs.DirtyBuffer(size + size/16)
	}
	return (*buffer)[:0]
}

// charge counts the memory of a consumer's reads.
func (all *fetches) charge(f *fetch) {
	bytes := int64(cap(f.buffers[0]) + cap(f.buffers[1]) + f.owned[0] + f.owned[1] + cap(f.views)*fetchEntry)
	all.bytes += bytes - f.bytes
	f.bytes = bytes
	all.users.MoveToBack(f.element)
}

// limitFetches takes memory from consumers until the rest fits into the budget. Consumers that
// read or deliver at present keep their memory.
func (s *Set) limitFetches() {
	const looks = 32 // bounds the work of a turn when nearly all consumers are active
	all := &s.fetches
	e := all.users.Front()
	for kept := 0; e != nil && kept < looks && all.bytes > s.shared.Budget.Fetched(); {
		c := e.Value.(*Consumer)
		e = e.Next()
		if c.fetching() || (!c.gone && !c.rules.Cool()) {
			kept++
			continue
		}
		c.dropFetch()
	}
}

// fetching reports whether the consumer uses its memory for reading at present.
func (c *Consumer) fetching() bool { return c.ready || c.fetch.busy || c.stream.host.Paused() }

// dropFetch frees the memory for reading. A read that is in progress keeps it.
func (c *Consumer) dropFetch() {
	f := c.fetch
	s := c.set
	if f == nil || f.busy {
		return
	}
	s.fetches.users.Remove(f.element)
	s.fetches.bytes -= f.bytes
	c.fetch = nil
}
