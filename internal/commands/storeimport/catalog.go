package storeimport

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"peregrine/internal/formats/catalog"
	"peregrine/internal/formats/natsstate"
	"peregrine/internal/vfs"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
)

// Configurations are text here, so that members which this version does not know are kept.
type (
	streamEntry   = catalog.Stream[json.RawMessage]
	consumerEntry = catalog.Consumer[json.RawMessage]
)

// noLimits are the limits of a stream until its messages are verified.
var noLimits = store.Limits{IgnoreTTL: true}

// openEngine opens the data directory with the server's keys. The log stays small, because it gets no
// messages.
func (c *conversion) openEngine(target vfs.FS) (*engine.Engine, *engine.Report, error) {
	return engine.Open(target, engine.Options{
		Keys: c.Server.CatalogKeys(), RoomBytes: new(int64(64 << 20)), ScrubRate: -1,
		Stream: func(_ engine.ID, entry []byte) engine.StreamOptions {
			return engine.StreamOptions{Keys: c.Server.KeysOf(entry)}
		},
		Consumer: func(_, _ engine.ID, entry []byte) []store.Key { return c.Server.KeysOf(entry) },
	})
}

// create makes the data directory with empty streams and their consumers.
func (c *conversion) create(ctx context.Context, target vfs.FS) error {
	e, _, err := c.openEngine(target)
	if err != nil {
		return err
	}
	e.Start(nil)
	made := make(chan error)
	for _, p := range c.plans {
		if err = c.progress(ctx, "creating", p)(0); err != nil {
			break
		}
		e.Shards()[0].Do(func(s *engine.Shard) {
			o := engine.StreamOptions{Options: store.Options{Limits: noLimits}, Keys: c.Server.KeysOf(p.entry)}
			s.CreateStream(p.entry, o, func(st *engine.StreamAsset, err error) {
				if err == nil {
					p.id, err = st.ID(), createConsumers(s, st, p)
				}
				made <- err
			})
		})
		if err = <-made; err != nil {
			break
		}
	}
	return errors.Join(err, e.Close())
}

func createConsumers(s *engine.Shard, st *engine.StreamAsset, p *plan) error {
	for _, plan := range p.consumers {
		entry, err := catalog.Encode(&plan.entry)
		if err != nil {
			return err
		}
		asset, err := s.CreateConsumer(st, entry)
		if err != nil {
			return err
		}
		plan.id = asset.ID()
		if err := asset.State.Replace(&plan.state); err != nil {
			return err
		}
	}
	return nil
}

// errVerify means that the disk does not return what was written.
var errVerify = errors.New("what was read back differs from what was written")

// check opens the data directory as a start does, and compares it with the plans. The engine is not
// started, so no message expires.
func (c *conversion) check(target vfs.FS) error {
	e, report, err := c.openEngine(target)
	if err != nil {
		return err
	}
	for _, broken := range report.Broken {
		err = broken
	}
	if err == nil && (report.Streams != len(c.plans) || len(report.Stores)+len(report.Lacking)+len(report.Quarantined) > 0) {
		err = errVerify
	}
	for _, p := range c.plans {
		if err != nil {
			break
		}
		if err = checkStream(e.Shards()[0], p); err != nil {
			err = fmt.Errorf("stream %q: %w", p.title(), err)
		}
	}
	return errors.Join(err, e.Close())
}

func checkStream(s *engine.Shard, p *plan) error {
	st := s.Stream(p.id)
	if st == nil || !bytes.Equal(st.Meta(), p.entry) || st.Messages.Limits() != p.limits() {
		return errVerify
	}
	if state, err := st.Messages.State(); err != nil || state != p.result {
		return errors.Join(errVerify, err)
	}
	for _, plan := range p.consumers {
		asset := s.Consumer(plan.id)
		if asset == nil || !plan.state.Equal(new(asset.State.Whole())) {
			return errVerify
		}
		if plan.config == nil {
			continue
		}
		if err := settle(s, asset, plan); err != nil {
			return err
		}
	}
	st.Messages.ShedColumns()
	return nil
}

// settle makes the few changes to a consumer that depend on the messages of its stream.
func settle(s *engine.Shard, asset *engine.ConsumerAsset, plan *consumerPlan) error {
	msgs := asset.Stream().Messages
	natsstate.SettleMissing(asset.State, msgs)
	if plan.unplaced {
		first, err := natsstate.Beginning(natsstate.Stored{Messages: msgs}, plan.config, plan.entry.Created)
		if err != nil {
			return err
		}
		at := store.Position{Stream: store.Seq(max(first, 1) - 1)}
		asset.State.Stand(at, at)
	}
	start, err := natsstate.StartOf(msgs, plan.config, plan.entry.Created, asset.State.Delivered())
	if err != nil {
		return err
	}
	if start != plan.entry.Start {
		plan.entry.Start = start
		entry, err := catalog.Encode(&plan.entry)
		if err != nil {
			return err
		}
		s.UpdateConsumer(asset, entry)
	}
	return asset.State.Commit()
}
