package leader

import (
	"sync/atomic"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
)

// putConsumer creates or changes a consumer. cfg is complete and validated.
func (s *Stream) putConsumer(name string, cfg *api.ConsumerConfig) (*Consumer, *api.Error) {
	c := s.consumers[name]
	if err := s.checkQueueing(cfg, c); err != nil {
		return nil, err
	}
	if c == nil {
		if err := s.checkDefinitions(cfg, nil); err != nil {
			return nil, err
		}
		return s.createConsumer(cfg)
	}
	if !c.config.Equal(cfg) || (c.queue == nil && usesQueueing(cfg)) {
		if err := s.checkDefinitions(cfg, c.config); err != nil {
			return nil, err
		}
		if err := c.update(cfg); err != nil {
			return nil, err
		}
	}
	if cfg.Sourcing { // a mirror or source asks again, and counts deliveries from the start
		c.reset(0)
	}
	return c, nil
}

func (s *Stream) createConsumer(cfg *api.ConsumerConfig) (*Consumer, *api.Error) {
	if err := s.checkLost(cfg); err != nil {
		return nil, err
	}
	entry := replica.ConsumerEntry{Created: time.Unix(0, s.set.now).UTC(), Config: *cfg}
	if usesQueueing(cfg) {
		entry.Level = uint32(peers.LevelQueues)
	}
	c, err := s.defineConsumer(cfg, entry)
	if err != nil {
		return nil, api.ErrConsumerStoreFailed.WithError(err)
	}
	s.deleteLost(cfg.Name)
	c.warnOfIdleSettings()
	c.adviseAction(api.EventConsumerCreated, api.ActionCreated)
	return c, nil
}

// defineConsumer stores and starts a new consumer. It sets the start of the entry.
func (s *Stream) defineConsumer(cfg *api.ConsumerConfig, entry replica.ConsumerEntry) (*Consumer, error) {
	settings := s.settings(cfg)
	start, err := consumer.Begin(&s.rules.Messages().Queries, settings.Filter, deliverPolicies[cfg.DeliverPolicy],
		store.Seq(cfg.OptStartSeq), settings.NotBefore)
	if err != nil {
		return nil, err
	}
	entry.Start = start
	asset, err := s.journal.DefineConsumer(&entry)
	if err != nil {
		return nil, err
	}
	c, err := s.startConsumer(asset, &entry, cfg, true)
	if err != nil {
		s.journal.DeleteConsumer(asset.ID())
	}
	return c, err
}

// Inherit recreates the consumers that a stream had before it lost its messages.
func (s *Stream) Inherit(entries []*replica.ConsumerEntry) {
	for _, e := range entries {
		if _, err := s.defineConsumer(&e.Config, *e); err != nil {
			s.env.Log.Errorf("JetStream cannot create consumer %q of stream %q again: %v", e.Config.Name, s.handle.Name, err)
		}
	}
}

// startConsumer serves a consumer that is new, or from an earlier run. cfg equals entry.Config; the
// consumer keeps only cfg.
func (s *Stream) startConsumer(asset *engine.ConsumerAsset, entry *replica.ConsumerEntry, cfg *api.ConsumerConfig,
	isNew bool) (*Consumer, error) {
	c := &Consumer{set: s.set, stream: s, asset: asset, config: cfg, created: entry.Created}
	c.handle = &directory.Consumer{Name: cfg.Name, Hidden: cfg.Direct, Acks: cfg.AckPolicy != api.AckNone, State: c}
	c.timer = timers.New(c)
	c.scoped = s.scopesAcks(cfg)
	c.readQueueing()
	o := consumer.Options{
		Name: cfg.Name, Config: c.settings(), Start: entry.Start, Messages: &s.rules.Messages().Queries,
		State: asset.State, Port: c, Fresh: isNew,
	}
	if s.activity != nil {
		o.LastDelivery, o.LastAck = s.activity.Activity(asset)
	}
	c.rules = consumer.New(o, s.set.now)
	if until := cfg.PauseUntil; until != nil {
		c.rules.Pause(nanos.Of(*until), s.set.now)
	}
	s.spendOnFilters(cfg)
	var err error
	if c.member, err = s.rules.Add(c, cfg.Filters(), c.handle.Hidden, s.set.now); err != nil {
		return nil, err
	}
	s.consumers[cfg.Name] = c
	if cfg.IsPush() {
		s.pushConsumers++
	}
	s.visible = nil
	s.handle.AddConsumer(c.handle)
	if c.level() > entry.Level {
		c.saveEntry()
	}
	c.recount()
	if cfg.Direct || cfg.Sourcing {
		expectFlowEarly(c)
	}
	c.watch()
	c.markDirty()
	c.wake()
	return c, nil
}

