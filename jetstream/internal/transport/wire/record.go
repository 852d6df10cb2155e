package wire

import (
	"encoding/binary"
	"errors"

	"peregrine/internal/base/fields"
	"peregrine/raft"
)

// Kind is the type of a record. Its numbers are part of the protocol.
type Kind uint8

// A producer sends these kinds. Each has Low.
const (
	Hello    Kind = 1 // asks for a Welcome
	Batch    Kind = 2 // has the messages of the batch Number
	Poll     Kind = 3 // asks again for the results from Low on; Number is the first batch that was not sent
	Rebuffer Kind = 4 // has the part Number, from 0, of the open atomic batches that a former leader has staged
	Confirm  Kind = 5 // answers an Ask
)

// A leader sends these kinds.
const (
	Welcome Kind = 6 // Number is the id of the result table; Low counts the parts of Rebuffer that this leadership has
	Results Kind = 7 // has the results of the batch Number
	Reject  Kind = 8 // the leader has dropped a record; Number is that of a dropped batch, or 0
	Ask     Kind = 9 // asks an idle producer for a Confirm
)

// Flags modify a record.
type Flags uint8

const (
	// Lazy marks a Batch whose results may wait for those of a later one, or for a Poll.
	Lazy Flags = 1 << iota
	// Expired marks a Batch whose publishers have probably timed out. The leader repeats known results, and otherwise refuses
	// the messages with the flag Awaited.
	Expired
	// Stalled marks the Reject of a leader that makes no progress.
	Stalled
)

// A Record is one message of the protocol.
type Record struct {
	Kind    Kind
	Flags   Flags
	Stream  raft.GroupID
	Start   uint64 // the start counter of the producer's server
	Attempt uint64 // counts the producer's handshakes; Welcome and Reject repeat it
	Token   uint64 // names one leadership
	Number  uint64
	Low     uint64 // the producer has settled all batches below this number
	// StreamCredit and PeerCredit are the bytes that the producer, and all producers of its server, may have in flight to this leader.
	StreamCredit, PeerCredit uint64
	Body                     []byte // borrowed
}

const (
	// HeadBytesMax bounds a record without its body.
	HeadBytesMax = 2 + 8*binary.MaxVarintLen64
	// MessageBytesMax bounds a message. No stream stores one of this size.
	MessageBytesMax = 128 << 20
	recordBytesMax  = MessageBytesMax + 1<<20
)

// ErrFormat is the error for bytes that are not a valid record.
var ErrFormat = errors.New("malformed record of numbered publishes")

// AppendHead appends the record without its length and body.
func (r *Record) AppendHead(dst []byte) []byte {
	dst = append(dst, byte(r.Kind), byte(r.Flags))
	return fields.Append(dst, uint64(r.Stream), r.Start, r.Attempt, r.Token, r.Number, r.Low, r.StreamCredit, r.PeerCredit)
}

// Parse decodes a record without its length. The body refers to b.
func Parse(b []byte) (Record, error) {
	f := fields.Reader{Rest: b}
	r := Record{Kind: Kind(f.Byte()), Flags: Flags(f.Byte()), Stream: raft.GroupID(f.Number()), Start: f.Number(), Attempt: f.Number(),
		Token: f.Number(), Number: f.Number(), Low: f.Number(), StreamCredit: f.Number(), PeerCredit: f.Number()}
	r.Body = f.Rest
	if f.Failed() || r.Kind < Hello || r.Kind > Ask {
		return Record{}, ErrFormat
	}
	return r, nil
}

// Rejection returns the answer to a record that is dropped.
func (r *Record) Rejection(flags Flags) Record {
	answer := Record{Kind: Reject, Flags: flags, Stream: r.Stream, Start: r.Start, Attempt: r.Attempt}
	if r.Kind == Batch {
		answer.Number = r.Number
	}
	return answer
}

func appendBytes[T string | []byte](dst []byte, b T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}
