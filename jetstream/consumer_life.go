package jetstream

import (
	"reflect"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/nanos"
	"peregrine/jetstream/store"
)

// settings converts a configuration for package consumer. Most consumers of a stream have the same
// settings but for their names, and share them.
func (a *streamAsset) settings(c *api.ConsumerConfig) *consumer.Config {
	stream := a.core.Config()
	s := &consumer.Config{
		Stream: a.handle.name, Filter: store.NewFilter(filtersOf(c)...),
		AckWait: c.AckWait, Backoff: c.Backoff, MaxDeliver: max(c.MaxDeliver, 0), MaxAckPending: max(c.MaxAckPending, 0),
		HeadersOnly: c.HeadersOnly, Inactive: inactive(c), HoldsSpent: stream.Retention != api.RetentionLimits,
		Original:       c.ReplayPolicy == api.ReplayOriginal,
		DeliverSubject: c.DeliverSubject, DeliverGroup: c.DeliverGroup, Heartbeat: c.Heartbeat, FlowControl: c.FlowControl,
		RateBits: c.RateLimit, BurstBytes: a.burst(),
		MaxWaiting: c.MaxWaiting, MaxRequestBatch: c.MaxRequestBatch, MaxRequestExpires: c.MaxRequestExpires, MaxRequestMaxBytes: c.MaxRequestMaxBytes,
		Groups: c.PriorityGroups, PriorityTimeout: c.PinnedTTL,
	}
	s.Domain, s.AccountHash = a.ackScope()
	switch c.AckPolicy {
	case api.AckAll:
		s.Ack = consumer.AckAll
	case api.AckExplicit:
		s.Ack = consumer.AckExplicit
	case api.AckFlowControl:
		s.Ack = consumer.AckFlow
	}
	switch c.PriorityPolicy {
	case api.PriorityOverflow:
		s.Priority = consumer.PriorityOverflow
	case api.PriorityPinnedClient:
		s.Priority = consumer.PriorityPinned
	case api.PriorityPrioritized:
		s.Priority = consumer.PriorityLevels
	}
	s.SamplePercent = samplePercent(c.SampleFrequency)
	if a.common == nil || !reflect.DeepEqual(a.common, s) {
		a.common = s
	}
	return a.common
}

// inactive returns the time after which an unused consumer is deleted. For a pull consumer
// it is a little longer than configured, so that clients which pull exactly that often are not
// too late. The default has this grace for a push consumer too.
func inactive(c *api.ConsumerConfig) time.Duration {
	const grace = 500 * time.Millisecond
	switch {
	case c.InactiveThreshold <= 0:
		return 0
	case c.IsPush() && (c.Durable != "" || c.InactiveThreshold != api.DefaultInactiveThreshold):
		return c.InactiveThreshold
	}
	return time.Duration(nanos.Add(int64(c.InactiveThreshold), grace))
}

// samplePercent parses the percentage of acknowledgements to measure, with or without %.
func samplePercent(text string) int {
	n, _ := strconv.Atoi(strings.TrimSuffix(text, "%"))
	return n
}

// burst returns the bytes that a rate limit allows at once: the size of the largest
// message.
func (a *streamAsset) burst() int {
	if n := a.core.Config().MaxMsgSize; n > 0 {
		return int(n)
	}
	if n := a.shard.js.options.MaxPayload; n > 0 {
		return n
	}
	return 1 << 20
}

var deliverPolicies = map[api.DeliverPolicy]consumer.DeliverPolicy{
	api.DeliverAll: consumer.DeliverAll, api.DeliverLast: consumer.DeliverLast, api.DeliverNew: consumer.DeliverNew,
	api.DeliverByStartSequence: consumer.DeliverFromSequence, api.DeliverByStartTime: consumer.DeliverFromTime,
	api.DeliverLastPerSubject: consumer.DeliverLastPerSubject,
}

// add creates a consumer with a complete configuration.
func (a *streamAsset) add(cfg *api.ConsumerConfig) (*consumerAsset, *api.Error) {
	if err := a.checkLost(cfg); err != nil {
		return nil, err
	}
	s := a.shard
	settings := a.settings(cfg)
	var at int64
	if cfg.OptStartTime != nil {
		at = nanos.Of(*cfg.OptStartTime)
	}
	start, err := consumer.Begin(a.core.Messages(), settings.Filter, deliverPolicies[cfg.DeliverPolicy], store.Seq(cfg.OptStartSeq), at)
	if err != nil {
		return nil, api.ErrConsumerStoreFailed.WithError(err)
	}
	meta := consumerMeta{Created: time.Unix(0, s.now).UTC(), Config: *cfg, Start: start}
	make := s.engine.CreateConsumer
	if cfg.MemoryStorage {
		make = s.engine.CreateMemoryConsumer
	}
	asset, err := make(a.engine, encodeMeta(&meta))
	if err != nil {
		return nil, api.ErrConsumerStoreFailed.WithError(err)
	}
	c, err := a.adopt(asset, &meta, cfg, true)
	if err != nil {
		s.engine.DeleteConsumer(asset)
		return nil, api.ErrConsumerStoreFailed.WithError(err)
	}
	a.forgetLost(cfg.Name)
	c.adviseAction(api.EventConsumerCreated, api.ActionCreated)
	return c, nil
}

