package failover

import (
	"encoding/binary"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/host"
	"peregrine/raft"
)

// The server of a client sends a publish again if the leader has failed before its answer, see package gate. The leader notes the
// ticket of a publish in the entry that stores the message, so the next leader knows what has become of it:
//
//	the ticket is noted                   it gets the acknowledgement that the former leader owed
//	the ticket is known not to be noted   the publish is stored now
//	the replica may have missed the note   nothing happens, and the publish gets no answer

// noteTicket is the first byte of a note: origin u64 | number u64 | sequence u64 | duplicate u8, little-endian.
const noteTicket, noteTicketBytes = 32, 26

const (
	// originsMax bounds the origins of a ledger. A full ledger begins again.
	originsMax = 1024
	// receiptsMax is the number of receipts that a shard keeps, the newest ones.
	receiptsMax = 4096
)

// ledger has the tickets that a replica has seen since its content was last replaced.
type ledger struct {
	from raft.Term         // no note of this term or a later one is missing
	last map[uint64]uint64 // the highest noted number, by origin
}

// receipt is the result of a publish with a ticket.
type receipt struct {
	ledger              *ledger
	origin, number, seq uint64
	duplicate           bool
}

// receipts is a ring.
type receipts struct {
	list []receipt
	next int
}

func (r *receipts) add(e receipt) {
	if len(r.list) < receiptsMax {
		r.list = append(r.list, e)
		return
	}
	r.list[r.next], r.next = e, (r.next+1)%receiptsMax
}

func (r *receipts) find(l *ledger, t peers.Ticket) *receipt {
	for i := range r.list {
		if e := &r.list[i]; e.number == t.Number && e.origin == t.Origin && e.ledger == l {
			return e
		}
	}
	return nil
}

// ResetLedger is called when the replica may have missed notes, or has seen some that were overwritten.
func (s *Successor) ResetLedger() {
	s.ledger = &ledger{from: ^raft.Term(0)}
	if r := s.group.Raft(); r != nil {
		s.ledger.from = r.Status().Term + 1
	}
}

// hearTicket handles a note, if it is about a ticket.
func (s *Successor) hearTicket(note []byte) {
	if len(note) < noteTicketBytes || note[0] != noteTicket {
		return
	}
	if s.ledger == nil || len(s.ledger.last) >= originsMax {
		s.ResetLedger()
	}
	le := binary.LittleEndian
	e := receipt{s.ledger, le.Uint64(note[1:]), le.Uint64(note[9:]), le.Uint64(note[17:]), note[25] != 0}
	if s.ledger.last == nil {
		s.ledger.last = map[uint64]uint64{}
	}
	s.ledger.last[e.origin] = e.number
	s.shared.receipts.add(e)
}

// PublishOnce serves a publish with a ticket.
func (s *Successor) PublishOnce(i *host.Item) {
	message := i.Message()
	t, leader := i.Ticket, s.stream.Leader()
	if s.ledger == nil { // the stream has had no group so far
		s.ResetLedger()
	}
	switch last, known := s.ledger.last[t.Origin]; {
	case t.Number <= last:
		if e := s.shared.receipts.find(s.ledger, t); e != nil && t.Again {
			leader.Acknowledge(message.Reply, int(i.Loop), e.seq, e.duplicate)
		}
		return
	case t.Again && !known && raft.Term(t.Term) < s.ledger.from:
		return
	}
	ack := leader.Publish(&message, int(i.Loop), i.Traced)
	if ack.Seq == 0 { // nothing is stored, so the next leader may decide again
		return
	}
	le := binary.LittleEndian
	note := append(le.AppendUint64(le.AppendUint64(le.AppendUint64(append(s.shard.Scratch().Take(), noteTicket), t.Origin), t.Number), ack.Seq), 0)
	if ack.Duplicate {
		note[noteTicketBytes-1] = 1
	}
	s.group.TellLate(note)
	s.hearTicket(note)
	s.shard.Scratch().Return(note)
}
