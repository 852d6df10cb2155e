package consumer

import (
	"encoding/binary"
	"slices"

	"peregrine/jetstream/store"
)

// The first byte of a key says what an attribute of the consumer's state is. Numbers in keys have eight bytes, big-endian,
// and those in values are varints. Keys that begin with a capital letter belong to the owner of the consumer.
const (
	attrKey      = 'k' // + name of a key: no deferred message is below this sequence | time since which the key waits
	attrPage     = 'p' // + number of a page of the backlog: its bits
	attrBacklog  = 'b' // the end of the backlog | its first sequence that was not examined
	attrFailure  = 'f' // + sequence of a message that waits to become a dead letter: time | 1 if terminated | detail
	attrHold     = 'h' // + sequence of a message that is only held: verdict | length of the subject | subject | reason
	attrReturned = 'r' // + id of a returned message, see returnedMessage
)

func numberedKey(kind byte, n store.Seq) string {
	key := [9]byte{kind} // a key that is only looked up stays on the stack
	binary.BigEndian.PutUint64(key[1:], uint64(n))
	return string(key[:])
}

// numberOf returns the number in a key of that kind.
func numberOf(kind byte, key string) (store.Seq, bool) {
	if len(key) != 9 || key[0] != kind {
		return 0, false
	}
	return store.Seq(binary.BigEndian.Uint64([]byte(key[1:]))), true
}

// readNumbers decodes the result of fields.Append, and returns the bytes after it. Missing numbers are 0.
func readNumbers(b []byte, numbers ...*uint64) (rest []byte) {
	for _, n := range numbers {
		value, size := binary.Uvarint(b)
		*n = value
		if size <= 0 {
			*n = 0
			size = len(b)
		}
		b = b[size:]
	}
	return b
}

// Rewound returns a state that continues after its ack floor, for a copy that cannot keep more. It keeps the returned messages.
func Rewound(whole store.ConsumerChange) store.ConsumerChange {
	whole.Delivered.Stream = whole.AckFloor.Stream
	whole.Pending = nil
	whole.Attributes = slices.DeleteFunc(slices.Clone(whole.Attributes), func(a store.Attribute) bool {
		return a.Key != "" && slices.Contains([]byte{attrKey, attrPage, attrBacklog, attrFailure, attrHold}, a.Key[0])
	})
	return whole
}