// adopt brings a consumer of the engine to life: a new one, or one from an earlier run. cfg is
// the configuration in meta.
func (a *streamAsset) adopt(asset *engine.ConsumerAsset, meta *consumerMeta, cfg *api.ConsumerConfig, fresh bool) (*consumerAsset, error) {
	name := cfg.Name
	c := &consumerAsset{
		handle: &Consumer{stream: a.handle, name: name, hidden: cfg.Direct}, stream: a, engine: asset,
		config: cfg, created: meta.Created,
	}
	c.handle.asset = c
	c.handle.acks.Store(cfg.AckPolicy != api.AckNone)
	c.core = consumer.New(consumer.Options{
		Name: name, Config: a.settings(cfg), Start: meta.Start, Messages: a.core.Messages(), State: asset.State, Port: c, Fresh: fresh,
	}, a.shard.now)
	if until := cfg.PauseUntil; until != nil {
		c.core.Pause(nanos.Of(*until), a.shard.now)
	}
	member, err := a.core.Add(c, filtersOf(cfg), c.handle.hidden)
	if err != nil {
		return nil, err
	}
	c.member = member
	a.consumers[name], a.visible = c, nil
	a.handle.mu.Lock()
	a.handle.consumers[name] = c.handle
	a.handle.mu.Unlock()
	c.watch()
	c.changed()
	c.wake()
	return c, nil
}

// watch observes whether there are subscribers to the deliver subject.
func (c *consumerAsset) watch() {
	if c.unwatch != nil {
		c.unwatch()
		c.unwatch = nil
	}
	subject, group := c.config.DeliverSubject, c.config.DeliverGroup
	if subject == "" {
		return
	}
	s, listening, watching := c.stream.shard, new(atomic.Bool), new(atomic.Bool)
	look := func() {
		if !c.gone && c.config.DeliverSubject == subject && c.config.DeliverGroup == group {
			c.core.Interest(listening.Load(), s.loopOf(subject), s.now)
		}
	}
	c.unwatch = c.stream.handle.acc.place.Watch(subject, group, func(now bool) {
		listening.Store(now)
		if watching.Load() {
			c.stream.handle.do(func() {
				look()
				c.wake()
				c.after()
			})
		}
	})
	watching.Store(true)
	look()
}

// update applies a new configuration, which has passed the rules.
func (c *consumerAsset) update(cfg *api.ConsumerConfig) *api.Error {
	a := c.stream
	if err := a.checkLost(cfg); err != nil {
		return err
	}
	if err := a.core.Refilter(c.member, filtersOf(cfg)); err != nil {
		return api.ErrConsumerCreate.WithError(err)
	}
	subject, group := c.config.DeliverSubject, c.config.DeliverGroup
	c.config = cfg
	c.core.Update(a.settings(cfg), c.core.Start(), a.shard.now)
	if cfg.DeliverSubject != subject || cfg.DeliverGroup != group {
		c.watch()
	}
	c.save()
	c.changed()
	c.wake()
	return nil
}

// reset forgets the pending messages and continues at seq; 0 is the message after the ack floor.
// It returns the sequence at which the consumer continues.
func (c *consumerAsset) reset(seq store.Seq) store.Seq {
	seq = c.core.Reset(seq, c.stream.shard.now)
	c.stream.core.Moved(c.member)
	c.save()
	c.changed()
	c.wake()
	return seq
}

// save stores the configuration.
func (c *consumerAsset) save() {
	c.stream.shard.engine.UpdateConsumer(c.engine, encodeMeta(&consumerMeta{Created: c.created, Config: *c.config, Start: c.core.Start()}))
}

// pause stops deliveries until a time. nil, or a time in the past, ends the pause.
func (c *consumerAsset) pause(until *time.Time) {
	cfg := *c.config
	same := cfg.PauseUntil == until || cfg.PauseUntil != nil && until != nil && until.Equal(*cfg.PauseUntil)
	cfg.PauseUntil = until
	cfg.SetLevel()
	c.config = &cfg
	at := int64(0)
	if until != nil {
		at = nanos.Of(*until)
	}
	c.core.Pause(at, c.stream.shard.now)
	c.save()
	s := c.stream.handle
	c.stream.shard.js.controller.do(func() { s.putBack(cfg.Name, &cfg) })
	if !same {
		c.advisePause()
	}
}

// delete ends the consumer.
func (c *consumerAsset) delete() {
	a := c.stream
	c.adviseAction(api.EventConsumerDeleted, api.ActionDeleted)
	c.end("Consumer Deleted")
	handle, config := c.handle, c.config
	a.shard.js.controller.do(func() { handle.stream.forget(config) })
	delete(a.consumers, c.handle.name)
	a.visible = nil
	a.handle.mu.Lock()
	delete(a.handle.consumers, c.handle.name)
	a.handle.mu.Unlock()
	// If the stream has stopped, Failed reports that.
	_ = a.core.Drop(c.member, a.shard.now, &a.shard.effects)
	a.shard.js.forgive(c.engine.ID())
	a.shard.engine.DeleteConsumer(c.engine)
}

// forget removes the controller's entry for a deleted consumer, unless a new consumer
// has the same name already.
func (s *Stream) forget(cfg *api.ConsumerConfig) {
	if s.acc.find([]byte(s.name)) != s {
		return
	}
	set := s.acc.set.ConsumerSet(s.name)
	if have := set.Consumer(cfg.Name); have != nil && have.Equal(cfg) {
		set.Remove(cfg.Name)
	}
}

// end answers all waiting requests with text, and stops everything that the
// consumer has started.
func (c *consumerAsset) end(text string) {
	c.core.Close(409, text, text != "Consumer Deleted")
	c.gone = true
	c.dropFetch()
	c.stream.shard.disarm(&c.timer)
	if c.unwatch != nil {
		c.unwatch()
	}
}

// loopOf assigns each subject to one loop. All messages for a subject go through that
// loop, so they stay in order.
func (s *shard) loopOf(subject string) int {
	h := uint32(2166136261)
	for i := range len(subject) {
		h = (h ^ uint32(subject[i])) * 16777619
	}
	return int(h % uint32(len(s.js.feeders)))
}
