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
	// One read has fetchFirst bytes, and up to fetchMax in a long run.
	fetchMin, fetchFirst, fetchMax = 8 << 10, 128 << 10, 512 << 10
	// fetchEntry is the memory beside its bytes that a message of a read needs in all lists.
	fetchEntry = 512
	// aheadAfter is the length of a run from which reading ahead is worth its memory.
	aheadAfter = 2 << 20
)

// ReadBytes implements consumer.Limiter.
func (c *consumerAsset) ReadBytes() int {
	s, want := c.stream.shard, fetchFirst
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
	room, reader := f.room(), f.chooseReader(&s.js.budget)
	s.fetches.running++
	s.fetches.charge(f)
	c.stream.read(reader, f.views, room, func(msgs []store.Message) {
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
	})
}

// chooseReader returns the reader for f.views, or nil if they are read without one.
func (f *fetch) chooseReader(b *budget) *store.Reader {
	run := store.Run(f.views)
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

// room returns memory for the messages of f.views.
func (f *fetch) room() []byte {
	if len(f.views) == 1 {
		return nil // it may be one out of order, which waits longer than the others
	}
	size := sizeOf(f.views)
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
