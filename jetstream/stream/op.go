package stream

import (
	"slices"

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

// copyTo appends the bytes of op to memory, and makes op refer to these copies. Empty fields become nil.
func (op *Op) copyTo(memory []byte) []byte {
	for _, field := range [...]*[]byte{&op.Subject, &op.Header, &op.Payload, &op.ID, &op.Scheduler} {
		if len(*field) == 0 {
			*field = nil
			continue
		}
		from := len(memory)
		memory = append(memory, *field...)
		*field = slices.Clip(memory[from:])
	}
	return memory
}
