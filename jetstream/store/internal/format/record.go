package format

import (
	"errors"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"peregrine/jetstream/internal/base/nanos"
)

// Seq is the sequence of a message in its stream. The first message has 1; 0 means none.
type Seq uint64

// SeqLimit is above every stored sequence.
const SeqLimit = Seq(1) << 63

// TTLNever is the TTL of a message that never expires, even if the stream has a maximum age.
const TTLNever = 1<<32 - 1

// Limits of a single message, in bytes.
const (
	SubjectBytesMax = 1<<16 - 1
	HeaderBytesMax  = 1 << 20
	RecordBytesMax  = 64 << 20 // the whole record
)

// Package store has the same errors, and describes them.
var (
	ErrTooLarge = errors.New("store: message too large")
	ErrCorrupt  = errors.New("store: corrupt")
	ErrVersion  = errors.New("written by a later version of Peregrine")
)

// UnknownRecord returns the error for a log record of an unknown kind.
func UnknownRecord(kind uint8) error { return fmt.Errorf("%w: a record of kind %d", ErrVersion, kind) }

// A Message is a message of a stream. When Load or a similar method fills it
// in, its content is borrowed and valid until the next call on the same
// Messages.
type Message struct {
	Seq     Seq
	Time    int64 // Unix time in nanoseconds
	TTL     uint32
	Flagged bool // the owner can find the message with NextFlagged
	Subject []byte
	Header  []byte // whole header block, empty if there is none
	Payload []byte
}

// CopyTo appends the content of a message to buf, and makes the message refer to that copy.
func (m *Message) CopyTo(buf []byte) []byte {
	from := len(buf)
	buf = append(append(append(buf, m.Subject...), m.Header...), m.Payload...)
	all := buf[from:len(buf):len(buf)]
	a, b := len(m.Subject), len(m.Subject)+len(m.Header)
	m.Subject = all[:a:a]
	m.Header = all[a:b:b]
	m.Payload = all[b:]
	return buf
}

// Deadline returns the time when a message's TTL ends, or false if the message has no TTL.
func Deadline(m *Message) (int64, bool) {
	if m.TTL == 0 || m.TTL == TTLNever {
		return 0, false
	}
	return nanos.Add(m.Time, int64(m.TTL)*1e9), true
}

// A Log gives a store access to the commit log: it is the shard's batch for one owner.
type Log interface {
	// Append adds a record that consists of head and body. head is borrowed
	// until Append returns, body until the shard passes the batch to the commit
	// log.
	Append(kind uint8, head, body []byte)
	// End returns the position after the last appended record.
	End() uint64
	// Committed returns the position up to which all records are durable.
	Committed() uint64
	// Need tells the log that records before position are no longer needed.
	Need(position uint64)
	// AssertionFailed reports that a failed assertion has stopped a Messages.
	AssertionFailed(err error)
}

// These are the sizes of the fixed parts of a record, and its flags.
const (
	RecordHead = 32
	RecordSum  = 8
	RecordMin  = RecordHead + RecordSum

	recordErased  = 1 // only the head is left
	recordFlagged = 2 // the stream's owner has flagged the message, to find it later
)

// RecordSize returns the size of a message's record.
func RecordSize(m *Message) int {
	return RecordMin + len(m.Subject) + len(m.Header) + len(m.Payload)
}

// CheckMessage returns ErrTooLarge unless the format can hold m.
func CheckMessage(m *Message) error {
	if len(m.Subject) > SubjectBytesMax || len(m.Header) > HeaderBytesMax ||
		len(m.Payload) > RecordBytesMax || RecordSize(m) > RecordBytesMax {
		return fmt.Errorf("%w: subject %d, header %d, payload %d bytes",
			ErrTooLarge, len(m.Subject), len(m.Header), len(m.Payload))
	}
	return nil
}

// putRecordHead writes the fixed part of a record into b[:RecordHead].
// Shape, little-endian: len u32 | subjLen u16 | flags u16 | hdrLen u32 | ttl u32 | seq
// u64 | ts i64. len is the length of the whole record including its sum. The defined
// flags are recordErased and recordFlagged; the other bits are zero.
func putRecordHead(b []byte, m *Message) {
	b = b[:RecordHead:RecordHead]
	// Write whole words, because the sum reads them again immediately.
	flags := uint64(0)
	if m.Flagged {
		flags = recordFlagged << 48
	}
	little.PutUint64(b[0:], uint64(RecordSize(m))|uint64(len(m.Subject))<<32|flags)
	little.PutUint64(b[8:], uint64(len(m.Header))|uint64(m.TTL)<<32)
	little.PutUint64(b[16:], uint64(m.Seq))
	little.PutUint64(b[24:], uint64(m.Time))
}

// PutRecord writes m's record into b, which must have the record's size.
// Shape: head (see putRecordHead) | subject | header | payload | sum u64. The
// sum is the xxh64 of everything before it, changed by bind, so that a record
// of another stream is not accepted as a record of this one.
func PutRecord(b []byte, m *Message, bind uint64) {
	putRecordHead(b, m)
	end := RecordHead
	end += copy(b[end:], m.Subject)
	end += copy(b[end:], m.Header)
	end += copy(b[end:], m.Payload)
	little.PutUint64(b[end:], xxhash.Sum64(b[:end])^bind)
}

