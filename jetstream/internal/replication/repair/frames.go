package repair

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// The frames of repairs travel on peers.LaneRequests. Numbers are little-endian, and frames of another kind are ignored.
//
//	frame       peers.PartRepair | version 1 | kind u8 | stream u64 | group u64 | question or answer
//	question    sequences
//	answer      last sequence u64 | sequences that are damaged there, too | results of store.AppendPatch
//	sequences   their number u64 | each one u64, in rising order
//
// A salvage has three more kinds, see package salvage:
//
//	question    sequences: the first and the last one | the term of the asking replica's log u64, if they are a gap in its copy,
//	            else 0 | the offset of the next chunk u64. Release 0.2.0 omits the offset and a term of 0, and accepts no chunks.
//	answer      the last sequence that it covers u64 | sequences: the first one of the question, and the ends of each
//	            removed range | results of store.AppendPatch
//	chunk       sequences: the first one of the question | offset u64 | total size u64 | a part of one result of store.AppendPatch
const version = 1

// Kind is the kind of a frame.
type Kind uint8

const (
	Question Kind = iota + 1
	Answer
	SalvageQuestion
	SalvageAnswer
	SalvageChunk
)

func (k Kind) answers() bool { return k == Answer || k == SalvageAnswer }

// Frame is a question or an answer.
type Frame struct {
	Kind    Kind
	Stream  assignment.ID
	Group   raft.GroupID
	Last    store.Seq // only in answers
	Seqs    []store.Seq
	Records []byte // the rest of the frame, so more can be appended to its encoding
}

// Encode returns the bytes of the frame.
func (f Frame) Encode() []byte {
	le := binary.LittleEndian
	b := []byte{byte(peers.PartRepair), version, byte(f.Kind)}
	b = le.AppendUint64(le.AppendUint64(b, uint64(f.Stream)), uint64(f.Group))
	if f.Kind.answers() {
		b = le.AppendUint64(b, uint64(f.Last))
	}
	b = le.AppendUint64(b, uint64(len(f.Seqs)))
	for _, seq := range f.Seqs {
		b = le.AppendUint64(b, uint64(seq))
	}
	return append(b, f.Records...)
}

var errFrame = errors.New("a frame of a repair is invalid")

// Decode reads a frame, which is borrowed. It returns nil for a frame of an unknown kind.
func Decode(frame []byte) (*Frame, error) {
	if len(frame) < 3 || frame[1] != version {
		return nil, errFrame
	}
	m := &Frame{Kind: Kind(frame[2])}
	rest := frame[3:]
	short := false
	if m.Kind < Question || m.Kind > SalvageChunk {
		return nil, nil
	}
	number := func() (n uint64) {
		short = short || len(rest) < 8
		if !short {
			n = binary.LittleEndian.Uint64(rest)
			rest = rest[8:]
		}
		return n
	}
	m.Stream, m.Group = assignment.ID(number()), raft.GroupID(number())
	if m.Kind.answers() {
		m.Last = store.Seq(number())
	}
	n := number()
	for range min(n, askedMax) {
		m.Seqs = append(m.Seqs, store.Seq(number()))
	}
	if short || n > askedMax || !slices.IsSorted(m.Seqs) || (m.Kind == SalvageQuestion && (n != 2 || m.Seqs[0] == 0)) {
		return nil, errFrame
	}
	m.Records = bytes.Clone(rest)
	return m, nil
}
