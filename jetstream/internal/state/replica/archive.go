package replica

import (
	"time"

	"peregrine/internal/formats/catalog"
	"peregrine/internal/formats/idlist"
	"peregrine/internal/formats/natsstate"
	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// RestoreMessages stores messages of an archive. It skips messages whose TTL has expired, unless they may need a delete marker.
func (j *Journal) RestoreMessages(cfg *api.StreamConfig, msgs []store.Message, now int64) error {
	for i := range msgs {
		m := &msgs[i]
		m.TTL = catalog.StoredTTL(m.Header)
		expired := m.TTL != 0 && m.TTL != store.TTLNever && m.Time < now-int64(m.TTL)*int64(time.Second)
		if expired && cfg.AllowMsgTTL && cfg.SubjectDeleteMarkerTTL == 0 {
			continue
		}
		if err := j.Messages().AppendAt(m); err != nil {
			return err
		}
	}
	return nil
}

// RestoreConsumer stores a consumer of an archive.
func (j *Journal) RestoreConsumer(cfg *api.StreamConfig, c *backup.Consumer, created time.Time) error {
	return j.restoreConsumer(cfg, &ConsumerEntry{Created: created, Config: *c.Config}, c.State)
}

// restoreConsumer stores a consumer. state may be nil.
func (j *Journal) restoreConsumer(cfg *api.StreamConfig, entry *ConsumerEntry, state *backup.ConsumerState) error {
	asset, err := j.DefineConsumer(entry)
	if err != nil || state == nil {
		return err
	}
	whole := natsstate.Import(state, natsstate.HoldsSpent(cfg, &entry.Config))
	if err := asset.State.Replace(&whole); err != nil || state.Whole != nil {
		return err
	}
	natsstate.SettleMissing(asset.State, j.Messages())
	return asset.State.Commit()
}

// CompleteRestore gives the store the bounds of the archive and the limits of the stream. Then it
// stores entry as that of a complete stream.
func (j *Journal) CompleteRestore(entry *StreamEntry, archive *backup.Reader) error {
	msgs := j.Messages()
	last := store.Seq(archive.State.LastSeq)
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
	if err := j.restoreSources(&entry.Config, archive); err != nil {
		return err
	}
	if err := j.restoreIDs(archive.IDs); err != nil {
		return err
	}
	entry.Restoring = false
	j.Configure(entry)
	return nil
}

// restoreIDs stores the ids that the stream cannot learn from its messages, and the losses, whose sequence is 0.
func (j *Journal) restoreIDs(lists [][]byte) error {
	var removed idlist.Newest
	_, last := j.Messages().Bounds()
	for _, list := range lists {
		for id := range idlist.All(list) {
			if id.Seq <= last && (id.Seq == 0 || idlist.IsUnmarkedCopy(id.ID) || j.Messages().Missing(id.Seq)) {
				removed.Add(id)
			}
		}
	}
	if len(removed.Lists) == 0 {
		return nil
	}
	asset, err := j.DefineConsumer(new(ConsumerEntry(idlist.Entry[api.ConsumerConfig]())))
	if err != nil {
		return err
	}
	return asset.State.Replace(new(idlist.State(removed.Lists)))
}
