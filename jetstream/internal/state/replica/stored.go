package replica

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/store"
)

// Stored is a stream that has data on this server and is not served.
type Stored struct {
	Shard int
	ID    engine.ID
	Asset *engine.StreamAsset // nil if the engine could not open the stream
	Entry *StreamEntry
	Err   error  // the reason why Asset is nil
	Bytes uint64 // of the messages when the stream was found

	// Offline is the reason why the stream cannot be served, or empty. Consumers then has the
	// names of all consumers, each with its own reason or ""; it is nil if they are unknown.
	Offline   string
	Consumers map[string]string

	unsupported string              // offline reason found in the stream's own entry
	files       *engine.StreamAsset // of a stream that was loaded into memory; they stay until DropFiles
	consumers   []StoredConsumer    // result of the last Survey; nil: not read
}

// StoredConsumer is a consumer, or the position of a source, from an earlier run.
type StoredConsumer struct {
	ID    engine.ID
	Asset *engine.ConsumerAsset // nil if the engine could not open the consumer
	Entry *ConsumerEntry        // nil if Err is set
	Err   error                 // reason why the entry cannot be read

	unsupported string
}

// ReadStoredConsumer decodes the entry of a consumer. asset may be nil.
func ReadStoredConsumer(id engine.ID, asset *engine.ConsumerAsset, entry []byte) StoredConsumer {
	c := StoredConsumer{ID: id, Asset: asset}
	if c.Entry, c.unsupported, c.Err = ReadConsumer(entry); c.Err != nil {
		c.Entry = nil
	}
	return c
}

// ReadConsumers decodes the entries of the consumers of a stream.
func ReadConsumers(asset *engine.StreamAsset, rt port.Runtime) (list []StoredConsumer) {
	asset.Consumers(func(c *engine.ConsumerAsset) { list = append(list, StoredConsumer{Asset: c}) })
	rt.Split(len(list), func(from, to int) {
		for i := from; i < to; i++ {
			c := list[i].Asset
			list[i] = ReadStoredConsumer(c.ID(), c, c.Meta())
		}
	})
	return list
}

// Served reports whether this version can read and serve the consumer.
func (c *StoredConsumer) Served() bool { return c.Err == nil && c.unsupported == "" }

// ErrUnsupported is the error of CheckSupported.
var ErrUnsupported = errors.New("a consumer needs a later version")

// CheckSupported fails if this version cannot serve one of the consumers.
func CheckSupported(consumers []StoredConsumer) error {
	for _, c := range consumers {
		if c.Err == nil && c.unsupported != "" {
			return fmt.Errorf("%w: %q: %s", ErrUnsupported, c.Entry.Config.Name, c.unsupported)
		}
	}
	return nil
}

// Survey finds the consumers that this version cannot serve. A single such consumer keeps the whole stream offline, because
// this version cannot tell which messages that consumer still needs.
func (s *Stored) Survey(rt port.Runtime) {
	s.consumers = ReadConsumers(s.Asset, rt)
	reasons := map[string]string{}
	first := ""
	for _, c := range s.consumers {
		if c.Err != nil || (c.Entry.Source != nil && c.unsupported == "") {
			continue
		}
		name := c.Entry.Config.Name
		reasons[name] = c.unsupported
		if c.unsupported != "" && (first == "" || name < first) {
			first = name
		}
	}
	if s.Offline = s.unsupported; s.Offline == "" && first != "" {
		s.Offline = fmt.Sprintf("stopped - unsupported consumer %q", first)
	}
	s.Consumers = nil
	if s.Offline != "" {
		s.Consumers = reasons
	}
}

// TakeConsumers returns the consumers that Survey has read, or nil. It forgets them, because
// they change once the stream is served.
func (s *Stored) TakeConsumers() []StoredConsumer {
	list := s.consumers
	s.consumers = nil
	return list
}

// ConsumerOffline returns the reason why a consumer of an offline stream is offline.
func (s *Stored) ConsumerOffline(name string) string { return cmp.Or(s.Consumers[name], "stopped") }

// Opening collects the streams of a data directory while the engine opens it. It keeps the entries
// that the engine has asked about, so that a start decodes each entry once.
type Opening struct {
	// Keys returns the keys of a stream's files.
	Keys func(account, stream string) []store.Key

	mu      sync.Mutex // guards entries
	entries map[engine.ID]decodedEntry
}

type decodedEntry struct {
	text        []byte
	entry       *StreamEntry
	unsupported string
}

// Options is the function for engine.Options.Stream. Any goroutine may call it.
func (o *Opening) Options(id engine.ID, text []byte) engine.StreamOptions {
	entry, unsupported, err := ReadStream(text)
	if err != nil {
		return engine.StreamOptions{}
	}
	o.mu.Lock()
	if o.entries == nil {
		o.entries = map[engine.ID]decodedEntry{}
	}
	o.entries[id] = decodedEntry{text, entry, unsupported}
	o.mu.Unlock()
	options := entry.Options(o.Keys(entry.Account, entry.Config.Name))
	if unsupported != "" { // no limit may remove messages of this stream
		options.Options = store.Options{}
	}
	return options
}

// Stream describes a stream that the engine has opened. It fails if the entry cannot be read.
func (o *Opening) Stream(asset *engine.StreamAsset, rt port.Runtime) (*Stored, error) {
	d := o.entries[asset.ID()]
	delete(o.entries, asset.ID())
	if d.entry == nil || !bytes.Equal(d.text, asset.Meta()) { // the log had a newer entry
		var err error
		if d.entry, d.unsupported, err = ReadStream(asset.Meta()); err != nil {
			return nil, err
		}
	}
	s := &Stored{Shard: asset.Shard().Index(), ID: asset.ID(), Asset: asset, Entry: d.entry, unsupported: d.unsupported}
	_, s.Bytes = asset.Messages.Held()
	s.Survey(rt)
	return s, nil
}

// Incomplete reports whether the stream is the remainder of an interrupted restore.
func (s *Stored) Incomplete() bool { return s.Entry.Restoring && s.unsupported == "" }

// Broken describes the streams that the engine could not open, ordered by id.
func Broken(e *engine.Engine, errs map[engine.ID]error) (list []*Stored) {
	for _, id := range slices.Sorted(maps.Keys(errs)) {
		text, parent := e.Meta(id)
		if parent != 0 {
			continue
		}
		if entry, _, err := ReadStream(text); err == nil && !entry.Restoring {
			s := &Stored{Shard: int(uint64(id) % uint64(len(e.Shards()))), ID: id, Entry: entry, Err: errs[id]}
			s.Fail(errs[id])
			list = append(list, s)
		}
	}
	return list
}

// Fail takes the stream offline, because it could not be opened or served.
func (s *Stored) Fail(err error) { s.Offline = "could not be recovered: " + err.Error() }
