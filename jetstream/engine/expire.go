package engine

import (
	"errors"

	"peregrine/internal/base/minheap"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store"
)

// expiryHeap holds the streams with messages that will expire, the earliest
// first.
type expiryHeap minheap.Heap[expiryEntry]

// expiryEntry is a stream in an expiryHeap.
type expiryEntry struct{ *StreamAsset }

func (e expiryEntry) Before(other expiryEntry) bool { return e.expiry < other.expiry }
func (e expiryEntry) SetIndex(i int)                { e.heapIndex = i }

// set sets the time of a stream; 0 removes it.
func (h *expiryHeap) set(st *StreamAsset, at int64) {
	heap, old := (*minheap.Heap[expiryEntry])(h), st.expiry
	st.expiry = at
	switch {
	case at == old:
	case at == 0:
		minheap.Remove(heap, st.heapIndex)
	case old == 0:
		minheap.Push(heap, expiryEntry{st})
	default:
		minheap.Fix(*heap, st.heapIndex)
	}
}

const (
	// In one step, expireBatch messages of a stream expire. So that expiry gains on a flood, the batch grows by the messages that
	// expiring streams have stored in the previous step, up to expireExtraMax.
	expireBatch, expireExtraMax = 256, 4096

	expireRest = 250e6
)

// SetClockOffset sets the difference between the clock of message times and the clock of steps, which never jumps. now is
// the time of this step. Only the shard's goroutine may call it.
func (s *Shard) SetClockOffset(offset, now int64) {
	s.jumps.Set(offset, now)
	for _, st := range s.list {
		if st.expiry != 0 && !st.paused() {
			s.reschedule(st, now)
		}
	}
}

// schedule finds the next expiry time of a changed stream. That may require
// reading the first message from disk, so it is done only if necessary.
func (s *Shard) schedule(st *StreamAsset, now int64) {
	if !st.expires() {
		return
	}
	if st.paused() {
		s.postponeExpiry(st, now)
		return
	}
	if _, last := st.Messages.Bounds(); st.expiry != 0 && last > st.counted {
		s.expireExtra += int(min(last-st.counted, expireExtraMax))
		st.counted = last
	}
	ttl, some := st.Messages.NextTTL()
	ttl = nanos.Add(ttl, -s.jumps.Offset())
	if st.expiry != 0 && !st.retimed {
		if some && ttl < st.expiry {
			s.timers.set(st, max(ttl, 1))
		}
		return
	}
	if !some && st.Messages.Limits().MaxAge <= 0 {
		s.timers.set(st, 0)
		return
	}
	s.reschedule(st, now)
}

// reschedule reads nothing until the stream is served. A new leader may be waiting for a repair, and a failed
// read would reload the replica and discard that repair.
func (s *Shard) reschedule(st *StreamAsset, now int64) {
	if !s.hearsExpiry(st) {
		s.timers.set(st, 0) // until ResumeExpiry
		return
	}
	st.Messages.FollowJumps(&s.jumps)
	at, some, err := st.Messages.NextExpiryAt(now + s.jumps.Offset())
	switch {
	case !st.expires():
		at = 0
	case errors.Is(err, store.ErrUnavailable):
		at = now + expireRest
	case err != nil:
		at = now + 60e9 // the message is damaged, which its readers will notice
	case !some:
		at = 0
	default:
		at = max(nanos.Add(at, -s.jumps.Offset()), 1)
	}
	s.timers.set(st, at)
}

// expire removes expired messages. more means that others are due.
func (s *Shard) expire(now int64) (more bool) {
	batch := expireBatch + min(s.expireExtra, expireExtraMax)
	s.expireExtra = 0
	for budget := 16; len(s.timers) > 0 && s.timers[0].expiry <= now; budget-- {
		if budget == 0 {
			return true
		}
		st := s.timers[0].StreamAsset
		if st.paused() {
			s.postponeExpiry(st, now)
			continue
		}
		if !s.hearsExpiry(st) {
			s.timers.set(st, 0) // until ResumeExpiry
			continue
		}
		if g := st.group; g != nil && g.MayWrite() != nil {
			if s.timers.set(st, 0); st.expires() {
				s.timers.set(st, now+expiryRetry)
			}
			continue
		}
		st.Messages.FollowJumps(&s.jumps) // a replica may have reloaded its store
		before, _ := st.Messages.Held()
		left, err := st.Messages.Expire(now+s.jumps.Offset(), batch)
		st.expiring = left
		if after, _ := st.Messages.Held(); after < before && s.app != nil {
			s.app.Expired(st, now)
		}
		switch {
		case st.removed:
		case errors.Is(err, store.ErrUnavailable):
			st.expiring = false
			if st.expires() {
				s.timers.set(st, now+expireRest)
			}
		case err != nil:
			s.timers.set(st, 0)
			s.assetFailed(&st.asset, err)
		case st.paused():
			s.postponeExpiry(st, now)
		case left:
			return true
		default:
			s.reschedule(st, now)
			if st.expiry != 0 && st.expiry <= now {
				s.timers.set(st, now+expireRest)
			}
		}
	}
	return false
}

// ResumeExpiry tells the engine that the application has begun to serve the stream.
func (st *StreamAsset) ResumeExpiry() { st.shard.schedule(st, 0) }

// ExpireSome removes a batch of expired messages for the application, without a call of App.Expired. It may pause. more means that
// others are due. The stream's timer handles errors.
func (st *StreamAsset) ExpireSome(now int64) (more bool) {
	s := st.shard
	if !st.expires() || st.removed || s.failed != nil {
		return false
	}
	st.Messages.FollowJumps(&s.jumps)
	more, err := st.Messages.Expire(now+s.jumps.Offset(), expireBatch)
	return more && err == nil
}

// Overdue reports whether the stream has messages that a working leader would have removed by now.
func (st *StreamAsset) Overdue(now int64) bool {
	if l := st.Messages.Limits(); st.paused() {
		return l.MaxAge > 0 || !l.IgnoreTTL
	}
	s := st.shard
	st.Messages.FollowJumps(&s.jumps)
	return st.Messages.Overdue(now + s.jumps.Offset() - 2*expireRest)
}

// hearsExpiry reports whether the application is ready for App.Expired.
func (s *Shard) hearsExpiry(st *StreamAsset) bool {
	return s.app == nil || s.app.Serves(st)
}
