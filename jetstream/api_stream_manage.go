package jetstream

import (
	"slices"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// configured parses a request with a stream configuration.
func configured(c *call) (any, *api.Error) {
	return api.DecodeStreamConfig(c.body, c.js.options.Strict)
}

var _ = serves(endpoint{
	name: "STREAM.CREATE", answer: "stream_create_response", args: 1,
	empty: func(r api.Response) any { return &api.StreamCreateResponse{Response: r} },
	read:  configured,
	serve: func(c *call) {
		r := c.request.(*api.StreamConfigRequest)
		if c.waitsFor(c.args[0]) {
			return
		}
		cfg, exists, err := c.acc.rules().CreateStream(c.args[0], r)
		if err != nil {
			c.fail(err)
			return
		}
		if exists {
			if f := c.offlineStream(); f != nil {
				c.refuseOffline(f)
			} else {
				c.created(c.acc.find([]byte(cfg.Name)))
			}
			return
		}
		if cfg.Storage != api.StorageMemory && c.js.engine.DiskFull() {
			c.fail(api.ErrStorageResourcesExceeded.Err())
			return
		}
		c.acc.make(cfg, func(s *Stream, err *api.Error) {
			if err != nil {
				c.fail(err)
				return
			}
			c.created(s)
		})
	},
})

// created answers with the present state of a stream.
func (c *call) created(s *Stream) {
	c.describe(s, func(info *api.StreamInfo) any {
		info.Domain = "" // nats-server has the domain only in other answers
		return &api.StreamCreateResponse{Response: c.response(), StreamInfo: info, DidCreate: true}
	})
}

// describe answers with information from the stream's shard.
func (c *call) describe(s *Stream, answer func(*api.StreamInfo) any) {
	s.do(func() {
		c.shard = s.shard
		if s.asset == nil || s.asset.gone {
			c.fail(api.ErrStreamNotFound.Err())
			return
		}
		info, err := s.asset.info(changed)
		if err != nil {
			c.fail(err)
			return
		}
		c.answer(answer(info))
	})
}

// waitsFor defers a call while the stream is being created, changed or deleted. The
// call runs again afterwards.
func (c *call) waitsFor(name string) bool {
	s := c.acc.changing[name]
	if s == nil {
		return false
	}
	if s.restoring != nil { // a restore may take hours
		c.fail(api.ErrStreamNameExistRestoreFailed.Err())
		return true
	}
	s.postpone(c)
	return true
}

// postpone lets a call wait until the change of the stream has ended.
func (s *Stream) postpone(c *call) {
	s.deferred = append(s.deferred, c)
	c.js.controller.count(c, 1)
}

// begin marks a stream as changing. end removes the mark and runs the deferred calls.
// Both run on the controller.
func (a *Account) begin(s *Stream) { a.changing[s.name] = s }

func (a *Account) end(s *Stream) {
	delete(a.changing, s.name)
	if a.limits.Load() == nil && a.streams[s.name] == s { // they were taken away meanwhile
		a.shelve(s)
	}
	calls := s.deferred
	s.deferred = nil
	for i, c := range calls {
		if next := a.changing[s.name]; next != nil && next.restoring == nil {
			next.deferred = append(calls[i:], next.deferred...) // each of them would be parsed only to wait again
			return
		}
		calls[i] = nil
		a.js.controller.count(c, -1)
		c.run()
	}
}

// make creates a stream with a complete configuration. done runs on the controller.
func (a *Account) make(cfg *api.StreamConfig, done func(*Stream, *api.Error)) {
	s := &Stream{acc: a, name: cfg.Name, shard: a.js.pick(), consumers: map[string]*Consumer{}}
	s.config.Store(cfg)
	a.begin(s)
	a.reserve(cfg, 1)
	a.set.Put(cfg, time.Time{}, "")
	finish := func(err *api.Error) {
		a.js.controller.do(func() {
			if err = a.admit(s, err); err != nil {
				done(nil, err)
			} else {
				done(s, nil)
				a.js.adviseStream(s, api.ActionCreated) // a stream may store this event, but the answer comes first
			}
			a.end(s)
		})
	}
	s.do(func() {
		s.created = time.Unix(0, s.shard.now).UTC()
		meta := &streamMeta{Account: a.name, Created: s.created, Config: *cfg}
		s.shard.engine.CreateStream(encodeMeta(meta), a.js.streamOptions(meta), func(asset *engine.StreamAsset, err error) {
			if err == nil {
				err = s.shard.adopt(s, asset, meta)
			}
			if err == nil {
				err = s.asset.follow()
			}
			if err != nil {
				finish(api.ErrStreamCreate.With("error creating store for stream: " + err.Error()))
				return
			}
			s.shard.after(func() { finish(nil) })
		})
	})
}

// admit starts serving a new stream, or forgets it if err is set.
func (a *Account) admit(s *Stream, err *api.Error) *api.Error {
	cfg := s.config.Load()
	if err == nil {
		err = s.join()
	}
	if err != nil {
		a.reserve(cfg, -1)
		a.set.Remove(cfg.Name)
		return err
	}
	a.set.Put(cfg, s.created, "")
	a.mu.Lock()
	a.streams[s.name] = s
	a.mu.Unlock()
	a.retryOrigins(s.name)
	return nil
}

// streamOptions returns the engine's options for a stream.
func (js *JetStream) streamOptions(meta *streamMeta) engine.StreamOptions {
	cfg := &meta.Config
	o := engine.StreamOptions{
		Memory: cfg.Storage == api.StorageMemory, Compress: cfg.Compression == api.CompressionS2,
		Options: store.Options{Limits: stream.Limits(cfg), FirstSeq: store.Seq(max(cfg.FirstSeq, 1))},
		Keys:    js.options.derive(meta.Account, cfg.Name),
	}
	if o.Memory {
		o.Options.Accounting = store.MemorySizes
	}
	return o
}

// adopt creates the streamAsset for a stream of the engine, which is new or from an
// earlier run.
func (s *shard) adopt(handle *Stream, asset *engine.StreamAsset, meta *streamMeta) error {
	core, err := stream.New(stream.Options{
		Config: &meta.Config, Messages: asset.Messages, Room: handle.room, Random: s.js.random, Batches: s.js.batches,
		MaxPayload: s.js.options.MaxPayload,
	}, s.now)
	if err != nil {
		return err
	}
	a := &streamAsset{
		handle: handle, shard: s, engine: asset, core: core, created: meta.Created,
		memory: meta.Config.Storage == api.StorageMemory, consumers: map[string]*consumerAsset{},
	}
	handle.asset, handle.created = a, meta.Created
	s.assets[asset.ID()] = a
	asset.Messages.Pace(a.pace)
	asset.Messages.Offload(a.aside)
	a.after(0)
	return nil
}

// join subscribes the stream to its subjects.
func (s *Stream) join() *api.Error {
	return s.rejoin(nil, s.config.Load().Subjects)
}

// rejoin replaces the stream's subscriptions. Subjects that stay keep their
// subscription.
func (s *Stream) rejoin(old, subjects []string) *api.Error {
	if s.leave == nil {
		s.leave = map[string]func(){}
	}
	for _, subject := range subjects {
		if s.leave[subject] != nil {
			continue
		}
		leave, err := s.acc.place.Join(subject, s)
		if err != nil {
			return api.ErrStreamInvalidConfig.WithError(err)
		}
		s.leave[subject] = leave
	}
	for _, subject := range old {
		if leave := s.leave[subject]; leave != nil && !slices.Contains(subjects, subject) {
			leave()
			delete(s.leave, subject)
		}
	}
	return nil
}

var _ = serves(endpoint{
	name: "STREAM.UPDATE", answer: "stream_update_response", args: 1,
	empty: func(r api.Response) any { return &api.StreamUpdateResponse{Response: r} },
	read:  configured,
	serve: func(c *call) {
		r := c.request.(*api.StreamConfigRequest)
		if c.waitsFor(c.args[0]) {
			return
		}
		cfg, err := c.acc.rules().UpdateStream(c.args[0], r)
		if err != nil {
			c.fail(err)
			return
		}
		s := c.acc.find([]byte(cfg.Name))
		old := s.config.Load()
		s.change(c, old, cfg)
	},
})

// change applies a new configuration, which has passed the rules, and answers c.
func (s *Stream) change(c *call, old, cfg *api.StreamConfig) {
	a := s.acc
	a.begin(s)
	a.reserve(old, -1)
	a.reserve(cfg, 1)
	a.set.Put(cfg, s.created, "")
	s.do(func() {
		asset := s.asset
		err := asset.core.Configure(cfg, s.shard.now, &s.shard.effects)
		asset.after(0)
		if err != nil {
			s.unchanged(c, old, cfg, err)
			return
		}
		asset.traceNew(func(err error) {
			if err == nil {
				err = asset.follow()
			}
			if err != nil {
				s.unchanged(c, old, cfg, err)
				return
			}
			s.changed(c, old, cfg)
		})
	})
}

// unchanged takes back what change has noted, and answers c with the error.
func (s *Stream) unchanged(c *call, old, cfg *api.StreamConfig, err error) {
	a := s.acc
	a.js.controller.do(func() {
		a.reserve(cfg, -1)
		a.reserve(old, 1)
		a.set.Put(old, s.created, "")
		c.fail(api.ErrStreamUpdate.WithError(err))
		a.end(s)
	})
}

// changed stores the new configuration and answers c. It runs on the shard.
func (s *Stream) changed(c *call, old, cfg *api.StreamConfig) {
	a, asset := s.acc, s.asset
	s.config.Store(cfg)
	s.shard.engine.UpdateStream(asset.engine, encodeMeta(&streamMeta{Account: a.name, Created: asset.created, Config: *cfg}))
	asset.after(0)
	s.shard.after(func() {
		a.js.controller.do(func() {
			if err := s.rejoin(old.Subjects, cfg.Subjects); err != nil {
				c.fail(err)
			} else {
				a.js.adviseStream(s, api.ActionModified)
				c.describe(s, func(info *api.StreamInfo) any {
					return &api.StreamUpdateResponse{Response: c.response(), StreamInfo: info}
				})
			}
			a.end(s)
		})
	})
}

var _ = serves(endpoint{
	name: "STREAM.DELETE", answer: "stream_delete_response", args: 1,
	empty: func(r api.Response) any { return &api.SuccessResponse{Response: r} },
	read:  bare,
	serve: func(c *call) {
		if c.waitsFor(c.args[0]) {
			return
		}
		s := c.acc.find([]byte(c.args[0]))
		if s == nil {
			c.fail(api.ErrStreamNotFound.Err())
			return
		}
		s.delete(func() { c.answer(&api.SuccessResponse{Response: c.response(), Success: true}) })
	},
})

// delete deletes a stream with its data. done runs on the controller.
func (s *Stream) delete(done func()) {
	a := s.acc
	a.begin(s)
	for _, leave := range s.leave {
		leave()
	}
	s.leave = nil
	a.mu.Lock()
	delete(a.streams, s.name)
	a.mu.Unlock()
	a.reserve(s.config.Load(), -1)
	a.set.Remove(s.name)
	s.do(func() {
		s.asset.delete()
		s.shard.after(func() {
			a.js.controller.do(func() {
				a.js.adviseStream(s, api.ActionDeleted)
				done()
				a.end(s)
			})
		})
	})
}

// retire stops serving the stream, which stays as it is.
func (a *streamAsset) retire() {
	if a.gone {
		return
	}
	for _, c := range a.consumers {
		// A consumer that stopped is told by Failed.
		_ = c.core.Commit()
		c.end("Server Shutdown")
	}
	for _, o := range a.origins {
		o.end(true)
	}
	a.gone = true
	a.shard.disarm(&a.timer)
	delete(a.shard.assets, a.engine.ID())
	a.holds(0)
}

// delete removes the stream from the engine, and ends the pull requests that
// wait.
func (a *streamAsset) delete() {
	for _, c := range a.consumers {
		c.adviseAction(api.EventConsumerDeleted, api.ActionDeleted)
		c.end("Consumer Deleted")
	}
	for _, o := range a.origins {
		o.end(true)
	}
	a.gone = true
	a.shard.disarm(&a.timer)
	for _, id := range a.shard.js.lostOf(a.engine.ID()) {
		a.shard.js.forgive(id)
	}
	a.shard.js.forgive(a.engine.ID())
	delete(a.shard.assets, a.engine.ID())
	a.holds(0)
	a.shard.engine.DeleteStream(a.engine)
}
