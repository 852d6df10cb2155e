package consumerstate

import (
	"slices"

	"peregrine/jetstream/store/internal/format"
)

// pendingSet holds the pending messages of a consumer, ordered by sequence. Deliveries add at
// the end and acknowledgements mostly remove at the beginning, so a list is faster than a map
// and needs a third of its memory. A removed entry stays until tidy. The zero value is empty.
type pendingSet struct {
	entries []pendingEntry
	live    int   // entries that are not removed
	near    int32 // the result of the last search; the next one is often the same, or follows it
}

// pendingEntry is a PendingMessage with a flag in its padding.
type pendingEntry struct {
	stream     format.Seq
	delivery   DeliverySeq
	time       int64
	deliveries uint32
	removed    bool
}

func (e *pendingEntry) message() PendingMessage {
	return PendingMessage{Stream: e.stream, Delivery: e.delivery, Time: e.time, Deliveries: e.deliveries}
}

// find returns the index that the entry of seq has, or would have.
func (s *pendingSet) find(seq format.Seq) (i int, found bool) {
	n := len(s.entries)
	if n == 0 || seq > s.entries[n-1].stream {
		return n, false
	}
	if i := seq - s.entries[0].stream; i < format.Seq(n) && s.entries[i].stream == seq {
		return int(i), true // there are no gaps
	}
	for _, i := range [...]int{int(s.near), int(s.near) + 1} {
		if i < n && s.entries[i].stream == seq {
			s.near = int32(i)
			return i, true
		}
	}
	low, high := n-1-int(min(s.entries[n-1].stream-seq, format.Seq(n-1))), n-1 // a gap only moves the entry towards the end
	if s.entries[low].stream < seq {                                           // with few gaps, the entry is at or shortly before this bound
		high = low + int(min(seq-s.entries[low].stream, format.Seq(high-low)))
	} else {
		high = low
	}
	for low < high {
		if middle := (low + high) / 2; s.entries[middle].stream < seq {
			low = middle + 1
		} else {
			high = middle
		}
	}
	s.near = int32(low)
	return low, s.entries[low].stream == seq
}

func (s *pendingSet) get(seq format.Seq) (PendingMessage, bool) {
	if i, found := s.find(seq); found && !s.entries[i].removed {
		return s.entries[i].message(), true
	}
	return PendingMessage{}, false
}

// put adds a message, or replaces an existing one.
func (s *pendingSet) put(p PendingMessage) {
	e := pendingEntry{stream: p.Stream, delivery: p.Delivery, time: p.Time, deliveries: p.Deliveries}
	i, found := s.find(p.Stream)
	if !found || s.entries[i].removed {
		s.live++
	}
	if found {
		s.entries[i] = e
	} else {
		s.entries = slices.Insert(s.entries, i, e)
	}
}

// remove returns false if the message is not pending. It moves no entry.
func (s *pendingSet) remove(seq format.Seq) bool {
	i, found := s.find(seq)
	if !found || s.entries[i].removed {
		return false
	}
	s.entries[i].removed = true
	s.live--
	return true
}

// tidy drops the removed entries if they are the majority.
func (s *pendingSet) tidy() {
	if 2*s.live < len(s.entries) {
		s.entries = slices.DeleteFunc(s.entries, func(e pendingEntry) bool { return e.removed })
	}
}

// oversized reports whether a backlog has left much more memory than the usual batches of a consumer need.
func (s *pendingSet) oversized() bool { return cap(s.entries) > 8*s.live+4096 }

// all yields the messages in order. The loop may remove messages.
func (s *pendingSet) all(yield func(PendingMessage) bool) {
	for i := 0; i < len(s.entries); i++ {
		if e := &s.entries[i]; !e.removed && !yield(e.message()) {
			return
		}
	}
}

// EachFrom is Each for the messages at or after a sequence, in their order.
func (c *State) EachFrom(seq format.Seq, visit func(PendingMessage) bool) {
	i, _ := c.pending.find(seq)
	rest := pendingSet{entries: c.pending.entries[i:]}
	rest.all(visit)
}

// Shrink frees the memory that settled messages have left.
func (c *State) Shrink() {
	if s := &c.pending; 2*s.live < cap(s.entries) {
		s.tidy()
		s.entries = append([]pendingEntry(nil), s.entries...)
	}
}

// Pending returns a pending message, or false if seq is not pending.
func (c *State) Pending(seq format.Seq) (PendingMessage, bool) { return c.pending.get(seq) }

// NumPending returns the number of pending messages.
func (c *State) NumPending() int { return c.pending.live }

// AllPending appends the pending messages to out, ordered by sequence.
func (c *State) AllPending(out []PendingMessage) []PendingMessage {
	return slices.AppendSeq(slices.Grow(out, c.pending.live), c.pending.all)
}
