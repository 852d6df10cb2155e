package jetstream

import (
	"sync"

	"peregrine/jetstream/store"
	"peregrine/vfs"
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
	reader *store.Reader // only one job at a time uses it; nil: a store.Picker reads
	views  []store.View
	room   []byte // memory for the messages; nil: new memory
	lend   bool   // the messages may stay in the reader's memory, see store.Reader.Lend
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
// messages are in room, or in memory of their own if room is too small. Without a reader,
// nothing is read in advance. If the readers stop first, then is not called.
func (r *readers) read(reader *store.Reader, views []store.View, room []byte, then func([]store.Message)) {
	r.start(readJob{reader: reader, views: views, room: room, then: then})
}

// start queues a job.
func (r *readers) start(j readJob) {
	r.mu.Lock()
	r.jobs = append(r.jobs, j)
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
	if j.lend {
		j.reader.Round()
	} else if size := sizeOf(j.views); cap(room) < size {
		room = vfs.DirtyBuffer(size)[:0]
	}
	picker := pickers.Get().(*store.Picker)
	for i := range j.views {
		switch lent, err := j.one(picker, i, &out[i]); {
		case err != nil:
			out[i] = store.Message{}
		case !lent:
			room = keep(room, &out[i])
		}
	}
	picker.Done()
	pickers.Put(picker)
	return out
}

// one reads the message of view i. Unless it is lent, its content is borrowed until the next call.
func (j *readJob) one(picker *store.Picker, i int, m *store.Message) (lent bool, err error) {
	switch {
	case j.reader == nil:
		return false, picker.Load(j.views[i:], m)
	case j.lend:
		return j.reader.Lend(&j.views[i], m)
	}
	return false, j.reader.Load(&j.views[i], m)
}

var pickers = sync.Pool{New: func() any { return new(store.Picker) }}

// sizeOf returns the size of the messages of views.
func sizeOf(views []store.View) (n int) {
	for i := range views {
		n += views[i].Size()
	}
	return n
}

// keep appends a message to room, and makes the message refer to its copy.
func keep(room []byte, m *store.Message) []byte {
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

// read starts a job for a stream, and calls j.then on the shard. A compaction may move a
// message before it is read; read then reads it in its new place. j.views must stay as they
// are until j.then is called.
func (a *streamAsset) read(j readJob) {
	views, then := j.views, j.then
	j.then = func(msgs []store.Message) {
		a.handle.do(func() {
			a.engine.Measure() // finding the messages may have loaded columns
			a.readMoved(views, msgs, then)
		})
	}
	a.shard.js.readers.start(j)
}

// readMoved reads those of msgs again that are missing because they have moved, and then
// calls then.
func (a *streamAsset) readMoved(views []store.View, msgs []store.Message, then func([]store.Message)) {
	var moved []store.View
	var at []int
	for i := range msgs {
		if msgs[i].Seq != 0 || a.gone {
			continue
		}
		if v, err := a.core.Messages().View(views[i].Seq()); err == nil && v.Moved(&views[i]) {
			moved, at = append(moved, v), append(at, i)
		}
	}
	if len(moved) == 0 {
		then(msgs)
		return
	}
	a.read(readJob{views: moved, then: func(again []store.Message) {
		for k, i := range at {
			msgs[i] = again[k]
		}
		then(msgs)
	}})
}
