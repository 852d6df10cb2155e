package dedup

import (
	"encoding/binary"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/transport/notes"
	"peregrine/raft"
)

const (
	// producersMax bounds the producers of a deduplication table. A full table is reset.
	producersMax = 1024
	// resultsMax is the number of results that a shard keeps, the newest ones.
	resultsMax = 4096
	// descriptionMax bounds the text of a noted error, in bytes. A longer text is cut; it may quote a header of the client.
	descriptionMax = 256
)

// Replica is the local replica of a stream with a raft group.
type Replica interface {
	// CurrentTerm returns false while the group has no replica of raft.
	CurrentTerm() (raft.Term, bool)
	// TellLate is that of engine.Group.
	TellLate(note []byte)
}

// A Filter serves the publishes with an idempotency key for one replica.
type Filter struct {
	results *Results
	stream  *host.Stream
	replica Replica
	dedup   *dedupTable // nil until the stream has a group
}

// New returns a filter that knows no key.
func New(results *Results, st *host.Stream, r Replica) Filter {
	return Filter{results: results, stream: st, replica: r}
}

// Hear handles a note of the leader, which is borrowed. It ignores the notes of other packages.
func (f *Filter) Hear(note []byte) {
	if kind, body := notes.Cut(note); kind == notes.Idempotent || kind == notes.Refused {
		f.remember(readResult(kind, body))
	}
}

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
	refusal               *api.Error // nil if the stream has the message
}

// Results is a ring that the filters of one shard share.
type Results struct {
	list []result
	next int
}

func (r *Results) add(e result) {
	if len(r.list) < resultsMax {
		r.list = append(r.list, e)
		return
	}
	r.list[r.next] = e
	r.next = (r.next + 1) % resultsMax
}

func (r *Results) find(l *dedupTable, t peers.IdempotencyKey) *result {
	for i := range r.list {
		if e := &r.list[i]; e.number == t.Number && e.producer == t.Origin && e.dedup == l {
			return e
		}
	}
	return nil
}

// ResetDedup is called when the replica may have missed notes, or has seen some that were overwritten.
func (f *Filter) ResetDedup() {
	f.dedup = &dedupTable{from: ^raft.Term(0)}
	if term, ok := f.replica.CurrentTerm(); ok {
		f.dedup.from = term + 1
	}
}

// remember keeps a noted result.
func (f *Filter) remember(e result) {
	if f.dedup == nil || len(f.dedup.last) >= producersMax {
		f.ResetDedup()
	}
	if f.dedup.last == nil {
		f.dedup.last = map[uint64]uint64{}
	}
	f.dedup.last[e.producer] = e.number
	e.dedup = f.dedup
	f.results.add(e)
}

// PublishOnce serves a publish with an idempotency key.
func (f *Filter) PublishOnce(i *host.Item) {
	message := i.Message()
	t, leader := i.IdempotencyKey, f.stream.Leader()
	if f.dedup == nil { // the stream has had no group so far
		f.ResetDedup()
	}
	switch last, known := f.dedup.last[t.Origin]; {
	case t.Number <= last:
		if e := f.results.find(f.dedup, t); e != nil && t.Again {
			leader.Acknowledge(message.Reply, int(i.Loop), &api.PubAck{Seq: e.seq, Duplicate: e.duplicate, Error: e.refusal})
		}
		return
	case t.Again && !known && raft.Term(t.Term) < f.dedup.from:
		return
	}
	ack := leader.Publish(&message, int(i.Loop), i.Traced)
	if ack.Seq == 0 && ack.Error == nil { // nothing is stored or refused, so the next leader may decide again
		return
	}
	e := result{producer: t.Origin, number: t.Number, seq: ack.Seq, duplicate: ack.Duplicate, refusal: ack.Error}
	note := e.appendNote(f.stream.Shard().Scratch().Take())
	f.replica.TellLate(note) // the answer waits for the commit of this turn
	f.remember(readResult(notes.Cut(note)))
	f.stream.Shard().Scratch().Return(note)
}

// appendNote appends a note of the kind notes.Idempotent or notes.Refused.
func (e *result) appendNote(dst []byte) []byte {
	le := binary.LittleEndian
	kind := notes.Idempotent
	if e.refusal != nil {
		kind = notes.Refused
	}
	dst = le.AppendUint64(le.AppendUint64(kind.Append(dst), e.producer), e.number)
	if err := e.refusal; err != nil {
		length := min(len(err.Description), descriptionMax)
		dst = le.AppendUint16(dst, uint16(err.Status))
		dst = le.AppendUint16(dst, uint16(err.Code))
		dst = le.AppendUint16(dst, uint16(length))
		return append(dst, err.Description[:length]...)
	}
	dst = le.AppendUint64(dst, e.seq)
	if e.duplicate {
		return append(dst, 1)
	}
	return append(dst, 0)
}

// readResult decodes a note of appendNote. body is borrowed, and notes.Cut has checked its size.
func readResult(kind notes.Kind, body []byte) result {
	le := binary.LittleEndian
	e := result{producer: le.Uint64(body), number: le.Uint64(body[8:])}
	if kind == notes.Idempotent {
		e.seq = le.Uint64(body[16:])
		e.duplicate = body[24] != 0
		return e
	}
	text := body[22:]
	length := min(int(le.Uint16(body[20:])), len(text), descriptionMax)
	e.refusal = &api.Error{Status: int(le.Uint16(body[16:])), Code: api.Code(le.Uint16(body[18:])), Description: string(text[:length])}
	return e
}
