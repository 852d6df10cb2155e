package idlist

import (
	"encoding/binary"
	"iter"

	"peregrine/internal/formats/catalog"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/store"
)

const (
	// Index cannot collide with the index of a source, because stream names contain no dots.
	Index = "$DLQ."
	// Level is the feature level that the hidden consumers need.
	Level = peers.LevelQueues
	// ListBytes is the size at which a list is full.
	ListBytes = 64 << 10
	// CopyBytes bounds the lists of an archive, a restore point or an export.
	CopyBytes = 16 << 20
)

// ID is the Nats-Msg-Id of a message, with the sequence and the time of that message.
type ID struct {
	Seq  store.Seq
	Time int64 // Unix nanoseconds
	ID   []byte
}

// Append appends an element to a list.
func Append(list []byte, id ID) []byte {
	list = binary.AppendUvarint(list, uint64(id.Seq))
	list = binary.AppendUvarint(list, uint64(id.Time))
	list = binary.AppendUvarint(list, uint64(len(id.ID)))
	return append(list, id.ID...)
}

// Cut decodes the first element of a list, whose memory it shares. ok is false if there is no complete element.
func Cut(list []byte) (id ID, rest []byte, ok bool) {
	var numbers [3]uint64
	for i := range numbers {
		n, size := binary.Uvarint(list)
		if size <= 0 {
			return id, nil, false
		}
		numbers[i] = n
		list = list[size:]
	}
	if numbers[2] > uint64(len(list)) {
		return id, nil, false
	}
	return ID{store.Seq(numbers[0]), int64(numbers[1]), list[:numbers[2]]}, list[numbers[2]:], true
}

// All yields the complete elements of a list.
func All(list []byte) iter.Seq[ID] {
	return func(yield func(ID) bool) {
		for id, rest, ok := Cut(list); ok; id, rest, ok = Cut(rest) {
			if !yield(id) {
				return
			}
		}
	}
}

// Newest collects ids, oldest first. It drops its oldest lists when they exceed CopyBytes.
type Newest struct {
	Lists [][]byte
	bytes int
}

// Add copies an id.
func (n *Newest) Add(id ID) {
	if len(n.Lists) == 0 || len(n.Lists[len(n.Lists)-1]) >= ListBytes {
		n.Lists = append(n.Lists, nil)
	}
	list := &n.Lists[len(n.Lists)-1]
	n.bytes -= len(*list)
	*list = Append(*list, id)
	n.bytes += len(*list)
	for n.bytes > CopyBytes {
		n.bytes -= len(n.Lists[0])
		n.Lists[0] = nil
		n.Lists = n.Lists[1:]
	}
}

// Entry returns the entry of a hidden consumer.
func Entry[Config any]() catalog.Consumer[Config] {
	return catalog.Consumer[Config]{Source: &catalog.Source{Index: Index}, Level: uint32(Level)}
}

// Is reports whether an entry with this source belongs to a hidden consumer with lists. source may be nil.
func Is(source *catalog.Source) bool { return source != nil && source.Index == Index }

// Key returns the key of the nth list of a hidden consumer.
func Key(n int) string {
	var key [8]byte
	binary.BigEndian.PutUint64(key[:], uint64(n))
	return string(key[:])
}

// State returns the state of a hidden consumer that has lists with the ids of removed messages. It shares their memory.
func State(lists [][]byte) (state store.ConsumerChange) {
	for n, list := range lists {
		state.Attributes = append(state.Attributes, store.Attribute{Key: Key(n), Value: list})
	}
	return state
}
