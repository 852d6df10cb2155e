package host

import (
	"errors"
	"time"

	"peregrine/jetstream/internal/state/reads"
	"peregrine/jetstream/store"
)

// repairTimeout is the time for which a read waits for a repair. Then a leader reloads, and a get fails.
const repairTimeout = 5 * time.Second

// A reread completes the result of a read. A message is missing from it if a compaction has moved the message, or if the read
// has failed. A group waits for the repair of a damaged message until repairTimeout, and is then told that it is unreadable.
// Its methods take it by value, so a complete result allocates nothing.
type reread struct {
	stream  *Stream
	views   []store.View
	msgs    []store.Message // like views; a missing one has no sequence
	failure *error          // the job's reads.Job.Failure
	since   int64           // time of the first result
	done    func([]store.Message)

	// seemsIntact is set if the last wait for a repair has left no known damage. Then messages that have not moved are read again, too.
	seemsIntact bool
}

// run reads the missing messages again where that can succeed, and then calls done.
func (r reread) run() {
	st := r.stream
	var views []store.View
	var indexes []int // of views in r.msgs
	for i := range r.msgs {
		if r.msgs[i].Seq != 0 {
			continue
		}
		seq := r.views[i].Seq()
		v, err := st.asset.Messages.View(seq)
		switch {
		case errors.Is(err, store.ErrUnavailable):
			*r.failure = err
		case err != nil: // removed or lost
		case r.seemsIntact || v.Moved(&r.views[i]):
			views = append(views, v)
			indexes = append(indexes, i)
		case !st.grouped: // no other replica can help
		case r.mayAwaitRepair():
			r.awaitRepair(seq)
			return
		default:
			st.asset.Group().Damaged(*r.failure)
		}
	}
	if len(views) == 0 {
		r.done(r.msgs)
		return
	}
	r.read(views, indexes)
}

func (r reread) mayAwaitRepair() bool {
	st := r.stream
	return errors.Is(*r.failure, store.ErrCorrupt) && !st.inMemory && st.shard.leaders.Now()-r.since < int64(repairTimeout)
}

// awaitRepair begins again after the next attempt to repair a message.
func (r reread) awaitRepair(seq store.Seq) {
	st := r.stream
	epoch := st.epoch
	st.replica.AwaitRepair(seq, func() {
		if st.epoch != epoch || !st.stores() {
			r.done(r.msgs)
			return
		}
		r.seemsIntact = !st.asset.Group().Examining() && !st.asset.Messages.Repairer().Wants(seq)
		r.run()
	})
}

// read reads views into the given indexes of the result, and then calls done.
func (r reread) read(views []store.View, indexes []int) {
	r.stream.Read(reads.Job{Views: views, Failure: r.failure, Done: func(found []store.Message) {
		for k, i := range indexes {
			r.msgs[i] = found[k]
		}
		r.done(r.msgs)
	}})
}
