package replica

import (
	"encoding/json"
	"errors"
	"fmt"

	"peregrine/internal/formats/catalog"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// EntryVersion is the first byte of an entry.
const EntryVersion = catalog.Version

// Companion is catalog.Companion.
const Companion = catalog.Companion

// StreamEntry is the entry of a stream.
type StreamEntry catalog.Stream[api.StreamConfig]

// ConsumerEntry is the entry of a consumer, or of the position of a source.
type ConsumerEntry catalog.Consumer[api.ConsumerConfig]

// IsWatcher reports whether a consumer is of the kind that clients create for one watcher or ordered reader.
func IsWatcher(cfg *api.ConsumerConfig) bool {
	return cfg.Durable == "" && cfg.MemoryStorage && cfg.AckPolicy == api.AckNone && cfg.Replicas <= 1 && !cfg.Direct && !cfg.Sourcing
}

// SourceEntry identifies the source whose position a consumer of the engine stores.
type SourceEntry = catalog.Source

// Options returns the engine's options for the stream.
func (e *StreamEntry) Options(keys []store.Key) engine.StreamOptions {
	cfg := &e.Config
	o := engine.StreamOptions{
		Memory: cfg.Storage == api.StorageMemory, Compress: cfg.Compression == api.CompressionS2,
		Options: store.Options{Limits: stream.Limits(cfg), FirstSeq: store.Seq(max(cfg.FirstSeq, 1))},
		Keys:    keys,
	}
	if e.Restoring { // an archive may contain messages that are removed again at its end
		o.Options.Limits = store.Limits{IgnoreTTL: true}
		o.Options.FirstSeq = 1 // an update may have raised first_seq above the messages
	}
	if o.Memory {
		o.Options.Accounting = store.MemorySizes
	}
	return o
}

// Encode returns the bytes for the catalog.
func (e *StreamEntry) Encode() []byte { return encode(e) }

func encode(entry any) []byte {
	b, err := catalog.Encode(entry)
	if err != nil {
		panic("replica: a configuration is no JSON: " + err.Error())
	}
	return b
}

// ReadStream decodes the entry of a stream. unsupported is the reason why this version cannot serve
// the stream, or empty. With such a reason, e has the fields that this version understands.
func ReadStream(b []byte) (e *StreamEntry, unsupported string, err error) {
	e = new(StreamEntry)
	if readKnown(b, e) {
		unsupported = api.Unsupported(e.Config.Metadata)
	} else {
		*e = StreamEntry{}
		unsupported, err = readUnknown(b, e, &e.Config)
	}
	e.Config.Metadata = api.SharedMetadata(e.Config.Metadata)
	return e, unsupported, err
}

// ReadConsumer is ReadStream for a consumer.
func ReadConsumer(b []byte) (e *ConsumerEntry, unsupported string, err error) {
	e = new(ConsumerEntry)
	if readKnown(b, e) {
		unsupported = api.Unsupported(e.Config.Metadata)
	} else {
		*e = ConsumerEntry{}
		unsupported, err = readUnknown(b, e, &e.Config)
	}
	e.Config.Metadata = api.SharedMetadata(e.Config.Metadata)
	return e, unsupported, err
}

// readKnown decodes an entry of this version that has no unknown fields. That is the usual case, and startup reads many
// entries. If readKnown returns false, readUnknown finds the reason.
func readKnown(b []byte, entry any) bool {
	return len(b) > 0 && b[0] == EntryVersion && api.Decode(b[1:], entry, true) == nil
}

// readUnknown decodes the configuration of an entry into config, and its other fields into entry.
func readUnknown[C api.StreamConfig | api.ConsumerConfig](b []byte, entry any, config *C) (unsupported string, err error) {
	if len(b) == 0 {
		return "", errors.New("nothing tells what it is")
	}
	var members map[string]json.RawMessage
	if err = json.Unmarshal(b[1:], &members); err != nil {
		return "", err
	}
	text := members["config"]
	delete(members, "config")
	rest, err := json.Marshal(members)
	if err != nil {
		return "", err
	}
	if unknown := api.Decode(rest, entry, true); unknown != nil {
		unsupported = "unsupported - " + unknown.Error()
		if err := api.Decode(rest, entry, false); err != nil {
			return "", err
		}
	}
	c, reason, err := api.ReadStored[C](text)
	if err != nil {
		return "", err
	}
	*config = *c
	switch {
	case reason != "":
		unsupported = reason
	case b[0] != EntryVersion:
		unsupported = fmt.Sprintf("unsupported - asset version: %d, current version: %d", b[0], EntryVersion)
	}
	return unsupported, nil
}

// UnknownName is the name of a consumer whose entry cannot be read. The log names the consumer's
// files in the same way.
func UnknownName(id engine.ID) string { return fmt.Sprintf("%016x", uint64(id)) }
