package replica

import (
	"maps"
	"math"
	"slices"
	"time"

	"peregrine/internal/formats/catalog"
	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/internal/nanos"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// ArchiveConsumer converts the state of a consumer for an archive whose last sequence is last.
func ArchiveConsumer(st *store.ConsumerState, last uint64) *backup.ConsumerState {
	position := func(p store.Position) backup.Position {
		return backup.Position{Consumer: uint64(p.Delivery), Stream: min(uint64(p.Stream), last)}
	}
	c := &backup.ConsumerState{Delivered: position(st.Delivered()), AckFloor: position(st.AckFloor())}
	if st.AttributeBytes() > 0 {
		c.Delivered.Stream, c.AckFloor.Consumer, c.Whole = c.AckFloor.Stream, c.Delivered.Consumer, new(st.Whole())
		return c
	}
	st.Each(func(p store.PendingMessage) bool {
		if uint64(p.Stream) > last {
			return true
		}
		if c.Pending == nil {
			c.Pending, c.Redelivered = map[uint64]backup.Pending{}, map[uint64]uint64{}
		}
		c.Pending[uint64(p.Stream)] = backup.Pending{Sequence: uint64(p.Delivery), Timestamp: p.Time}
		if p.Deliveries > 1 {
			c.Redelivered[uint64(p.Stream)] = uint64(p.Deliveries - 1)
		}
		return true
	})
	return c
}

// RestoreMessages stores messages of an archive. It skips messages whose time to live is over.
func (j *Journal) RestoreMessages(cfg *api.StreamConfig, msgs []store.Message, now int64) error {
	for i := range msgs {
		m := &msgs[i]
		m.TTL = catalog.StoredTTL(m.Header)
		if cfg.AllowMsgTTL && m.TTL != 0 && m.TTL != store.TTLNever && m.Time < now-int64(m.TTL)*int64(time.Second) {
			continue
		}
		if err := j.Messages().AppendAt(m); err != nil {
			return err
		}
	}
	return nil
}

// RestoreConsumer stores a consumer of an archive.
func (j *Journal) RestoreConsumer(c *backup.Consumer, created time.Time) error {
	return j.restoreConsumer(c, &ConsumerEntry{Created: created, Config: *c.Config})
}

func (j *Journal) restoreConsumer(c *backup.Consumer, entry *ConsumerEntry) error {
	asset, err := j.DefineConsumer(entry)
	if err != nil || c.State == nil {
		return err
	}
	if c.State.Whole != nil {
		return asset.State.Replace(c.State.Whole)
	}
	position := func(p backup.Position) store.Position {
		return store.Position{Delivery: store.DeliverySeq(p.Consumer), Stream: store.Seq(p.Stream)}
	}
	for _, seq := range slices.Sorted(maps.Keys(c.State.Pending)) {
		p := c.State.Pending[seq]
		asset.State.Put(store.PendingMessage{
			Stream: store.Seq(seq), Delivery: store.DeliverySeq(p.Sequence), Time: p.Timestamp,
			Deliveries: uint32(min(c.State.Redelivered[seq]+1, math.MaxUint32)),
		})
	}
	asset.State.Stand(position(c.State.Delivered), position(c.State.AckFloor))
	return asset.State.Commit()
}

// CompleteRestore gives the store the bounds of the archive and the limits of the stream. Then it
// stores entry as that of a complete stream.
func (j *Journal) CompleteRestore(entry *StreamEntry, archive *backup.Reader) error {
	msgs, last := j.Messages(), store.Seq(archive.State.LastSeq)
	if err := msgs.RemoveSet(&archive.Gone); err != nil {
		return err
	}
	if held, _ := msgs.Held(); held == 0 {
		if _, err := msgs.Compact(max(last+1, store.Seq(entry.Config.FirstSeq))); err != nil {
			return err
		}
	} else if _, have := msgs.Bounds(); have < last {
		if err := msgs.Skip(last, nanos.Of(archive.State.LastTime)); err != nil {
			return err
		}
	}
	if err := msgs.SetLimits(stream.Limits(&entry.Config)); err != nil {
		return err
	}
	entry.Restoring = false
	j.Configure(entry)
	return nil
}
