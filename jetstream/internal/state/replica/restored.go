package replica

import (
	"errors"
	"io"

	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/store"
)

// WantsMemory reports whether a restore has stored the stream on disk only so that it can be loaded into memory.
func (s *Stored) WantsMemory() bool {
	return s.Entry.InMemory != nil && s.Entry.ID == 0 && s.Offline == "" && s.Asset != nil
}

// LoadIntoMemory replaces such a stream by a copy in memory. It reads the disk, so the engine must not have started. The
// files stay until DropFiles, in case the server stops before it serves the stream. After an error, s is unchanged.
func (s *Stored) LoadIntoMemory(rt port.Runtime) (err error) {
	shard := s.Asset.Shard()
	entry := &StreamEntry{Account: s.Entry.Account, Created: s.Entry.Created, Config: *s.Entry.InMemory}
	var asset *engine.StreamAsset
	Create(shard, entry, nil, func(made *engine.StreamAsset, failed error) {
		asset = made
		err = failed
	})
	if err != nil {
		return err
	}
	err = copyMessages(asset.Messages, s.Asset.Messages)
	s.Asset.Consumers(func(c *engine.ConsumerAsset) {
		made, failed := shard.CreateMemoryConsumer(asset, c.Meta())
		if failed == nil {
			failed = made.State.Replace(new(c.State.Whole()))
		}
		err = errors.Join(err, failed)
	})
	if err != nil {
		shard.DeleteStream(asset)
		return err
	}
	s.files = s.Asset
	s.ID = asset.ID()
	s.Asset = asset
	s.Entry = entry
	s.Survey(rt)
	return nil
}

func copyMessages(target, source *store.Messages) (err error) {
	pin := source.Pin(0)
	defer pin.Release()
	var list []store.Message
	var buf []byte
	for err == nil {
		list, buf, err = pin.NextMessages(list[:0], buf)
		for i := 0; i < len(list) && err == nil; i++ {
			err = target.AppendAt(&list[i])
		}
	}
	if err != io.EOF {
		return err
	}
	_, last := source.Bounds()
	if _, reached := target.Bounds(); reached < last {
		return target.Skip(last, source.LastTime())
	}
	return nil
}

// DropFiles deletes the files from which LoadIntoMemory has read the stream, if there are any. It runs on the shard.
func (s *Stored) DropFiles() {
	if s.files != nil {
		s.files.Shard().DeleteStream(s.files)
		s.files = nil
	}
}
