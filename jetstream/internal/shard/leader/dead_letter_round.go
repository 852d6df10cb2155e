package leader

import (
	"cmp"
	"slices"
	"sync"

	"peregrine/jetstream/consumer"
	"peregrine/jetstream/internal/state/reads"
	"peregrine/jetstream/store"
)

// deadLetterRound has the failed messages whose dead letters are sent together. Rounds share their memory, which is larger than the
// dead letters of small messages.
type deadLetterRound struct {
	failures []consumer.Failure
	msgs     []store.Message // one for each failure
	needed   uint64          // the round is sent when deadLetterSender.safe reaches this number
	attempt  int             // 1 + deadLetterSender.failures at the beginning
	removed  []store.Seq     // failed messages that the stream has removed meanwhile
	state    roundState
	bytes    int // of the messages

	views  []store.View // of the messages on disk
	cold   []coldDeadLetter
	sorted []store.View
	buffer []byte
}

type roundState uint8

const (
	roundReading roundState = iota
	roundRead               // it waits until its failures are safe, and for earlier rounds
	roundSent
)

// coldDeadLetter is a message that is on disk.
type coldDeadLetter struct {
	seq           store.Seq
	view, message int // indexes
}

var deadLetterRounds = sync.Pool{New: func() any { return new(deadLetterRound) }}

// add adds a message, or its view if it is on disk. It returns the size.
func (r *deadLetterRound) add(f consumer.Failure, m store.Message, v store.View) (bytes int) {
	bytes = len(m.Header) + len(m.Payload)
	if !v.Hot() {
		r.cold = append(r.cold, coldDeadLetter{f.Seq, len(r.views), len(r.msgs)})
		r.views = append(r.views, v)
		bytes = v.Size()
	}
	r.failures = append(r.failures, f)
	r.msgs = append(r.msgs, m)
	return bytes
}

// job returns the read that completes the messages, and then calls done.
func (r *deadLetterRound) job(done func()) reads.Job {
	slices.SortFunc(r.cold, func(a, b coldDeadLetter) int { return cmp.Compare(a.seq, b.seq) })
	for _, deadLetter := range r.cold {
		r.sorted = append(r.sorted, r.views[deadLetter.view])
	}
	if size := store.Size(r.sorted); size <= sentBytes {
		r.buffer = slices.Grow(r.buffer, size)
	}
	// With Failure the job does not wait for an unavailable message, whose dead letter counts as refused and is sent again.
	return reads.Job{Views: r.sorted, Buffer: r.buffer, Failure: new(error), Done: func(read []store.Message) {
		for i, deadLetter := range r.cold {
			r.msgs[deadLetter.message] = read[i]
		}
		reads.Recycle(read)
		r.state = roundRead
		done()
	}}
}

func (r *deadLetterRound) free() {
	clear(r.failures)
	clear(r.msgs)
	clear(r.views)
	clear(r.sorted)
	*r = deadLetterRound{
		failures: r.failures[:0], msgs: r.msgs[:0], views: r.views[:0], cold: r.cold[:0], sorted: r.sorted[:0], buffer: r.buffer,
	}
	deadLetterRounds.Put(r)
}
