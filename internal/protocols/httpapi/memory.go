package httpapi

import (
	"context"
	"net/http"

	"peregrine/internal/base/memory"
)

const (
	// smallBody is the size in bytes up to which a body or an event needs no reservation of its own.
	smallBody = 8 << 10
	// streamingBytes is about the memory of a stalled reader of small events: a read buffer, and the events encoded from it.
	streamingBytes = 3 * smallBody
	// memoryWait is the longest wait for memory before a response begins.
	memoryWait = bodyTimeout / 3
	// A request is also in a batch of its caller, which grows by copying. An event is encoded in several steps.
	requestCopies, eventCopies = 3, 5
	// streamWindow bounds the unread body of an HTTP/2 request under a hard limit, and streamBytes is about its other memory.
	streamWindow, streamBytes = 256 << 10, 12 << 10
)

// reservations has the API's parts of the memory budget. The zero value has no limits.
type reservations struct {
	budget                      *memory.Budget
	requests, responses, events *memory.Queue
	listings                    *memory.Queue   // apart from responses, which are refused while their queue has a wait
	anonymous                   *memory.Account // pays for responses without a login
}

// Within makes the API reserve large messages from b. It must precede Serve.
func (a *API) Within(b *memory.Budget) {
	a.memory = reservations{
		budget: b, requests: memory.NewQueue(b, memory.HTTPRequests, 0), responses: memory.NewQueue(b, memory.HTTPResponses, 0),
		events: memory.NewQueue(b, memory.HTTPEvents, 0), listings: memory.NewQueue(b, memory.HTTPResponses, 0),
		anonymous: new(memory.Account),
	}
	if b.Hard() {
		a.headers.pool = b.Pool(memory.HTTPRequests)
		// Requests that wait for memory must not use up the window of their connection, which the others need to finish.
		// net/http documents less than 4 MiB, but accepts any window of HTTP/2. TestWaitingUploadsLeaveTheirConnectionOpen checks that.
		const streams = 250
		a.server.HTTP2 = &http.HTTP2Config{
			MaxReadFrameSize: 16 << 10, MaxConcurrentStreams: streams,
			MaxReceiveBufferPerStream: streamWindow, MaxReceiveBufferPerConnection: streams * streamWindow,
		}
	}
}

var (
	errRequestMemory  = failf(http.StatusTooManyRequests, "the server has no memory for more requests")
	errResponseMemory = failf(http.StatusServiceUnavailable, "the server has no memory for more responses that wait for their readers")
)

// payer is a Session whose account has a part of the budget.
type payer interface{ Account() *memory.Account }

// A reservation is the memory of one exchange.
type reservation struct {
	queue   *memory.Queue
	account *memory.Account
	bytes   int64
}

// await replaces the reservation, at the cost of the session's account. It returns false if ctx ends first.
func (r *reservation) await(ctx context.Context, q *memory.Queue, s Session, bytes int64) bool {
	r.release()
	p, ok := s.(payer)
	if q == nil || !ok {
		return true
	}
	account := p.Account()
	if !q.Await(ctx, account, bytes) {
		return false
	}
	*r = reservation{q, account, bytes}
	return true
}

func (r *reservation) release() { r.shrink(0) }

func (r *reservation) shrink(bytes int64) {
	if r.bytes > bytes {
		r.queue.Release(r.account, r.bytes-bytes)
		r.bytes = bytes
	}
}

// reserveState counts what the request keeps beyond the usual memory of its connection.
func (x *exchange) reserveState() error {
	if !x.api.memory.budget.Hard() {
		return nil
	}
	bytes := int64(len(x.r.RequestURI))
	for name, values := range x.r.Header {
		for _, value := range values {
			bytes += int64(headerLineBytes + len(name) + len(value))
		}
	}
	if x.r.ProtoMajor > 1 {
		bytes += streamBytes + int64(min(uint64(x.r.ContentLength), streamWindow)) // an unknown length is -1
	}
	if bytes > usualHeaderBytes && !x.addState(bytes) {
		return errRequestMemory
	}
	return nil
}

// addState counts memory until the exchange ends. It returns false if the budget has no room.
func (x *exchange) addState(bytes int64) bool {
	pool := x.api.memory.budget.Pool(memory.Connections)
	if !pool.AdmitsLittle() {
		return false
	}
	pool.Add(bytes)
	x.state += bytes
	return true
}

func (x *exchange) returnState(bytes int64) {
	x.api.memory.budget.Pool(memory.Connections).Add(-bytes)
	x.state -= bytes
}

// reserveBuffers bounds the buffers of a response under a hard limit. It returns false if the budget has no room for them.
// Small events use state instead of the queue of reserveEvent, so that stalled readers cannot delay them for other readers.
func (s *streaming) reserveBuffers() bool {
	if !s.api.memory.budget.Hard() {
		return true
	}
	s.pipe.reserve = s.reserveEvent
	s.flushAt = smallBody
	return s.addState(streamingBytes)
}

// reserveResponse replaces the reservation of the request, without a wait.
func (x *exchange) reserveResponse(bytes int64) bool {
	m := &x.api.memory
	if bytes <= smallBody || m.responses == nil {
		return true
	}
	account := m.anonymous
	if x.caller != nil {
		if p, ok := x.caller.Session.(payer); ok {
			account = p.Account()
		}
	}
	x.reserved.release()
	if !m.responses.Reserve(account, bytes) {
		return false
	}
	x.reserved = reservation{m.responses, account, bytes}
	return true
}

// reserveBody waits for the memory of a request's body.
func (x *exchange) reserveBody(size int64) error {
	sharesWindow := x.r.ProtoMajor > 1 && !x.api.memory.budget.Hard() // a waiting request would block the others of its connection
	if size <= smallBody || sharesWindow {
		return nil
	}
	ctx, cancel := context.WithTimeout(x.ctx, memoryWait)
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

// exceedsBuffers reports whether an event of that size needs a reservation although its frame is small.
// Line breaks in text, and escapes in JSON, make an event up to seven times as large as its frame.
func (s *streaming) exceedsBuffers(size int) bool {
	return size > streamingBytes/2 && s.pipe.reserve != nil && s.reserved.bytes == 0
}

// reserveExpanded takes the memory for such an event. It waits behind large events only if the state budget is full.
func (s *streaming) reserveExpanded(size int) (release func(), ok bool) {
	bytes := 2 * int64(size) // the buffer grows by copying
	if s.addState(bytes) {
		return func() { s.returnState(bytes) }, true
	}
	return s.reserved.release, s.reserved.await(s.reader, s.api.memory.events, s.pipe.Session, bytes)
}
