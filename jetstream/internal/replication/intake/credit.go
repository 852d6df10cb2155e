package intake

import (
	"sync"
	"sync/atomic"
	"time"

	"peregrine/jetstream/internal/base/budget"
)

// reservation is the memory for the batches that producers may send without asking. Other queues and caches shrink to leave it free.
// It grows before a grant, and shrinks to the largest grant of the last reservationTime. Most grants only read it.
type reservation struct {
	largest atomic.Int64 // grant of this period; changed under mu

	mu    sync.Mutex // guards bytes
	bytes int64      // in the pool; a timer runs unless it is 0
}

// reservationTime is long enough for producers to hear of a smaller credit.
const reservationTime = time.Second

// grant returns the present credit, after it has reserved the memory for it.
func (r *Router) grant() budget.Credit {
	credit := r.Credit()
	if credit.Reserved > r.reserved.largest.Load() {
		r.reserve(credit.Reserved)
	}
	return credit
}

func (r *Router) reserve(bytes int64) {
	res := &r.reserved
	res.mu.Lock()
	defer res.mu.Unlock()
	if res.bytes == 0 {
		r.Env.After(reservationTime, r.shrinkReservation)
	}
	r.Memory.Add(max(bytes-res.bytes, 0))
	res.bytes = max(res.bytes, bytes)
	res.largest.Store(max(res.largest.Load(), bytes))
}

func (r *Router) shrinkReservation() {
	res := &r.reserved
	res.mu.Lock()
	defer res.mu.Unlock()
	needed := res.largest.Swap(0)
	r.Memory.Add(needed - res.bytes)
	res.bytes = needed
	if needed > 0 {
		r.Env.After(reservationTime, r.shrinkReservation)
	}
}
