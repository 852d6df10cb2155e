package tracing

import (
	"sync/atomic"

	"peregrine/internal/base/logging"
	"peregrine/internal/base/memory"
)

// waitingMax bounds the number of records that wait for publication.
const waitingMax = 4 << 10

// Queue holds records for one goroutine, which encodes and publishes them: a message
// with many receivers has a long record. When the queue is full, a record is lost
// and the log says so.
type Queue struct {
	log     logging.DebugLog
	in      chan *queued
	budget  *memory.Budget
	bytes   memory.Counter // of the waiting records
	dropped atomic.Int64
}

type queued struct {
	record  *Record
	dest    string
	publish func(header, report []byte) error
}

// NewQueue returns an empty queue. Run empties it.
func NewQueue(log logging.DebugLog, b *memory.Budget) *Queue {
	q := &Queue{log: log, in: make(chan *queued, waitingMax), budget: b}
	q.bytes.Attach(b.Pool(memory.Internal))
	return q
}

// limit returns the memory for all waiting records. Encoding one takes several times its size.
func (q *Queue) limit() int64 { return min(max(q.budget.Free()/16, 1<<20), 256<<20) }

// Room returns the size beyond which a new record is lost.
func (q *Queue) Room() int64 {
	if !q.budget.Hard() {
		return memory.Unlimited
	}
	return q.limit() - q.bytes.Load()
}

// Send takes ownership of r. The goroutine of Run later passes its report to publish. dest is
// the report's subject, for the log. Any goroutine may call Send, and it never waits.
func (q *Queue) Send(r *Record, dest string, publish func(header, report []byte) error) {
	all := q.bytes.Add(r.bytes)
	if r.bytes <= r.Room && (all <= q.limit() || all == r.bytes) {
		select {
		case q.in <- &queued{r, dest, publish}:
			return
		default:
		}
	}
	q.bytes.Add(-r.bytes)
	if lost := q.dropped.Add(1); lost&(lost-1) == 0 { // 1, 2, 4, …: at most one line for each doubling
		q.log.Warnf("Too many message traces are waiting, %d lost so far, the last to %q", lost, dest)
	}
}

// Run publishes the reports in order until quit is closed. server describes the server in each one.
func (q *Queue) Run(server func() any, quit <-chan struct{}) {
	for {
		select {
		case w := <-q.in:
			header, report, err := w.record.encode(server())
			if err == nil {
				err = w.publish(header, report)
			}
			if err != nil {
				q.log.Debugf("Trace to %q of account %q not published: %v", w.dest, w.record.account, err)
			}
			q.bytes.Add(-w.record.bytes)
		case <-quit:
			return
		}
	}
}
