package host

import (
	"errors"
	"time"

	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/state/reads"
	"peregrine/jetstream/store"
)

const (
	// retryPause is the time between two attempts to read a message that is unavailable.
	retryPause = 250 * time.Millisecond
	// scrubPause is the first pause after damage. The scrub of a block usually ends within it.
	scrubPause = 25 * time.Millisecond
)

// A retriedRead is a job whose caller treats any unread message as deleted. It therefore retries until it has read all
// messages that still exist. A damaged message exists until the engine has scrubbed its block. A replicated stream needs no
// retries, because its leader steps down and reloads.
type retriedRead struct {
	stream    *Stream
	epoch     Epoch
	views     []store.View
	done      func([]store.Message)
	abandoned func() bool // may be nil
	deadline  int64       // of a get, which waits only for a scrub; 0 for other reads

	failure error           // of the last attempt
	msgs    []store.Message // of all attempts; nil before the first pause
	timer   timers.Timer
}

// wanted reports whether the caller still waits for the messages of this store.
func (r *retriedRead) wanted() bool {
	return r.stream.epoch == r.epoch && r.stream.stores() && (r.abandoned == nil || !r.abandoned())
}

// finish runs as a task after each attempt.
func (r *retriedRead) finish(msgs []store.Message) {
	st := r.stream
	if r.failure == nil || st.grouped || !r.wanted() || !r.mayWait() || !r.incomplete(msgs) {
		r.done(msgs)
		return
	}
	pause := retryPause
	if r.msgs == nil {
		r.msgs = msgs
		r.timer = timers.New(r)
		if errors.Is(r.failure, store.ErrCorrupt) {
			pause = scrubPause
		}
	}
	st.shard.ArmIn(&r.timer, pause)
}

func (r *retriedRead) mayWait() bool {
	return r.deadline == 0 || (errors.Is(r.failure, store.ErrCorrupt) && r.stream.shard.leaders.Now() < r.deadline)
}

// incomplete reports whether the stream has a message that was not read.
func (r *retriedRead) incomplete(msgs []store.Message) bool {
	for i := range msgs {
		if msgs[i].Seq == 0 && r.stream.asset.Messages.Has(r.views[i].Seq()) {
			return true
		}
	}
	return false
}

// Fire implements timers.Owner.
func (r *retriedRead) Fire() (more bool) {
	r.stream.Do(r.again)
	return false
}

// Title implements timers.Owner.
func (r *retriedRead) Title() string { return "a read of " + r.stream.Title() }

// again reads the missing messages that still exist.
func (r *retriedRead) again() {
	r.failure = nil
	var views []store.View
	var at []int
	for i := 0; i < len(r.msgs) && r.failure == nil && r.wanted(); i++ {
		if r.msgs[i].Seq != 0 {
			continue
		}
		if v, err := r.stream.asset.Messages.View(r.views[i].Seq()); err == nil {
			views = append(views, v)
			at = append(at, i)
		} else if errors.Is(err, store.ErrUnavailable) {
			r.failure = err
		}
	}
	if len(views) == 0 || r.failure != nil {
		r.finish(r.msgs)
		return
	}
	r.stream.Read(reads.Job{Views: views, Failure: &r.failure, Done: func(read []store.Message) {
		for k, i := range at {
			r.msgs[i] = read[k]
		}
		r.finish(r.msgs)
	}})
}