// watch observes whether there are subscribers to the deliver subject.
func (c *Consumer) watch() {
	if c.unwatch != nil {
		c.unwatch()
		c.unwatch = nil
	}
	subject, group := c.config.DeliverSubject, c.config.DeliverGroup
	if subject == "" {
		return
	}
	s := c.stream
	listening := new(atomic.Bool)
	watching := new(atomic.Bool)
	look := func() {
		if !c.gone && c.config.DeliverSubject == subject && c.config.DeliverGroup == group {
			c.rules.Clients().Interest(listening.Load(), s.env.LoopOf(subject), c.set.now)
		}
	}
	c.unwatch = s.handle.Account.Namespace.Watch(subject, group, func(now bool) { // on any goroutine
		listening.Store(now)
		if watching.Load() {
			s.host.Do(func() {
				look()
				c.wake()
				c.afterChange()
			})
		}
	})
	watching.Store(true)
	look()
}

// update applies a new configuration, which has been validated.
func (c *Consumer) update(cfg *api.ConsumerConfig) *api.Error {
	s := c.stream
	if err := s.checkLost(cfg); err != nil {
		return err
	}
	if err := c.checkRefilter(cfg); err != nil {
		return err
	}
	s.spendOnFilters(cfg)
	// The new entry has the consumer's position. Without the pending messages below that position, a
	// restart would skip them.
	if err := c.rules.Commit(); err != nil {
		return api.ErrStreamStoreFailed.WithError(err)
	}
	if err := s.rules.Refilter(c.member, cfg.Filters(), s.set.now); err != nil {
		return api.ErrConsumerCreate.WithError(err)
	}
	old := c.config
	c.config = cfg
	c.scoped = s.scopesAcks(cfg)
	c.readQueueing()
	c.warnOfIdleSettings()
	c.refreshSettings()
	if c.queue != nil { // the stored keys must not outlive the configuration that has made them
		c.queue.sender.forgetCounts()
		_ = c.rules.Commit() // the engine reports a consumer that has stopped
	}
	if cfg.DeliverSubject != old.DeliverSubject || cfg.DeliverGroup != old.DeliverGroup {
		c.watch()
	}
	c.saveEntry()
	c.markDirty()
	c.wake()
	return nil
}

// reset forgets the pending messages and continues at seq; 0 is the message after the ack floor.
// It returns the sequence at which the consumer continues.
func (c *Consumer) reset(seq store.Seq) store.Seq {
	c.collect()
	seq = c.rules.Reset(seq, c.set.now)
	c.stream.rules.Moved(c.member)
	c.saveEntry()
	c.markDirty()
	c.wake()
	return seq
}

func (c *Consumer) saveEntry() {
	c.stream.journal.RedefineConsumer(c.asset,
		&replica.ConsumerEntry{Created: c.created, Config: *c.config, Start: c.rules.Start(), Level: c.level()})
}

// pause stops deliveries until a time. nil, or a time in the past, ends the pause.
func (c *Consumer) pause(until *time.Time) {
	cfg := *c.config
	same := cfg.PauseUntil == until || (cfg.PauseUntil != nil && until != nil && until.Equal(*cfg.PauseUntil))
	cfg.PauseUntil = until
	cfg.SetLevel()
	c.config = &cfg
	at := int64(0)
	if until != nil {
		at = nanos.Of(*until)
	}
	c.rules.Pause(at, c.set.now)
	c.saveEntry()
	c.stream.consumerChanged(cfg.Name, &cfg)
	if !same {
		c.advisePause()
	}
}

// delete ends the consumer and removes its data.
func (c *Consumer) delete() {
	s := c.stream
	c.reportEnd("it was deleted")
	c.adviseAction(api.EventConsumerDeleted, api.ActionDeleted)
	c.end(textDeleted)
	s.consumerDeleted(c.config)
	delete(s.consumers, c.handle.Name)
	if c.config.IsPush() {
		s.pushConsumers--
	}
	s.visible = nil
	s.handle.RemoveConsumer(c.handle.Name)
	_ = s.rules.Drop(c.member, c.set.now, &c.set.effects) // the engine reports a stream that has stopped
	c.set.shared.Health.Clear(c.asset.ID())
	s.journal.DeleteConsumer(c.asset.ID())
}

// end answers all waiting requests with text, and stops everything that the consumer has started.
func (c *Consumer) end(text string) {
	c.rules.Close(409, text, text == textShutdown)
	c.gone = true
	if c.queue != nil {
		c.queue.sender.close()
		c.queue.redrives.end(text)
	}
	c.recount()
	c.dropFetch()
	c.flow.close()
	c.set.timers.Disarm(&c.timer)
	if c.unwatch != nil {
		c.unwatch()
	}
}
