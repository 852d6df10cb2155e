package output

// A Waiter is a client that waits for messages at a subject.
type Waiter struct {
	To   string
	Loop int
}

// Owe notes that the newest message of the queue is for a waiter, see Unanswered.
func (q *Queue) Owe(w Waiter) {
	if q.barrier == nil || q.barrier.open == nil || q.barrier.open.number != q.last {
		return
	}
	if b := q.barrier.open; len(b.owed) == 0 || b.owed[len(b.owed)-1] != w {
		b.owed = append(b.owed, w)
	}
}

// Unanswered returns the waiters whose messages the closed barrier of the queue has dropped. A waiter may appear
// several times.
func (q *Queue) Unanswered() []Waiter {
	if q.barrier == nil {
		return nil
	}
	q.barrier.Close() // for messages since the first Close
	return q.barrier.dropped
}

// drop records the waiters of a batch that will never be sent. b may be nil.
func (l *Barrier) drop(b *batch) {
	if b != nil {
		l.dropped = append(l.dropped, b.owed...)
	}
}
