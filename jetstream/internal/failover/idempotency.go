package failover

import (
	"encoding/binary"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/host"
	"peregrine/jetstream/internal/notes"
	"peregrine/raft"
)

// The server of a client sends a publish again if the leader has failed before its answer, see package gate. The leader notes the
// idempotency key of a publish in the entry that stores the message, so the next leader knows what has become of it:
//
//	the key is noted                       it gets the acknowledgement that the former leader owed
//	the key is known not to be noted       the publish is stored now
//	the replica may have missed the note   nothing happens, and the publish gets no answer

const (
	// producersMax bounds the producers of a deduplication table. A full table begins again.
	producersMax = 1024
	// resultsMax is the number of results that a shard keeps, the newest ones.
	resultsMax = 4096
)

// dedupTable has the idempotency keys that a replica has seen since its content was last replaced.
type dedupTable struct {
	from raft.Term         // no note of this term or a later one is missing
	last map[uint64]uint64 // the highest noted number, by producer
}

// result is the result of a publish with an idempotency key.
type result struct {
	dedup                 *dedupTable
	producer, number, seq uint64
	duplicate             bool
}

// resultCache is a ring.
type resultCache struct {
	list []result
	next int
}

func (r *resultCache) add(e result) {
	if len(r.list) < resultsMax {
		r.list = append(r.list, e)
		return
	}
	r.list[r.next], r.next = e, (r.next+1)%resultsMax
}

func (r *resultCache) find(l *dedupTable, t peers.IdempotencyKey) *result {
	for i := range r.list {
		if e := &r.list[i]; e.number == t.Number && e.producer == t.Origin && e.dedup == l {
			return e
		}
	}
	return nil
}

// ResetDedup is called when the replica may have missed notes, or has seen some that were overwritten.
func (s *Successor) ResetDedup() {
	s.dedup = &dedupTable{from: ^raft.Term(0)}
	if r := s.group.Raft(); r != nil {
		s.dedup.from = r.Status().Term + 1
	}
}

// remember keeps the content of a note of the kind notes.Idempotent.
func (s *Successor) remember(producer, number, seq uint64, duplicate bool) {
	if s.dedup == nil || len(s.dedup.last) >= producersMax {
		s.ResetDedup()
	}
	if s.dedup.last == nil {
		s.dedup.last = map[uint64]uint64{}
	}
	s.dedup.last[producer] = number
	s.shared.results.add(result{s.dedup, producer, number, seq, duplicate})
}

// PublishOnce serves a publish with an idempotency key.
func (s *Successor) PublishOnce(i *host.Item) {
	message := i.Message()
	t, leader := i.IdempotencyKey, s.stream.Leader()
	if s.dedup == nil { // the stream has had no group so far
		s.ResetDedup()
	}
	switch last, known := s.dedup.last[t.Origin]; {
	case t.Number <= last:
		if e := s.shared.results.find(s.dedup, t); e != nil && t.Again {
			leader.Acknowledge(message.Reply, int(i.Loop), e.seq, e.duplicate)
		}
		return
	case t.Again && !known && raft.Term(t.Term) < s.dedup.from:
		return
	}
	ack := leader.Publish(&message, int(i.Loop), i.Traced)
	if ack.Seq == 0 { // nothing is stored, so the next leader may decide again
		return
	}
	note, duplicate := notes.Idempotent.Append(s.shard.Scratch().Take()), byte(0)
	for _, n := range [...]uint64{t.Origin, t.Number, ack.Seq} {
		note = binary.LittleEndian.AppendUint64(note, n)
	}
	if ack.Duplicate {
		duplicate = 1
	}
	note = append(note, duplicate)
	s.group.TellLate(note)
	s.shard.Scratch().Return(note)
	s.remember(t.Origin, t.Number, ack.Seq, ack.Duplicate)
}
