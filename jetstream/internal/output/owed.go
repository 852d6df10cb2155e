package output

// A Waiter is a client that waits for messages at a subject.
type Waiter struct {
	To   string
	Loop int
}

// Owe notes that the newest message of the queue is for a waiter, see Unanswered.
func (q *Queue) Owe(w Waiter) {
	if q.lane == nil || q.lane.open == nil || q.lane.open.number != q.last {
		return
	}
	if b := q.lane.open; len(b.owed) == 0 || b.owed[len(b.owed)-1] != w {
		b.owed = append(b.owed, w)
	}
}

// Unanswered returns the waiters whose messages the closed lane of the queue has dropped. A waiter may appear
// several times.
func (q *Queue) Unanswered() []Waiter {
	if q.lane == nil {
		return nil
	}
	q.lane.Close() // for messages since the first Close
	return q.lane.dropped
}

// drop notes the waiters of a batch that never leaves. b may be nil.
func (l *Lane) drop(b *batch) {
	if b != nil {
		l.dropped = append(l.dropped, b.owed...)
	}
}
