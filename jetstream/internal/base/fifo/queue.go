package fifo

// Queue is a ring buffer that grows. The zero value is an empty queue.
type Queue[T any] struct {
	ring    []T // its length is 0 or a power of two
	head, n int
}

// Len returns the number of elements.
func (q *Queue[T]) Len() int { return q.n }

// Push adds an element at the end.
func (q *Queue[T]) Push(element T) {
	if q.n == len(q.ring) {
		ring := make([]T, max(2*q.n, 1))
		copied := copy(ring, q.ring[q.head:])
		copy(ring[copied:], q.ring[:q.head])
		q.ring = ring
		q.head = 0
	}
	q.ring[(q.head+q.n)&(len(q.ring)-1)] = element
	q.n++
}

// Pop removes the oldest element and returns it. The queue must not be empty.
func (q *Queue[T]) Pop() T {
	var zero T
	element := q.ring[q.head]
	q.ring[q.head] = zero
	q.head = (q.head + 1) & (len(q.ring) - 1)
	q.n--
	return element
}
