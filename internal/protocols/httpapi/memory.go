package httpapi

import (
	"context"
	"net/http"

	"peregrine/internal/base/memory"
)

const (
	// smallBody is the size in bytes up to which a body or an event needs no reservation.
	smallBody = 8 << 10
	// A request is also in a batch of its caller, which grows by copying. An event is encoded in several steps.
	requestCopies, eventCopies = 3, 5
)

// reservations has the API's parts of the memory budget. The zero value has no limits.
type reservations struct {
	budget           *memory.Budget
	requests, events *memory.Queue
}

// Within makes the API reserve large messages from b. It must precede Serve.
func (a *API) Within(b *memory.Budget) {
	a.memory = reservations{b, memory.NewQueue(b, memory.HTTPRequests, 0), memory.NewQueue(b, memory.HTTPEvents, 0)}
}

var (
	errRequestMemory  = failf(http.StatusTooManyRequests, "the server has no memory for more request bodies")
	errResponseMemory = failf(http.StatusServiceUnavailable, "the server has no memory for more responses that wait for their readers")
)

// A reservation is the memory of one exchange.
type reservation struct {
	queue   *memory.Queue
	account *memory.Account
	bytes   int64
}

// await replaces the reservation, at the cost of the session's account. It returns false if ctx ends first.
func (r *reservation) await(ctx context.Context, q *memory.Queue, s Session, bytes int64) bool {
	r.release()
	payer, ok := s.(interface{ Account() *memory.Account })
	if q == nil || !ok {
		return true
	}
	account := payer.Account()
	if !q.Await(ctx, account, bytes) {
		return false
	}
	*r = reservation{q, account, bytes}
	return true
}

func (r *reservation) release() {
	if r.bytes > 0 {
		r.queue.Release(r.account, r.bytes)
		r.bytes = 0
	}
}

// reserveBody waits for the memory of a request's body.
func (x *exchange) reserveBody(size int64) error {
	if size <= smallBody {
		return nil
	}
	ctx, cancel := context.WithTimeout(x.ctx, bodyTimeout/3)
	defer cancel()
	if !x.reserved.await(ctx, x.api.memory.requests, x.caller.Session, requestCopies*size) {
		return errRequestMemory
	}
	return nil
}

// reserveEvent waits for the memory of a read buffer, and of the events from it. The earlier events are sent.
func (s *streaming) reserveEvent(size int) error {
	if size <= smallBody {
		s.reserved.release()
	} else if !s.reserved.await(s.reader, s.api.memory.events, s.pipe.Session, eventCopies*int64(size)) {
		return s.reader.Err()
	}
	return nil
}
