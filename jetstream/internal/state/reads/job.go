package reads

import (
	"errors"
	"sync"

	"peregrine/jetstream/store"
)

// Job holds messages to read, in order.
type Job struct {
	Views  []store.View
	Buffer []byte        // memory for the messages; if it is too small, they get new memory
	Keep   *store.Chunks // are read whole, for the stream's cache; may be nil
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
	picker := pickers.Get().(*store.Picker)
	picker.Read(j.Views, out, j.Buffer, j.Keep, j.failed)
	pickers.Put(picker)
	return out
}

func (j *Job) failed(err error) {
	if j.Failure != nil && (*j.Failure == nil || gravity(err) >= max(gravity(*j.Failure), 1)) {
		*j.Failure = err
	}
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

// Size returns the memory of the job's results in bytes.
func (j *Job) Size() int64 { return int64(store.Size(j.Views) + j.Keep.Size()) }
