package stream

import (
	"encoding/binary"
	"errors"
	"math"

	"peregrine/internal/base/fields"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// OpKind is the kind of an operation.
type OpKind uint8

const (
	// OpStore stores a message after the last one, or at Seq if that is set. Then it removes
	// the messages that the new one replaces.
	OpStore OpKind = iota + 1
	// OpSkip uses up the next sequence for a message that no consumer needs, or all sequences
	// up to Seq if that is set. It removes the messages that the message would have replaced.
	OpSkip
	// OpRemove removes the message Seq.
	OpRemove
	// OpRemoveSet removes the existing messages of the set in Payload.
	OpRemoveSet
	// OpPurge removes the messages that match Subject (empty: all) below Seq (0: no
	// limit), except the newest Keep.
	OpPurge
	// OpConfigure changes the configuration.
	OpConfigure
)

// An Op is a decided change. Applying it cannot fail, and depends only on the
// stream and the operation. So streams that apply the same operations are
// equal. Its bytes are borrowed.
type Op struct {
	Kind OpKind
	Time int64     // of the decision, Unix nanoseconds
	Seq  store.Seq // Store, Skip, Remove, Purge

	Subject []byte // Store, Skip: of the message; Purge: the filter
	Header  []byte // Store: the header in its stored form
	Payload []byte // Store; RemoveSet; Configure: the configuration as JSON
	ID      []byte // Store, Skip: the message id, in the form of package idlist
	TTL     uint32 // Store: seconds, or store.TTLNever

	Rollup    api.Rollup // Store, Skip
	Scheduler []byte     // Store, Skip: the subject of the schedule that the message ends
	Keep      uint64     // Purge
	Erase     bool       // Remove: overwrite the bytes
}

// errOp means that the bytes are not an encoded operation.
var errOp = errors.New("stream: invalid operation")

const opVersion = 1

// AppendOp appends the encoding of op.
//
// Shape: version u8 | kind u8 | flags u8: rollup in bits 0–1, erase in bit 2 | time
// varint | uvarints: seq, ttl, keep | subject, header, payload, id, scheduler, each as
// uvarint length and bytes.
func AppendOp(dst []byte, op *Op) []byte {
	flags := byte(op.Rollup) & 3
	if op.Erase {
		flags |= 4
	}
	dst = append(dst, opVersion, byte(op.Kind), flags)
	dst = binary.AppendVarint(dst, op.Time)
	dst = fields.Append(dst, uint64(op.Seq), uint64(op.TTL), op.Keep)
	for _, b := range [...][]byte{op.Subject, op.Header, op.Payload, op.ID, op.Scheduler} {
		dst = binary.AppendUvarint(dst, uint64(len(b)))
		dst = append(dst, b...)
	}
	return dst
}

// DecodeOp decodes the operation at the beginning of b, which is borrowed, and returns
// the rest of b. Errors: errOp.
func DecodeOp(b []byte) (op Op, rest []byte, err error) {
	if len(b) < 3 || b[0] != opVersion || b[1] == 0 || OpKind(b[1]) > OpConfigure || b[2] > 7 ||
		api.Rollup(b[2]&3) > api.RollupAll {
		return Op{}, nil, errOp
	}
	op.Kind = OpKind(b[1])
	op.Rollup = api.Rollup(b[2] & 3)
	op.Erase = b[2]&4 != 0
	r := fields.Reader{Rest: b[3:]}
	op.Time = r.Signed()
	op.Seq = store.Seq(r.Number())
	op.TTL = uint32(r.UpTo(math.MaxUint32))
	op.Keep = r.Number()
	for _, field := range [...]*[]byte{&op.Subject, &op.Header, &op.Payload, &op.ID, &op.Scheduler} {
		if value := r.Bytes(); len(value) > 0 {
			*field = value
		}
	}
	if r.Failed() {
		return Op{}, nil, errOp
	}
	return op, r.Rest, nil
}
