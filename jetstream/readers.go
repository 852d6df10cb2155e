package jetstream

import (
	"sync"

	"peregrine/jetstream/store"
)

// readers read messages from disk, so that shards do not wait for the disk.
type readers struct {
	mu     sync.Mutex // guards all fields below
	more   *sync.Cond
	jobs   []readJob
	closed bool
	done   sync.WaitGroup
}

// readJob holds messages to read, in order.
type readJob struct {
	reader *store.Reader // only one job at a time uses it
	views  []store.View
	room   []byte // memory for the messages; may be too small
	then   func([]store.Message)
}

func newReaders(n int) *readers {
	r := &readers{}
	r.more = sync.NewCond(&r.mu)
	for range n {
		r.done.Go(r.run)
	}
	return r
}

// read reads the messages of views. It then calls then on another goroutine, with one
// message for each view. A message that could not be read has no sequence. The
// messages are in room as far as that is large enough, and in memory of their own. If the
// readers stop first, then is not called.
func (r *readers) read(reader *store.Reader, views []store.View, room []byte, then func([]store.Message)) {
	r.mu.Lock()
	r.jobs = append(r.jobs, readJob{reader, views, room, then})
	r.mu.Unlock()
	r.more.Signal()
}

func (r *readers) run() {
	for {
		r.mu.Lock()
		for len(r.jobs) == 0 && !r.closed {
			r.more.Wait()
		}
		if r.closed {
			r.mu.Unlock()
			return
		}
		j := r.jobs[0]
		r.jobs[0] = readJob{}
		r.jobs = r.jobs[1:]
		r.mu.Unlock()
		j.then(j.load())
	}
}

// loaded is lists of messages that nobody looks at any more. A list is larger than the
// messages in it, if they are small.
var loaded sync.Pool

// forget gives back what then was called with. The messages' own memory stays theirs.
func forget(msgs []store.Message) {
	clear(msgs)
	loaded.Put(&msgs)
}

// load reads the messages.
func (j *readJob) load() []store.Message {
	var out []store.Message
	if list, ok := loaded.Get().(*[]store.Message); ok && cap(*list) >= len(j.views) {
		out = (*list)[:len(j.views)]
	} else {
		out = make([]store.Message, len(j.views))
	}
	room := j.room
	for i := range j.views {
		if m := &out[i]; j.reader.Load(&j.views[i], m) == nil {
			room = keep(room, m)
		} else {
			*m = store.Message{}
		}
	}
	return out
}

// keep copies a message to room, or to new memory if room is full. It returns the memory
// for the next message.
func keep(room []byte, m *store.Message) []byte {
	n := len(m.Subject) + len(m.Header) + len(m.Payload)
	if cap(room)-len(room) < n {
		room = make([]byte, 0, max(n, roomBytes))
	}
	from := len(room)
	room = append(append(append(room, m.Subject...), m.Header...), m.Payload...)
	all := room[from:len(room):len(room)]
	a, b := len(m.Subject), len(m.Subject)+len(m.Header)
	m.Subject, m.Header, m.Payload = all[:a:a], all[a:b:b], all[b:]
	return room
}

func (r *readers) close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.more.Broadcast()
	r.done.Wait()
}

// fetch reads messages from disk for a consumer. The reader stores its position,
// which makes reading in order fast.
type fetch struct {
	reader store.Reader
	views  []store.View
	// rooms have the messages of the last two reads of several messages: while those of one are
	// delivered, the next read is under way.
	rooms [2][]byte
	turn  int
}

// room returns memory for the messages of f.views.
func (f *fetch) room() []byte {
	if len(f.views) == 1 {
		return nil // it may be one out of order, which waits longer than the others
	}
	size := 0
	for i := range f.views {
		size += f.views[i].Size()
	}
	f.turn = 1 - f.turn
	room := &f.rooms[f.turn]
	if cap(*room) < size {
		*room = make([]byte, 0, max(size, roomBytes))
	}
	return (*room)[:0]
}

// Fetch implements consumer.Port.
func (c *consumerAsset) Fetch(views []store.View) {
	if c.fetch == nil {
		c.fetch = new(fetch)
	}
	f := c.fetch
	f.views = append(f.views[:0], views...)
	s := c.stream.shard
	s.js.readers.read(&f.reader, f.views, f.room(), func(msgs []store.Message) {
		c.stream.handle.do(func() {
			clear(f.views)
			if c.gone {
				return
			}
			c.core.Fetched(msgs)
			forget(msgs)
			c.wake()
		})
	})
}
