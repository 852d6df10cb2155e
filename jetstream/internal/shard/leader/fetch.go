package leader

import (
	"container/list"

	"peregrine/internal/base/memory"
	"peregrine/internal/vfs"
	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/state/reads"
	"peregrine/jetstream/store"
)

// fetches tracks the disk reads for a shard's consumers. A consumer keeps its buffers between reads. When the total exceeds
// Budget.Fetched, the least recently used buffers are freed. When many consumers read at the same time, their reads are
// smaller. Above Budget.Output, reads wait in order.
type fetches struct {
	users   list.List // of *Consumer, except those that wait; the last one has read most recently
	bytes   int64     // memory of the users without a reader
	running int       // reads that are in progress or wait
	reading int64     // total message size of the running reads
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
	run     int           // bytes recently read in sequence
	reader  *store.Reader // reads ahead; nil for a short run, or if no reader is free
	busy    bool          // a read is in progress or waits
	views   []store.View
	// buffers hold the last two multi-message reads: one buffer is delivered while the next read fills the other.
	buffers [2][]byte
	turn    int
}

const (
	// A read covers fetchFirst bytes, up to fetchMax in a long run, and fetchAhead with a reader.
	fetchMin, fetchFirst, fetchMax, fetchAhead = 8 << 10, 128 << 10, 512 << 10, 1 << 20
	// fetchEntry is the list overhead of each message in a read.
	fetchEntry = 512
	// aheadAfter is the length of a run from which reading ahead is worth its memory.
	aheadAfter = 2 << 20
)

// ReadBytes implements consumer.Limiter.
func (c *Consumer) ReadBytes() int {
	s := c.set
	want := fetchFirst
	if c.fetch != nil && c.fetch.reader != nil {
		return fetchAhead
	}
	if c.fetch != nil {
		want = min(max(c.fetch.run/4, want), fetchMax)
	}
	want = max(min(want, int(s.shared.Budget.Fetched())/(4*(s.fetches.running+1))), fetchMin)
	if !s.shared.Budget.Tree().Hard() {
		return want
	}
	// Active consumers keep their messages and lists, also if those need no read.
	return min(want, max(int(s.shared.Budget.Output())/s.fetches.countActive(c), fetchEntry))
}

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
func (c *Consumer) Fetch(views []store.View) {
	s := c.set
	if c.fetch == nil {
		c.fetch = &fetch{element: s.fetches.users.PushBack(c)}
	}
	f := c.fetch
	if s.fetches.bytes > s.shared.Budget.Output() && cap(f.views) > 4*len(views) {
		f.views = nil
	}
	f.views = append(f.views[:0], views...)
	f.busy = true
	s.fetches.running++
	if all := &s.fetches; len(all.waiting) > 0 || all.reading >= s.shared.Budget.Output() {
		all.charge(f, 0)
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
	size := int64(reads.Size(f.views))
	all.reading += size
	all.charge(f, size)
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
	all.running--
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
	size, run := reads.Size(f.views), store.Run(f.views)
	j := reads.Job{Reader: f.chooseReader(b, run), Views: f.views}
	switch {
	case len(f.views) == 1: // a message out of order may wait longer than the buffers do
	case j.Reader != nil && f.views[0].Separate() && size >= run/4: // with fewer messages, lending would keep much unused memory
		j.Lend = true
	default:
		j.Buffer = f.buffer(size)
	}
	return j
}

// chooseReader returns the reader for f.views, or nil if they are read without one. run is the
// result of store.Run.
func (f *fetch) chooseReader(b *budget.Budget, run int) *store.Reader {
	if run == 0 {
		f.run = 0
		return nil
	}
	if len(f.views) == 1 && run < fetchFirst {
		return nil // probably a repeated delivery, which would disturb the reader's order
	}
	if f.run = min(f.run+run, 1<<30); f.reader == nil && f.run > aheadAfter && b.TakeReader() {
		f.reader = new(store.Reader)
	}
	return f.reader
}

// buffer returns memory for size bytes of messages.
func (f *fetch) buffer(size int) []byte {
	f.turn = 1 - f.turn
	buffer := &f.buffers[f.turn]
	if cap(*buffer) < size || cap(*buffer) > 4*size+fetchMin {
		*buffer = vfs.DirtyBuffer(size + size/8)
	}
	return (*buffer)[:0]
}

// charge counts the memory of a read. size is that of its messages, or 0 while it waits.
func (all *fetches) charge(f *fetch, size int64) {
	bytes := int64(cap(f.buffers[0]) + cap(f.buffers[1]) + cap(f.views)*fetchEntry)
	if len(f.views) == 1 {
		bytes += size
	}
	if f.reader != nil {
		bytes = 0 // the budget counts a reader together with its messages
	}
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

// fetching reports whether the consumer uses its memory for reading at present. A consumer that
// reads ahead has much to lose, so it also keeps its memory between two pull requests.
func (c *Consumer) fetching() bool {
	const between = int64(100e6)
	return c.ready || c.fetch.busy || c.stream.host.Paused() || (c.fetch.reader != nil && c.rules.LastUsed() > c.set.now-between)
}

// dropFetch frees the memory for reading. A read that is in progress keeps it.
func (c *Consumer) dropFetch() {
	f := c.fetch
	s := c.set
	if f == nil || f.busy {
		return
	}
	if f.reader != nil {
		s.shared.Budget.ReturnReader()
	}
	s.fetches.users.Remove(f.element)
	s.fetches.bytes -= f.bytes
	c.fetch = nil
}