// RecordLen returns the length according to a record's head, or 0 if b cannot be a record.
func RecordLen(b []byte) int {
	if len(b) < RecordMin {
		return 0
	}
	n := int(little.Uint32(b))
	if n < RecordMin || n > len(b) {
		return 0
	}
	return n
}

// RecordOf reads the record in b, which must have exactly its size, into m. Afterwards m refers to the memory of b. Errors: ErrCorrupt.
func RecordOf(b []byte, m *Message, bind uint64) error {
	if len(b) < RecordMin {
		return ErrCorrupt
	}
	if end := len(b) - RecordSum; xxhash.Sum64(b[:end])^bind != little.Uint64(b[end:]) {
		return ErrCorrupt
	}
	return OpenRecord(b, m)
}

// OpenRecord is RecordOf without the check of the record's sum, for bytes that are covered by a sum that was already checked.
func OpenRecord(b []byte, m *Message) error {
	if n := RecordLen(b); n == 0 || n != len(b) || little.Uint16(b[6:])&^recordFlagged != 0 {
		return ErrCorrupt
	}
	end := len(b) - RecordSum
	subject, header := int(little.Uint16(b[4:])), lengthAt(b[8:])
	if subject+header > end-RecordHead {
		return ErrCorrupt
	}
	m.Seq = Seq(little.Uint64(b[16:]))
	m.Time = int64(little.Uint64(b[24:]))
	m.TTL, m.Flagged = little.Uint32(b[12:]), little.Uint16(b[6:]) == recordFlagged
	at := RecordHead
	m.Subject = b[at : at+subject : at+subject]
	at += subject
	m.Header = b[at : at+header : at+header]
	at += header
	m.Payload = b[at:end:end]
	return nil
}

// EraseRecord overwrites a record except for its head, which is still needed to find the records after it.
func EraseRecord(b []byte, bind uint64) {
	end := len(b) - RecordSum
	clear(b[RecordHead:end])
	little.PutUint16(b[6:], recordErased)
	little.PutUint64(b[end:], xxhash.Sum64(b[:end])^bind)
}

// ErasedRecord reports whether b is exactly one erased record, and returns its sequence.
func ErasedRecord(b []byte, bind uint64) (Seq, bool) {
	if little.Uint16(b[6:]) != recordErased {
		return 0, false
	}
	end := len(b) - RecordSum
	return Seq(little.Uint64(b[16:])), xxhash.Sum64(b[:end])^bind == little.Uint64(b[end:])
}

// RecordSeq returns the sequence in a record's head.
func RecordSeq(b []byte) Seq { return Seq(little.Uint64(b[16:])) }

// SumOf returns the sum at the end of a record.
func SumOf(record []byte) uint64 { return little.Uint64(record[len(record)-RecordSum:]) }

// RecordTime returns the timestamp in a record's head.
func RecordTime(b []byte) int64 { return int64(little.Uint64(b[24:])) }

// RecordTTL returns the TTL in a record's head.
func RecordTTL(b []byte) uint32 { return little.Uint32(b[12:]) }

// lengthAt reads a length that may be damaged. The result is above all limits then, but sums of it fit an int of 32 bits.
func lengthAt(b []byte) int { return int(min(little.Uint32(b), 1<<29)) }

// AppendRecordSums appends the record of m, see PutRecord, and returns the checksum of all its bytes.
func AppendRecordSums(dst []byte, m *Message, bind uint64) ([]byte, uint64) {
	var head [RecordHead]byte
	putRecordHead(head[:], m)
	dst = append(dst, head[:]...)
	dst = append(dst, m.Subject...)
	dst = append(dst, m.Header...)
	var d xxhash.Digest
	d.Reset()
	d.Write(dst)
	for left := m.Payload; len(left) > 0; {
		const piece = 64 << 10 // small enough to be in the processor's cache when it is hashed
		n, end := min(piece, len(left)), len(dst)
		dst = append(dst, left[:n]...)
		d.Write(dst[end:])
		left = left[n:]
	}
	end := len(dst)
	dst = little.AppendUint64(dst, d.Sum64()^bind)
	d.Write(dst[end:])
	return dst, d.Sum64()
}

// DescribeMessage describes a record in words. b may be invalid.
func DescribeMessage(b []byte) string {
	if n := RecordLen(b); n == 0 || n != len(b) {
		return fmt.Sprintf("message, not valid, %d bytes", len(b))
	}
	subject, header := int(little.Uint16(b[4:])), lengthAt(b[8:])
	rest := len(b) - RecordMin - subject - header
	if rest < 0 {
		return fmt.Sprintf("message, not valid, %d bytes", len(b))
	}
	return fmt.Sprintf("message %d %q, header %d, payload %d bytes", little.Uint64(b[16:]), b[RecordHead:RecordHead+subject], header, rest)
}
