package minheap

// Element is the type of the elements of a Heap.
type Element[T any] interface {
	// Before reports whether the element leaves the heap before other.
	Before(other T) bool
	// SetIndex tells the element its new index. Only an element that is later passed to Fix or
	// Remove has to store it.
	SetIndex(i int)
}

// Heap has its least element at index 0. The zero value is an empty heap.
type Heap[T Element[T]] []T

// Push adds e.
func (h *Heap[T]) Push(e T) {
	*h = append(*h, e)
	h.up(len(*h) - 1)
}

// Pop removes and returns the least element. The heap must not be empty.
func (h *Heap[T]) Pop() T { return h.Remove(0) }

// Remove removes and returns the element at index i.
func (h *Heap[T]) Remove(i int) T {
	s, last := *h, len(*h)-1
	removed := s[i]
	s[i] = s[last]
	clear(s[last:])
	*h = s[:last]
	if i < last {
		h.Fix(i)
	}
	return removed
}

// Fix restores the order after the element at index i has changed.
func (h Heap[T]) Fix(i int) {
	if h.Down(i) == i {
		h.up(i)
	}
}

// Down moves the element at index i behind all lesser ones, and returns its new index. Calls for
// the indexes from len(h)/2-1 down to 0 make a heap of any slice.
func (h Heap[T]) Down(i int) int {
	e := h[i]
	for child := 2*i + 1; child < len(h); child = 2*i + 1 {
		if child+1 < len(h) && h[child+1].Before(h[child]) {
			child++
		}
		if !h[child].Before(e) {
			break
		}
		h.put(i, h[child])
		i = child
	}
	h.put(i, e)
	return i
}

func (h Heap[T]) up(i int) {
	e := h[i]
	for i > 0 {
		parent := (i - 1) / 2
		if !e.Before(h[parent]) {
			break
		}
		h.put(i, h[parent])
		i = parent
	}
	h.put(i, e)
}

func (h Heap[T]) put(i int, e T) {
	h[i] = e
	e.SetIndex(i)
}
