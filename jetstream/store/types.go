package store

import (
	"encoding/binary"
	"errors"
	"time"
	"unsafe"

	"peregrine/jetstream/store/internal/format"
)

// Errors that callers check with errors.Is.
var (
	// ErrNotFound means that the message never existed or was removed.
	ErrNotFound = errors.New("store: no message found")
	// ErrSequence means that an append does not come after the last message, or
	// that a truncation is beyond the last message.
	ErrSequence = errors.New("store: wrong sequence")
	// ErrTooLarge means that a message exceeds the limits of the format.
	ErrTooLarge = format.ErrTooLarge
	// ErrMaxMsgs, ErrMaxBytes and ErrMaxMsgsPerSubject reject a message if the
	// stream has DiscardNew. Clients get their texts as they are.
	ErrMaxMsgs           = errors.New("maximum messages exceeded")
	ErrMaxBytes          = errors.New("maximum bytes exceeded")
	ErrMaxMsgsPerSubject = errors.New("maximum messages per subject exceeded")
	// ErrTooMany means that MultiLast has more results than allowed.
	ErrTooMany = errors.New("store: too many results")
	// ErrCorrupt means that stored data are damaged. The text contains the
	// place.
	ErrCorrupt = format.ErrCorrupt
	// ErrUnavailable means that a block cannot be read now, for example for lack of file
	// descriptors. Its messages are neither removed nor lost, and a later call may succeed.
	// Each method that reads a block may return it.
	ErrUnavailable = errors.New("store: unavailable")
	// ErrStopped rejects every change after a failed write or sync. Reading is
	// still possible.
	ErrStopped = errors.New("store: stopped")
	// ErrVersion means that a record or a file is intact, but has a kind or a version that this release does not know. It is
	// never damage.
	ErrVersion = format.ErrVersion
	// ErrKey means that none of the given keys opens the store.
	ErrKey = errors.New("store: wrong encryption key")
)

// Discard selects what happens when a limit is reached.
type Discard uint8

const (
	// DiscardOld removes the oldest messages beyond MaxMsgs and MaxBytes.
	DiscardOld Discard = iota
	// DiscardNew rejects new messages instead of removing old ones for these
	// limits.
	DiscardNew
)

// Limits of a stream. Values of 0 or less mean no limit.
type Limits struct {
	MaxMsgs              int64
	MaxBytes             int64 // limit of reported sizes, see State.Bytes
	MaxMsgsPerSubject    int64
	MaxAge               time.Duration
	Discard              Discard
	DiscardNewPerSubject bool // reject messages beyond MaxMsgsPerSubject instead of removing old ones
	IgnoreTTL            bool // the TTL of messages has no effect until this changes
}

// Reason tells why a message was removed.
type Reason uint8

// Reasons of a Removal.
const (
	ByLimit Reason = iota // number of messages, bytes, or messages per subject
	ByAge
	ByTTL
	ByRequest // a purge with a filter
)

// A Removal describes a message that was removed by a limit, its age, or a purge
// with a filter.
type Removal struct {
	Seq     Seq
	Subject string // shared and immutable
	Reason  Reason
	// Last is true if no message is left on the subject.
	Last bool
	// Header is the message's header. It is set for ByAge and ByTTL, because
	// delete markers depend on it, and borrowed until the hook returns.
	Header []byte
}

// Accounting selects how sizes are reported. Both ways are those of the
// reference server.
type Accounting uint8

const (
	// FileSizes counts 30 + subject + payload, and 4 + header if there is a
	// header.
	FileSizes Accounting = iota
	// MemorySizes counts 16 + subject + header + payload.
	MemorySizes
)

// State is a summary of a stream.
type State struct {
	Msgs       uint64
	Bytes      uint64 // sum of the reported sizes
	First      Seq    // Last+1 if the stream is empty, 0 if it never had a message
	Last       Seq
	FirstTime  int64 // Unix time in nanoseconds, 0 if the stream is empty
	LastTime   int64 // time of the last stored message, 0 if there never was one
	Subjects   int
	NumDeleted uint64 // number of missing messages between First and Last
}

// Options of a stream. Except for Limits, they cannot change while the stream
// is open.
type Options struct {
	Limits     Limits
	Accounting Accounting
	// FirstSeq is the sequence of the first message of a new stream.
	FirstSeq Seq
	// BlockBytes is the size at which a block is sealed. Default: 8 MiB.
	BlockBytes int
	// ChunkBytes is the size of the pieces in which records are written.
	// Default: 128 KiB.
	ChunkBytes int
	// Log, if set, gets every change before the call returns.
	Log Log
	// Removed, if set, is called for messages that were removed by a limit, their
	// age, or a purge with a filter. It must not call the stream.
	Removed func(Removal)
}

func (o Options) withDefaults() Options {
	if o.BlockBytes <= 0 {
		o.BlockBytes = 8 << 20
	}
	o.BlockBytes = min(o.BlockBytes, 1<<30)
	if o.ChunkBytes <= 0 {
		o.ChunkBytes = 128 << 10
	}
	o.ChunkBytes = min(o.ChunkBytes, o.BlockBytes)
	return o
}

var little = binary.LittleEndian

// viewOf returns b as a string without copying it.
func viewOf(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
