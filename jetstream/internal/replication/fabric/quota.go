package fabric

import "peregrine/internal/base/memory"

// A pool divides memory among queues by a dynamic threshold: a queue may grow while it is smaller than twice the free memory.
// So one busy queue can use two thirds of the pool, and a queue that nobody reads leaves room for the others.
// The pool has no counter of its own, which all loops would write.
type pool struct {
	bytes  int64
	share  int64    // a smaller queue may always grow, and need not look at the others
	quotas []*quota // fixed before the first use
}

// A quota is the part of a pool that one queue uses. Any goroutine may call it.
type quota struct {
	pool *pool
	used memory.Counter
}

// newPool returns a pool for so many queues. Together they hold at most 1.25 times bytes, and each one exceeds its part
// by at most one item for each goroutine that adds to it.
func newPool(bytes, queues int) *pool {
	return &pool{bytes: int64(bytes), share: int64(bytes / (4 * queues))}
}

func (p *pool) add(q *quota) { q.pool, p.quotas = p, append(p.quotas, q) }

// hasRoom reports whether the queue may take an item of any size. An empty queue always has room.
func (q *quota) hasRoom() bool {
	used, free := q.used.Load(), q.pool.bytes
	if used <= q.pool.share {
		return true
	}
	for _, other := range q.pool.quotas {
		free -= other.used.Load()
	}
	return used < 2*free
}
