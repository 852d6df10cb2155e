package store

import (
	"encoding/binary"
	"fmt"
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"peregrine/jetstream/internal/base/nanos"
)

var little = binary.LittleEndian

const (
	recordHead = 32
	recordSum  = 8
	recordMin  = recordHead + recordSum

	recordErased  = 1 // only the head is left
	recordFlagged = 2 // the stream's owner has flagged the message, to find it later
)

// recordSize returns the size of a message's record.
func recordSize(m *Message) int {
	return recordMin + len(m.Subject) + len(m.Header) + len(m.Payload)
}

// checkMessage returns ErrTooLarge unless the format can hold m.
func checkMessage(m *Message) error {
	if len(m.Subject) > SubjectBytesMax || len(m.Header) > HeaderBytesMax ||
		len(m.Payload) > RecordBytesMax || recordSize(m) > RecordBytesMax {
		return fmt.Errorf("%w: subject %d, header %d, payload %d bytes",
			ErrTooLarge, len(m.Subject), len(m.Header), len(m.Payload))
	}
	return nil
}

// putRecordHead writes the fixed part of a record into b[:recordHead].
// Shape, little-endian: len u32 | subjLen u16 | flags u16 | hdrLen u32 | ttl u32 | seq
// u64 | ts i64. len is the length of the whole record including its sum. The defined
// flags are recordErased and recordFlagged; the other bits are zero.
func putRecordHead(b []byte, m *Message) {
	b = b[:recordHead:recordHead]
	// Write whole words, because the sum reads them again immediately.
	flags := uint64(0)
	if m.Flagged {
		flags = recordFlagged << 48
	}
	little.PutUint64(b[0:], uint64(recordSize(m))|uint64(len(m.Subject))<<32|flags)
	little.PutUint64(b[8:], uint64(len(m.Header))|uint64(m.TTL)<<32)
	little.PutUint64(b[16:], uint64(m.Seq))
	little.PutUint64(b[24:], uint64(m.Time))
}

// putRecord writes m's record into b, which must have the record's size.
// Shape: head (see putRecordHead) | subject | header | payload | sum u64. The
// sum is the xxh64 of everything before it, changed by bind, so that a record
// of another stream is not accepted as a record of this one.
func putRecord(b []byte, m *Message, bind uint64) {
	putRecordHead(b, m)
	end := recordHead
	end += copy(b[end:], m.Subject)
	end += copy(b[end:], m.Header)
	end += copy(b[end:], m.Payload)
	little.PutUint64(b[end:], xxhash.Sum64(b[:end])^bind)
}

// recordLen returns the length according to a record's head, or 0 if b cannot
// be a record.
func recordLen(b []byte) int {
	if len(b) < recordMin {
		return 0
	}
	n := int(little.Uint32(b))
	if n < recordMin || n > len(b) {
		return 0
	}
	return n
}

// recordOf reads the record in b, which must have exactly its size, into m.
// Afterwards m refers to the memory of b. Errors: ErrCorrupt.
func recordOf(b []byte, m *Message, bind uint64) error {
	if len(b) < recordMin {
		return ErrCorrupt
	}
	if end := len(b) - recordSum; xxhash.Sum64(b[:end])^bind != little.Uint64(b[end:]) {
		return ErrCorrupt
	}
	return openRecord(b, m)
}

// openRecord is recordOf without the check of the record's sum, for bytes that
// are covered by a sum that was already checked.
func openRecord(b []byte, m *Message) error {
	if n := recordLen(b); n == 0 || n != len(b) || little.Uint16(b[6:])&^recordFlagged != 0 {
		return ErrCorrupt
	}
	end := len(b) - recordSum
	subject, header := int(little.Uint16(b[4:])), lengthAt(b[8:])
	if subject+header > end-recordHead {
		return ErrCorrupt
	}
	m.Seq = Seq(little.Uint64(b[16:]))
	m.Time = int64(little.Uint64(b[24:]))
	m.TTL, m.Flagged = little.Uint32(b[12:]), little.Uint16(b[6:]) == recordFlagged
	at := recordHead
	m.Subject = b[at : at+subject : at+subject]
	at += subject
	m.Header = b[at : at+header : at+header]
	at += header
	m.Payload = b[at:end:end]
	return nil
}

// eraseRecord overwrites a record except for its head, which is still needed to
// find the records after it.
func eraseRecord(b []byte, bind uint64) {
	end := len(b) - recordSum
	clear(b[recordHead:end])
	little.PutUint16(b[6:], recordErased)
	little.PutUint64(b[end:], xxhash.Sum64(b[:end])^bind)
}

// erased reports whether b is exactly one erased record, and returns its
// sequence.
func erased(b []byte, bind uint64) (Seq, bool) {
	if little.Uint16(b[6:]) != recordErased {
		return 0, false
	}
	end := len(b) - recordSum
	return Seq(little.Uint64(b[16:])), xxhash.Sum64(b[:end])^bind == little.Uint64(b[end:])
}

// recordSeq returns the sequence in a record's head.
func recordSeq(b []byte) Seq { return Seq(little.Uint64(b[16:])) }

// sumOf returns the sum at the end of a record.
func sumOf(record []byte) uint64 { return little.Uint64(record[len(record)-recordSum:]) }

// recordTime returns the timestamp in a record's head.
func recordTime(b []byte) int64 { return int64(little.Uint64(b[24:])) }

// deadline returns the time when a message's TTL ends, or false if the message
// has no TTL.
func (m *Message) deadline() (int64, bool) {
	if m.TTL == 0 || m.TTL == TTLNever {
		return 0, false
	}
	return nanos.Add(m.Time, int64(m.TTL)*1e9), true
}

// lengthAt reads a length that may be damaged. The result is above all limits then, but sums of it fit an int of 32 bits.
func lengthAt(b []byte) int { return int(min(little.Uint32(b), 1<<29)) }

// viewOf returns b as a string without copying it.
func viewOf(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
