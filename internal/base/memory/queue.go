package memory

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
)

// An Account counts the part of each pool that one tenant has. The zero value has nothing.
type Account struct{ used [useCount]atomic.Int64 }

// Used returns the account's bytes of a use.
func (a *Account) Used(u Use) int64 { return a.used[u].Load() }

// Add changes that count, but not the pool. It returns the new count.
func (a *Account) Add(u Use, bytes int64) int64 { return a.used[u].Add(bytes) }

// A Queue lets reservations wait for a pool. Those of one account are granted in order, and the account that has least goes first.
// An account that has nothing may exceed the limit by half plus its request, so it does not wait for the slow senders of another one.
type Queue struct {
	pool    *Pool
	use     Use
	most    int64
	waiting atomic.Bool // lines is not empty
	_       [64]byte    // waiting has many more readers than used
	used    atomic.Int64
	granted atomic.Int64 // used after the last reservation within the limit, which may have fallen since

	mu    sync.Mutex // guards lines
	lines []*line
}

// line has the waiting requests of one account. It is never empty.
type line struct {
	account  *Account
	requests []*request
}

type request struct {
	bytes   int64
	granted func() (taken bool)
}

// NewQueue returns a queue for a use. most, unless it is 0, replaces the limit of the pool.
func NewQueue(b *Budget, u Use, most int64) *Queue {
	return &Queue{pool: b.Pool(u), use: u, most: most}
}

// Used returns the reserved bytes.
func (q *Queue) Used() int64 { return q.used.Load() }

// Limit returns the present limit.
func (q *Queue) Limit() int64 {
	if q.most > 0 {
		return q.most
	}
	return q.pool.Limit()
}

// Waiting reports whether a reservation waits.
func (q *Queue) Waiting() bool { return q.waiting.Load() }

// Reserve takes bytes if that needs no wait.
func (q *Queue) Reserve(a *Account, bytes int64) bool { return !q.Waiting() && q.take(a, bytes) }

func (q *Queue) take(a *Account, bytes int64) bool {
	limit := q.Limit()
	most := limit
	if a.Used(q.use) == 0 {
		most = max(limit, q.granted.Load()) + limit/2 + bytes
	}
	for {
		used := q.used.Load()
		if used > 0 && used+bytes > most {
			return false
		}
		if q.used.CompareAndSwap(used, used+bytes) {
			if used == 0 || used+bytes <= limit {
				q.granted.Store(min(used+bytes, limit))
			}
			a.Add(q.use, bytes)
			q.pool.Add(bytes)
			return true
		}
	}
}

func (q *Queue) giveBack(a *Account, bytes int64) {
	a.Add(q.use, -bytes)
	q.pool.Add(-bytes)
	q.used.Add(-bytes)
}

// Enqueue calls granted when the bytes are reserved, possibly at once. granted must not block or use q. If it returns false,
// the bytes go back. The caller must have no other reservation of q.
func (q *Queue) Enqueue(a *Account, bytes int64, granted func() (taken bool)) (withdraw func()) {
	r := &request{bytes, granted}
	q.enqueue(a, r)
	return func() { q.withdraw(r) }
}

func (q *Queue) enqueue(a *Account, r *request) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if i := slices.IndexFunc(q.lines, func(l *line) bool { return l.account == a }); i >= 0 {
		q.lines[i].requests = append(q.lines[i].requests, r)
	} else {
		q.lines = append(q.lines, &line{a, []*request{r}})
	}
	q.waiting.Store(true)
	q.grant() // a release may have missed the request
}

// Await blocks until the bytes are reserved. It returns false if ctx ends first.
func (q *Queue) Await(ctx context.Context, a *Account, bytes int64) bool {
	if q.Reserve(a, bytes) {
		return true
	}
	done := make(chan struct{})
	r := &request{bytes, func() bool {
		close(done)
		return true
	}}
	q.enqueue(a, r)
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return !q.withdraw(r)
	}
}

// withdraw returns false if r has been granted.
func (q *Queue) withdraw(r *request) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for at, l := range q.lines {
		if i := slices.Index(l.requests, r); i >= 0 {
			l.requests = slices.Delete(l.requests, i, i+1)
			if len(l.requests) == 0 {
				q.lines = slices.Delete(q.lines, at, at+1)
			}
			q.grant()
			return true
		}
	}
	return false
}

// Release returns a reservation.
func (q *Queue) Release(a *Account, bytes int64) {
	q.giveBack(a, bytes)
	if q.Waiting() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.grant()
	}
}

// grant serves requests as far as there is room. The caller holds the lock.
func (q *Queue) grant() {
	for len(q.lines) > 0 {
		at := 0
		for i, l := range q.lines {
			if l.account.Used(q.use) < q.lines[at].account.Used(q.use) {
				at = i
			}
		}
		l := q.lines[at]
		r := l.requests[0]
		if !q.take(l.account, r.bytes) {
			break
		}
		l.requests[0] = nil
		l.requests = l.requests[1:]
		q.lines = slices.Delete(q.lines, at, at+1)
		if len(l.requests) > 0 {
			q.lines = append(q.lines, l) // equal accounts take turns
		}
		if !r.granted() {
			q.giveBack(l.account, r.bytes)
		}
	}
	q.waiting.Store(len(q.lines) > 0)
}
