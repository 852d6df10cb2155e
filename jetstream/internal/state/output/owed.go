package output

// A Waiter is a client that waits for messages at a subject.
type Waiter struct {
	To   string
	Loop int
}

// Owe notes that the newest message of the queue is for a waiter, see Unanswered.
func (q *Queue) Owe(w Waiter) {
	if q.barrier == nil {
		return
	}
	if b := q.barrier.openOf(q); b != nil && (len(b.owed) == 0 || b.owed[len(b.owed)-1] != w) {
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
