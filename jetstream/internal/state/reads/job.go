package reads

import (
	"errors"
	"sync"

	"peregrine/internal/vfs"
	"peregrine/jetstream/store"
)

// Job holds messages to read, in order.
type Job struct {
	Reader *store.Reader // only one job at a time uses it; nil: nothing is read in advance
	Views  []store.View
	Buffer []byte // memory for the messages; if it is too small, they get new memory
	Lend   bool   // the messages may stay in the reader's memory, see store.Reader.Lend
	// Done receives one message for each view. A message that could not be read has no sequence.
	// Done is not called if the server stops first.
	Done func([]store.Message)
	// Failure, if set, receives the gravest error of a message before Done is called. store.ErrUnavailable
	// is the gravest one, because it must not be taken for a loss.
	Failure *error
	// Abandoned, if set, tells a host that repeats the job that nobody needs the messages any more.
	Abandoned func() bool
}

// Run reads the messages and calls Done.
func (j *Job) Run() { j.Done(j.load()) }

// lists has unused lists of messages. A list is larger than the messages in it, if they are small.
var lists sync.Pool

var pickers = sync.Pool{New: func() any { return new(store.Picker) }}

// Recycle takes back the list that Done has received. The memory of the messages stays valid.
func Recycle(msgs []store.Message) {
	clear(msgs)
	lists.Put(&msgs)
}

func (j *Job) load() []store.Message {
	var out []store.Message
	if list, ok := lists.Get().(*[]store.Message); ok && cap(*list) >= len(j.Views) {
		out = (*list)[:len(j.Views)]
	} else {
		out = make([]store.Message, len(j.Views))
	}
	buf := j.Buffer
	if j.Lend {
		j.Reader.Round()
	} else if size := Size(j.Views); cap(buf) < size {
		buf = vfs.DirtyBuffer(size)[:0]
	}
	picker := pickers.Get().(*store.Picker)
	for i := range j.Views {
		switch lent, err := j.loadOne(picker, i, &out[i]); {
		case err != nil:
			out[i] = store.Message{}
			if j.Failure != nil && (*j.Failure == nil || gravity(err) >= max(gravity(*j.Failure), 1)) {
				*j.Failure = err
			}
		case !lent:
			buf = Copy(buf, &out[i])
		}
	}
	picker.Done()
	pickers.Put(picker)
	return out
}

func gravity(err error) int {
	switch {
	case errors.Is(err, store.ErrUnavailable):
		return 2
	case errors.Is(err, store.ErrCorrupt):
		return 1
	}
	return 0
}

// loadOne reads the message of view i. Unless it is lent, its content is borrowed until the next call.
func (j *Job) loadOne(picker *store.Picker, i int, m *store.Message) (lent bool, err error) {
	switch {
	case j.Reader == nil:
		return false, picker.Load(j.Views[i:], m)
	case j.Lend:
		return j.Reader.Lend(&j.Views[i], m)
	}
	return false, j.Reader.Load(&j.Views[i], m)
}

// Size returns the size of the messages of views in bytes.
func Size(views []store.View) (n int) {
	for i := range views {
		n += views[i].Size()
	}
	return n
}

// Copy appends the content of a message to buf, and makes the message refer to that copy.
func Copy(buf []byte, m *store.Message) []byte {
	from := len(buf)
	buf = append(append(append(buf, m.Subject...), m.Header...), m.Payload...)
	all := buf[from:len(buf):len(buf)]
	a, b := len(m.Subject), len(m.Subject)+len(m.Header)
	m.Subject = all[:a:a]
	m.Header = all[a:b:b]
	m.Payload = all[b:]
	return buf
}
