package raft

import "fmt"

// The queue in front of a shard may be full while the other shards on the same connection have room. It then keeps only the
// head of an append. When the shard reaches that head, the follower rejects the append, and the leader resends the entries
// from its tail. So the retransmission follows the pace of the shard, and needs no timer. For the library this is a lost
// append and a later one after the gap, so it changes no guarantee.

// TrimmedBytes is the part of Message.Body that ReceiveTrimmed needs.
const TrimmedBytes = 128

// ReceiveTrimmed is Receive for an append of which only the first TrimmedBytes are left.
func (s *Shard) ReceiveTrimmed(m Message) error {
	s.stats.Dropped++
	if !s.admits(m) {
		return nil
	}
	var b body
	in := reader{Rest: m.Body}
	b.decodeHead(&in, m.From, s.options.Identity.Server)
	b.index += Index(in.UpTo(appendEntriesMax))
	if in.Failed() || b.kind != kindAppend || b.from == 0 || b.term == 0 {
		return fmt.Errorf("%w: trimmed message of kind %d for group %d", ErrMalformed, b.kind, m.Group)
	}
	// Only an append beyond the log is sure to be rejected. An acceptance would confirm entries that nobody has compared.
	if r := s.replicas[m.Group]; r != nil && r.id == b.to && r.running() && b.index > r.tail.last() {
		b.logTerm = b.term
		b.flag = false
		r.receive(&b)
	}
	return nil
}

// SetOverflow reports whether the queue in front of the shard has overflowed, and the shard has not reached that place yet. Its followers
// then tell their leaders that they have no room, so no tick needlessly resends entries. Options.First is exempt.
func (s *Shard) SetOverflow(overflow bool) { s.overflow = overflow }

func (s *Shard) overflows(r *Replica) bool { return s.overflow && r.group != s.options.First }
