package catalog

import (
	"encoding/json"
	"time"

	"peregrine/jetstream/consumer"
)

// Version is the first byte of an entry.
const Version = 1

// Stream is the entry of a stream.
type Stream[Config any] struct {
	Account string    `json:"account"`
	Created time.Time `json:"created"`
	Config  Config    `json:"config"`
	// Restoring marks a stream that is being restored from an archive. An incomplete
	// stream is useless, so the next start deletes it.
	Restoring bool `json:"restoring,omitempty"`
	// InMemory marks a stream in files that a restore has made of a stream in memory. The next start loads it into memory, with this
	// configuration.
	InMemory *Config `json:"in_memory,omitempty"`

	// ID and Revision are those of the stream's assignment in a cluster, and 0 otherwise. The entry of
	// a group has the revision 0 until a leader has written the configuration.
	ID       uint64 `json:"id,omitempty"`
	Revision uint64 `json:"revision,omitempty"`
}

// Companion is set in the ID of an empty stream in files that keeps the consumers of a stream in memory. The other bits are
// the id of that stream. No assignment has such an id, so a version without companions keeps the files as unassigned data.
const Companion = 1 << 63

// Consumer is the entry of a consumer, or of the position of a source.
type Consumer[Config any] struct {
	Created time.Time      `json:"created"`
	Config  Config         `json:"config"`
	Start   consumer.Start `json:"start"`
	Source  *Source        `json:"source,omitempty"` // nil for a consumer
	// Level is the feature level that the consumer needs. A release that does not know this member keeps the consumer offline.
	Level uint32 `json:"level,omitempty"`
}

// Source identifies the source whose position a consumer of the engine stores.
type Source struct {
	Index    string `json:"index"` // identifies the source in the headers of copied messages
	Identity string `json:"identity,omitempty"`
}

// Encode returns the bytes of an entry.
func Encode(entry any) ([]byte, error) {
	text, err := json.Marshal(entry)
	return append([]byte{Version}, text...), err
}
