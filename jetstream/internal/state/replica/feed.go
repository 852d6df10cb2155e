package replica

import (
	"peregrine/internal/formats/feed"
	"peregrine/internal/formats/natsstate"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/origin"
	"peregrine/jetstream/store"
)

// EndFeed stores the last sequence and the consumers of a feed, and the positions of its sources.
func (j *Journal) EndFeed(cfg *api.StreamConfig, end *feed.End, consumers []*feed.Consumer) error {
	// even an empty stream has a last timestamp
	if _, last := j.Messages().Bounds(); uint64(last) < end.State.LastSeq && end.State.LastTime.Unix() > 0 {
		if err := j.Messages().Skip(store.Seq(end.State.LastSeq), nanos.Of(end.State.LastTime)); err != nil {
			return err
		}
	}
	for _, c := range consumers {
		at := store.Position{Delivery: store.DeliverySeq(c.State.Delivered.Consumer), Stream: store.Seq(c.State.Delivered.Stream)}
		start, err := natsstate.StartOf(j.Messages(), c.Config, c.Created, at)
		if err == nil {
			err = j.restoreConsumer(cfg, &ConsumerEntry{Created: c.Created.UTC(), Config: *c.Config, Start: start}, c.State)
		}
		if err != nil {
			return err
		}
	}
	for _, source := range cfg.Sources {
		index := origin.IndexName(source)
		position := SourcePosition{Origin: end.Origins[index], Seq: end.Sources[index]}
		if err := j.restoreSource(index, position, end.State.LastSeq); err != nil {
			return err
		}
	}
	return nil
}
