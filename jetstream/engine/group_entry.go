package engine

import (
	"encoding/binary"
	"fmt"
	"iter"

	"peregrine/internal/base/fields"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// The changes of one step are a change set, a sequence of records. It travels as one raft entry, or is cut into a run
// of entries, which followers apply together. Numbers are uvarints unless they have a size.
//
//	entry    entryVersion u8 | flags u8 | the change set, or the next part of it
//	set      identity of the leader's store u64 | records | a record of kind recordFigures
//	record   key of a consumer, or 0 | kind u8 | length | data
//
// Kinds below recordMeta are those of package store. A checkpoint describes everything except the
// messages with the same records.
const (
	entryVersion = 0xe1 // no membership change begins with this byte
	pieceHead    = 2

	entryMore      = 1 // the next entry continues the change set
	entryContinues = 2
	entryErases    = 4 // the change set has an erasure
	entryLong      = 8 // the change set has cost the leader much work, see longReplay

	entryBytes = 2 << 20 // of a change set in one entry
	runMax     = 1 << 30 // of a change set that a replica reads
	// packedMax bounds a change set that a leader proposes. A checkpoint may have to hold it beside other state.
	packedMax = runMax / 2
)

const (
	recordMeta     = 96 + iota // the meta of the stream; with a key, that of a new or changed consumer
	recordDelete               // of a consumer; no data
	recordFigures              // first and last sequence, messages and bytes after the change set
	recordValue                // length of the name | name | 1 and the value, or nothing for a deletion
	recordTold                 // data for the applications of followers
	recordID                   // a message id of the duplicate window
	recordIDsFrom              // a sequence; ids of earlier messages are not kept
	recordIDChunk              // only in checkpoints, like the next two
	recordNextKey              // the key of the next consumer | the number of erasures so far
	recordRun                  // index | term | the beginning of a change set
	recordActivity             // of a consumer: the time of its last delivery | that of its last acknowledgement
)

// errEntry is the error for a malformed entry or checkpoint.
var errEntry = fmt.Errorf("a record of a group is not valid: %w", ErrCorrupt)

// run is a change set of which only the first entries are committed.
type run struct {
	index  raft.Index // of the last of them
	term   raft.Term
	packed []byte
}

func beginEntry(dst []byte, identity uint64) []byte {
	return little.AppendUint64(append(dst, entryVersion, 0), identity)
}

func appendRecord(dst []byte, owner uint64, kind uint8, head, body []byte) []byte {
	dst = append(binary.AppendUvarint(dst, owner), kind)
	dst = binary.AppendUvarint(dst, uint64(len(head)+len(body)))
	return append(append(dst, head...), body...)
}

// figures are what replicas compare after each change set.
type figures [4]uint64

func figuresOf(m *store.Messages) figures {
	first, last := m.Bounds()
	msgs, bytes := m.Held()
	return figures{uint64(first), uint64(last), msgs, bytes}
}

func (f figures) String() string {
	return fmt.Sprintf("sequences %d to %d, %d messages, %d bytes", f[0], f[1], f[2], f[3])
}

func endEntry(entry []byte, m *store.Messages) []byte {
	var b [len(figures{}) * binary.MaxVarintLen64]byte
	f := figuresOf(m)
	return appendRecord(entry, 0, recordFigures, fields.Append(b[:0], f[:]...), nil)
}

// entriesOf cuts a complete entry of any size into a run, whose entries all get the flags in common. Each
// piece overwrites the end of the one before.
func entriesOf(entry []byte, common byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for flags := byte(0); len(entry) > pieceHead; flags = entryContinues {
			n := min(len(entry), pieceHead+entryBytes)
			if n < len(entry) {
				flags |= entryMore
			}
			entry[0], entry[1] = entryVersion, flags|common
			if !yield(entry[:n]) {
				return
			}
			entry = entry[n-pieceHead:]
		}
	}
}

// hasFlag reports whether the data of a raft entry belong to a change set, and have a flag.
func hasFlag(data []byte, flag byte) bool {
	return len(data) >= pieceHead && data[0] == entryVersion && data[1]&flag != 0
}

// add takes a committed entry. It returns the change set if the entry completes one. A run that a new leader has truncated is dropped.
func (r *run) add(e raft.Entry) (packed []byte, err error) {
	if len(e.Data) < pieceHead || e.Data[0] != entryVersion || e.Data[1] >= 2*entryLong {
		return nil, fmt.Errorf("%w: the format of the entry is unknown", ErrVersion)
	}
	flags := e.Data[1]
	packed = e.Data[pieceHead:]
	switch {
	case flags&entryContinues == 0:
		*r = run{}
	case r.index == 0 || r.index+1 != e.Index || r.term != e.Term || len(r.packed) > runMax:
		return nil, errEntry
	}
	if flags&(entryMore|entryContinues) == 0 {
		return packed, nil
	}
	packed = append(r.packed, packed...)
	if flags&entryMore != 0 {
		*r = run{e.Index, e.Term, packed}
		return nil, nil
	}
	*r = run{}
	return packed, nil
}

// readRecord is the inverse of appendRecord.
func readRecord(f *fields.Reader) (owner uint64, kind uint8, data []byte) {
	return f.Number(), f.Byte(), f.Bytes()
}
