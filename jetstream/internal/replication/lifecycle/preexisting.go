package lifecycle

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"peregrine/internal/formats/natsstate"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/joining"
	"peregrine/jetstream/internal/state/replica"
)

// This file has the streams that a server had before it joined its cluster. Their entries have no id. Cluster implements
// metagroup.PreexistingStreams; the controller calls these methods, and their callbacks run on it.

// keepUnoffered registers such a stream at startup.
func (c *Cluster) keepUnoffered(found *replica.Stored) {
	if found.Asset != nil && found.Incomplete() {
		c.shards[found.Shard].DeleteStored(found, func() {})
	} else {
		c.unoffered = append(c.unoffered, found)
	}
}

// Unoffered returns those streams, once.
func (c *Cluster) Unoffered() []*replica.Stored {
	list := c.unoffered
	c.unoffered = nil
	return list
}

// ReadConsumers returns the consumers of a stream, without the positions of its sources.
func (c *Cluster) ReadConsumers(stored *replica.Stored, done func([]joining.Consumer)) {
	s := c.shards[stored.Shard]
	s.Do(func() {
		var list []joining.Consumer
		for _, found := range s.consumersOf(stored) {
			list = append(list, joining.Consumer{Name: found.Entry.Config.Name, Entry: slices.Clone(found.Asset.Meta()),
				State: found.Asset.State.Whole()})
		}
		s.toController(func() { done(list) })
	})
}

func (s *shard) consumersOf(stored *replica.Stored) []replica.StoredConsumer {
	list := slices.DeleteFunc(replica.ReadConsumers(stored.Asset, s.Env()),
		func(c replica.StoredConsumer) bool { return c.Err != nil || c.Entry.Source != nil })
	slices.SortFunc(list, func(a, b replica.StoredConsumer) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// SetConsumers gives a stream exactly these consumers. done runs when that is durable. A consumer that the stream has
// already is changed in place, so that a crash cannot lose its only state.
func (c *Cluster) SetConsumers(stored *replica.Stored, list []joining.Consumer, done func(error)) {
	s := c.shards[stored.Shard]
	s.Do(func() {
		old := map[string]*engine.ConsumerAsset{}
		wanted := map[string]bool{}
		for _, consumer := range list {
			wanted[consumer.Name] = true
		}
		for _, found := range s.consumersOf(stored) {
			if name := found.Entry.Config.Name; wanted[name] {
				old[name] = found.Asset
			} else {
				s.Engine().DeleteConsumer(found.Asset)
			}
		}
		var err error
		for i := 0; i < len(list) && err == nil; i++ {
			err = s.setConsumer(stored, old[list[i].Name], &list[i])
		}
		s.AfterSync(func() {
			err := cmp.Or(err, s.Engine().Err())
			s.toController(func() { done(err) })
		})
	})
}

// setConsumer stores one consumer. asset is nil if the stream does not have it.
func (s *shard) setConsumer(stream *replica.Stored, asset *engine.ConsumerAsset, c *joining.Consumer) error {
	entry, _, err := replica.ReadConsumer(c.Entry)
	switch {
	case err != nil:
	case entry.Config.Name != c.Name || entry.Source != nil:
		err = fmt.Errorf("the entry of the consumer %q has another name", c.Name)
	case asset == nil:
		asset, err = s.Engine().CreateConsumer(stream.Asset, c.Entry)
	case !bytes.Equal(asset.Meta(), c.Entry):
		s.Engine().UpdateConsumer(asset, c.Entry)
	}
	if err != nil {
		return err
	}
	if err := asset.State.Replace(&c.State); err != nil || stream.Entry.Config.Retention != api.RetentionWorkQueue {
		return err
	}
	return natsstate.RemoveFinished(stream.Asset.Messages, &entry.Config, asset.State)
}

// Adopt makes a stream the data of an assignment. Open must follow. The new entry precedes all later records of the stream
// in the log. If a crash loses it, the stream is adopted again.
func (c *Cluster) Adopt(stored *replica.Stored, id assignment.ID) {
	s := c.shards[stored.Shard]
	entry := *stored.Entry
	entry.ID, entry.Revision = uint64(id), 1
	c.homes[id] = s
	s.Do(func() {
		stored.DropFiles()
		s.Engine().UpdateStream(stored.Asset, entry.Encode())
		s.withData(id, func(d *streamData) { d.asset = stored.Asset })
	})
}

// Discard deletes a stream.
func (c *Cluster) Discard(stored *replica.Stored, done func()) {
	s := c.shards[stored.Shard]
	s.Post(func() { s.ClearHealth(stored.ID) })
	s.DeleteStored(stored, done)
}
