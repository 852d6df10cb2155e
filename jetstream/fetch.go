package jetstream

import (
	"container/list"

	"peregrine/jetstream/store"
	"peregrine/vfs"
)

// fetches are the reads from disk for the consumers of a shard. A consumer keeps its memory
// between two reads. When the consumers have more than budget.fetched together, those
// that have not read for the longest time lose theirs. When many consumers read at the same
// time, their reads are smaller. The shard owns all fields.
type fetches struct {
	users   list.List // of *consumerAsset; the last one has read most recently
	bytes   int64     // memory of those without a reader
	running int       // reads under way
}

// fetch is the memory of a consumer that reads from disk.
type fetch struct {
	place  *list.Element // in fetches.users
	bytes  int64         // its part of fetches.bytes
	run    int           // bytes that it has read in order lately
	reader *store.Reader // reads ahead; nil for a short run, and if others have all readers
	busy   bool          // a read is under way
	views  []store.View
	// rooms have the messages of the last two reads of several messages: while those of one are
	// delivered, the next read is under way.
	rooms [2][]byte
	turn  int
}

const (
	// One read has fetchFirst bytes, up to fetchMax in a long run, and fetchAhead with a reader.
	fetchMin, fetchFirst, fetchMax, fetchAhead = 8 << 10, 128 << 10, 512 << 10, 1 << 20
	// fetchEntry is the memory beside its bytes that a message of a read needs in all lists.
	fetchEntry = 512
	// aheadAfter is the length of a run from which reading ahead is worth its memory.
	aheadAfter = 2 << 20
)

// ReadBytes implements consumer.Limiter.
func (c *consumerAsset) ReadBytes() int {
	s, want := c.stream.shard, fetchFirst
	if c.fetch != nil && c.fetch.reader != nil {
		return fetchAhead
	}
	if c.fetch != nil {
		want = min(max(c.fetch.run/4, want), fetchMax)
	}
	return max(min(want, int(s.js.budget.fetched())/(4*(s.fetches.running+1))), fetchMin)
}

// WindowBytes implements consumer.Limiter.
func (c *consumerAsset) WindowBytes() int { return int(min(c.stream.shard.js.budget.window(), 1<<30)) }

// Fetch implements consumer.Port.
func (c *consumerAsset) Fetch(views []store.View) {
	s := c.stream.shard
	if c.fetch == nil {
		c.fetch = &fetch{place: s.fetches.users.PushBack(c)}
	}
	f := c.fetch
	f.views, f.busy = append(f.views[:0], views...), true
	j := f.job(&s.js.budget)
	s.fetches.running++
	s.fetches.charge(f)
	j.then = func(msgs []store.Message) {
		clear(f.views)
		f.busy = false
		s.fetches.running--
		if c.gone {
			c.dropFetch()
			return
		}
		c.core.Fetched(msgs)
		forget(msgs)
		c.wake()
	}
	c.stream.read(j)
}

// job returns the job that reads f.views.
func (f *fetch) job(b *budget) readJob {
	size, run := sizeOf(f.views), store.Run(f.views)
	j := readJob{reader: f.chooseReader(b, run), views: f.views}
	switch {
	case len(f.views) == 1: // it may be one out of order, which waits longer than the others
	case j.reader != nil && f.views[0].Separate() && size >= run/4: // few messages would keep many pieces
		j.lend = true
	default:
		j.room = f.room(size)
	}
	return j
}

// chooseReader returns the reader for f.views, or nil if they are read without one. run is the
// result of store.Run.
func (f *fetch) chooseReader(b *budget, run int) *store.Reader {
	if run == 0 {
		f.run = 0
		return nil
	}
	if len(f.views) == 1 && run < fetchFirst {
		return nil // probably a repeated delivery, which would disturb the reader's order
	}
	if f.run = min(f.run+run, 1<<30); f.reader == nil && f.run > aheadAfter && b.takeReader() {
		f.reader = new(store.Reader)
	}
	return f.reader
}

// room returns memory for messages of so many bytes.
func (f *fetch) room(size int) []byte {
	f.turn = 1 - f.turn
	room := &f.rooms[f.turn]
	if cap(*room) < size || cap(*room) > 4*size+fetchMin {
		*room = vfs.DirtyBuffer(size + size/8)
	}
	return (*room)[:0]
}

// charge counts the memory of a read that begins.
func (all *fetches) charge(f *fetch) {
	bytes := int64(cap(f.rooms[0]) + cap(f.rooms[1]) + cap(f.views)*fetchEntry)
	if len(f.views) == 1 {
		bytes += int64(f.views[0].Size())
	}
	if f.reader != nil {
		bytes = 0 // a part of readerBytes
	}
	all.bytes += bytes - f.bytes
	f.bytes = bytes
	all.users.MoveToBack(f.place)
}

// limitFetches takes memory from consumers until the rest fits into the budget. Consumers that
// read or deliver at present keep their memory.
func (s *shard) limitFetches() {
	const looks = 32 // bounds the work of a turn when nearly all consumers are active
	all := &s.fetches
	e := all.users.Front()
	for kept := 0; e != nil && kept < looks && all.bytes > s.js.budget.fetched(); {
		c := e.Value.(*consumerAsset)
		if e = e.Next(); c.fetching() || !c.gone && !c.core.Cool() {
			kept++
			continue
		}
		c.dropFetch()
	}
}

// fetching reports whether the consumer uses its memory for reading at present. A consumer that
// reads ahead has much to lose, so it also keeps its memory between two pull requests.
func (c *consumerAsset) fetching() bool {
	const between = int64(100e6)
	return c.ready || c.fetch.busy || c.stream.paused() || c.fetch.reader != nil && c.core.LastUsed() > c.stream.shard.now-between
}

// dropFetch frees the memory for reading. A read that is under way keeps it.
func (c *consumerAsset) dropFetch() {
	f, s := c.fetch, c.stream.shard
	if f == nil || f.busy {
		return
	}
	if f.reader != nil {
		s.js.budget.returnReader()
	}
	s.fetches.users.Remove(f.place)
	s.fetches.bytes -= f.bytes
	c.fetch = nil
}
