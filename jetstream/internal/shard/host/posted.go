package host

import "sync/atomic"

// posted is an element of an inbox: a batch or a function.
type posted struct {
	next  *posted
	batch *Batch
	f     func()
}

// postedList is a lock-free queue for many senders and one receiver. It is a stack that the receiver takes as a whole. So
// the receiver gets an element only together with all elements that were added before.
type postedList struct{ newest atomic.Pointer[posted] }

// add gives p to the receiver. Any goroutine may call it.
func (l *postedList) add(p *posted) {
	for {
		p.next = l.newest.Load()
		if l.newest.CompareAndSwap(p.next, p) {
			return
		}
	}
}

// take empties the list. It returns the oldest element, whose next leads to the newer ones.
func (l *postedList) take() (oldest *posted) {
	if l.newest.Load() == nil {
		return nil
	}
	for p := l.newest.Swap(nil); p != nil; {
		p.next, oldest, p = oldest, p, p.next
	}
	return oldest
}
