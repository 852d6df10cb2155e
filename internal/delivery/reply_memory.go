package delivery

import "peregrine/internal/base/memory"

// requestBytes is about the memory of an open request with its place in both indexes, without its reply subject.
const requestBytes = 300

// limit is repliesMax, or as many requests as fit into the memory for subscriptions.
func (t *replyTable) limit() int64 {
	if bytes := t.x.hub.opts.Load().SubscriptionBytes; bytes > 0 {
		return min(bytes/requestBytes, repliesMax)
	}
	return repliesMax
}

// overBudget reports whether the pool is too full for this account's services. A large table reaches that point before a small one.
func (t *replyTable) overBudget() bool {
	own := t.bytes.Load()
	if own < memory.Portion {
		return false
	}
	pool := t.x.hub.memory.Pool(memory.OpenRequests)
	return pool.Used()+own/4 > pool.Limit()
}

// shrink drops requests that are older than the new one with that id, while the table is over its budget.
func (t *replyTable) shrink(id uint64) {
	const dropsMax = 32 // enough for the longest reply subject
	s := t.stripe(id)
	for n := 0; n < dropsMax && t.overBudget(); n++ {
		s.mu.Lock()
		oldest := s.oldest
		if oldest == nil || oldest.id == id {
			s.mu.Unlock()
			return
		}
		t.remove(s, oldest)
		s.mu.Unlock()
		t.lose(oldest, timedOut)
	}
}
