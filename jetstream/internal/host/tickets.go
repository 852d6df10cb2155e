package host

import (
	"encoding/binary"

	"peregrine/internal/parts/peers"
	"peregrine/jetstream/stream"
	"peregrine/raft"
)

// The server of a client sends a publish again if the leader has failed before its answer, see package gate. The leader notes the
// ticket of a publish in the entry that stores the message, so the next leader knows what has become of it:
//
//	the ticket is noted                   it gets the acknowledgement that the former leader owed
//	the ticket is known not to be noted   the publish is stored now
//	the member may have missed the note   nothing happens, and the publish gets no answer

// noteTicket is the first byte of a note: origin u64 | number u64 | sequence u64 | duplicate u8, little-endian.
const noteTicket, noteTicketBytes = 32, 26

const (
	// originsMax bounds the origins of a ledger. A full ledger begins again.
	originsMax = 1024
	// receiptsMax is the number of receipts that a shard keeps, the newest ones.
	receiptsMax = 4096
)

// ledger has the tickets that a member has seen since its content was last replaced.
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

// resetLedger is called when the member may have missed notes, or has seen some that were overwritten.
func (m *member) resetLedger() {
	m.ledger = &ledger{from: ^raft.Term(0)}
	if r := m.group.Raft(); r != nil {
		m.ledger.from = r.Status().Term + 1
	}
}

// hearTicket handles a note, if it is about a ticket.
func (m *member) hearTicket(note []byte) {
	if len(note) < noteTicketBytes || note[0] != noteTicket {
		return
	}
	if m.ledger == nil || len(m.ledger.last) >= originsMax {
		m.resetLedger()
	}
	le := binary.LittleEndian
	e := receipt{m.ledger, le.Uint64(note[1:]), le.Uint64(note[9:]), le.Uint64(note[17:]), note[25] != 0}
	if m.ledger.last == nil {
		m.ledger.last = map[uint64]uint64{}
	}
	m.ledger.last[e.origin] = e.number
	m.shard.receipts.add(e)
}

// publishOnce serves a publish with a ticket.
func (m *member) publishOnce(i *item, message *stream.Message) {
	t, leader := i.ticket, m.stream.leader
	if m.ledger == nil { // the stream has had no group so far
		m.resetLedger()
	}
	switch last, known := m.ledger.last[t.Origin]; {
	case t.Number <= last:
		if e := m.shard.receipts.find(m.ledger, t); e != nil && t.Again {
			leader.Acknowledge(message.Reply, int(i.loop), e.seq, e.duplicate)
		}
		return
	case t.Again && !known && raft.Term(t.Term) < m.ledger.from:
		return
	}
	ack := leader.Publish(message, int(i.loop), i.traced)
	if ack.Seq == 0 { // nothing is stored, so the next leader may decide again
		return
	}
	le := binary.LittleEndian
	note := append(le.AppendUint64(le.AppendUint64(le.AppendUint64(append(m.shard.scratch.Take(), noteTicket), t.Origin), t.Number), ack.Seq), 0)
	if ack.Duplicate {
		note[noteTicketBytes-1] = 1
	}
	m.group.Tell(note)
	m.hearTicket(note)
	m.shard.scratch.Return(note)
}
