package leader

import (
	"cmp"
	"slices"
	"sync"

	"peregrine/jetstream/consumer"
	"peregrine/jetstream/internal/state/reads"
	"peregrine/jetstream/store"
)

// letterRound has the failed messages whose letters are sent together. Rounds share their memory, which is larger than the
// letters of small messages.
type letterRound struct {
	failures []consumer.Failure
	msgs     []store.Message // one for each failure
	needed   uint64          // see letterSender.collected
	attempt  int             // 1 + letterSender.failures at the beginning
	removed  []store.Seq     // failed messages that the stream has removed meanwhile
	state    roundState
	bytes    int // of the messages

	views  []store.View // of the messages on disk
	cold   []coldLetter
	sorted []store.View
	buffer []byte
}

type roundState uint8

const (
	roundReading roundState = iota
	roundRead               // it waits until its failures are safe, and for earlier rounds
	roundSent
)

// coldLetter is a message that is on disk.
type coldLetter struct {
	seq           store.Seq
	view, message int // indexes
}

var letterRounds = sync.Pool{New: func() any { return new(letterRound) }}

// add adds a message, or its view if it is on disk. It returns the size.
func (r *letterRound) add(f consumer.Failure, m store.Message, v store.View) (bytes int) {
	bytes = len(m.Header) + len(m.Payload)
	if !v.Hot() {
		r.cold = append(r.cold, coldLetter{f.Seq, len(r.views), len(r.msgs)})
		r.views = append(r.views, v)
		bytes = v.Size()
	}
	r.failures = append(r.failures, f)
	r.msgs = append(r.msgs, m)
	return bytes
}

// job returns the read that completes the messages, and then calls done.
func (r *letterRound) job(done func()) reads.Job {
	slices.SortFunc(r.cold, func(a, b coldLetter) int { return cmp.Compare(a.seq, b.seq) })
	for _, letter := range r.cold {
		r.sorted = append(r.sorted, r.views[letter.view])
	}
	if size := store.Size(r.sorted); size <= sentBytes {
		r.buffer = slices.Grow(r.buffer, size)
	}
	// With Failure the job does not wait for an unavailable message, whose letter counts as refused and is sent again.
	return reads.Job{Views: r.sorted, Buffer: r.buffer, Failure: new(error), Done: func(read []store.Message) {
		for i, letter := range r.cold {
			r.msgs[letter.message] = read[i]
		}
		reads.Recycle(read)
		r.state = roundRead
		done()
	}}
}

func (r *letterRound) free() {
	clear(r.failures)
	clear(r.msgs)
	clear(r.views)
	clear(r.sorted)
	*r = letterRound{failures: r.failures[:0], msgs: r.msgs[:0], views: r.views[:0], cold: r.cold[:0], sorted: r.sorted[:0], buffer: r.buffer}
	letterRounds.Put(r)
}
