package host

import (
	"peregrine/jetstream/internal/state/reads"
	"peregrine/jetstream/store"
)

// readQueue bounds the messages that have been read for a shard and wait for its next turn, under a hard limit. At a start, all
// streams read at once. The shard owns the queue.
type readQueue struct {
	bytes   int64
	waiting []reads.Job
}

// add runs a job when there is room. Its Done must post its work to the shard.
func (q *readQueue) add(s *Shard, j reads.Job) {
	if !s.config.Budget.Tree().Hard() {
		s.config.Read(j)
		return
	}
	q.waiting = append(q.waiting, j)
	q.advance(s)
}

func (q *readQueue) advance(s *Shard) {
	for len(q.waiting) > 0 && q.bytes < 3*s.config.Budget.Output() { // consumers and gets each stop at a third
		j := q.waiting[0]
		q.waiting[0] = reads.Job{}
		q.waiting = q.waiting[1:]
		size := j.Size()
		q.bytes += size
		done := j.Done
		j.Done = func(msgs []store.Message) {
			done(msgs)
			s.Post(func() {
				q.bytes -= size
				q.advance(s)
			})
		}
		s.config.Read(j)
	}
}
