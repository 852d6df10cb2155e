package leader

import (
	"reflect"
	"strconv"
	"strings"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store"
)

// settings converts a configuration for package consumer. Most consumers of a stream have the same settings except for
// their names, and share them.
func (s *Stream) settings(c *api.ConsumerConfig) *consumer.Config {
	s.spendOnFilters(c)
	stream := s.rules.Config()
	out := &consumer.Config{
		Stream: s.handle.Name, Filter: store.NewFilter(c.Filters()...),
		AckWait: c.AckWait, Backoff: c.Backoff, MaxDeliver: max(c.MaxDeliver, 0), MaxAckPending: max(c.MaxAckPending, 0),
		HeadersOnly: c.HeadersOnly, Inactive: inactiveThreshold(c), HoldsSpent: stream.Retention != api.RetentionLimits,
		WorkQueue:      stream.Retention == api.RetentionWorkQueue,
		Original:       c.ReplayPolicy == api.ReplayOriginal,
		LastPerSubject: deliverPolicies[c.DeliverPolicy] == consumer.DeliverLastPerSubject,
		DeliverSubject: c.DeliverSubject, DeliverGroup: c.DeliverGroup, Heartbeat: c.Heartbeat, FlowControl: c.FlowControl,
		RateBits: c.RateLimit, BurstBytes: s.burst(), Paced: c.Direct || c.Sourcing,
		MaxWaiting: c.MaxWaiting, MaxRequestBatch: c.MaxRequestBatch, MaxRequestExpires: c.MaxRequestExpires,
		MaxRequestMaxBytes: c.MaxRequestMaxBytes,
		Groups:             c.PriorityGroups, PriorityTimeout: c.PinnedTTL,
	}
	if c.OptStartTime != nil {
		out.NotBefore = nanos.Of(*c.OptStartTime)
	}
	if s.scopesAcks(c) {
		out.Domain = s.env.Domain
		out.AccountHash = api.Hash(s.handle.Account.Name)
	}
	switch c.AckPolicy {
	case api.AckAll:
		out.Ack = consumer.AckAll
	case api.AckExplicit:
		out.Ack = consumer.AckExplicit
	case api.AckFlowControl:
		out.Ack = consumer.AckFlow
	}
	switch c.PriorityPolicy {
	case api.PriorityOverflow:
		out.Priority = consumer.PriorityOverflow
	case api.PriorityPinnedClient:
		out.Priority = consumer.PriorityPinned
	case api.PriorityPrioritized:
		out.Priority = consumer.PriorityLevels
	}
	out.SamplePercent = samplePercent(c.SampleFrequency)
	if s.common == nil || !reflect.DeepEqual(s.common, out) {
		s.common = out
	}
	return s.common
}

// spendOnFilters precedes each stage that goes through all filters of a consumer. So other streams get their turn in between.
func (s *Stream) spendOnFilters(c *api.ConsumerConfig) {
	const filterElements = 4
	s.rules.Messages().Spend(filterElements * len(c.FilterSubjects))
}

// scopesAcks reports whether the subjects of a consumer's acknowledgements and flow control have the domain and the account.
// The consumers of mirrors and sources have unique names, and nats-server before 2.14 can copy only with the short form.
func (s *Stream) scopesAcks(c *api.ConsumerConfig) bool {
	if c.Direct || c.Sourcing {
		return s.env.ScopedAcks.Load()
	}
	return s.env.ScopesAcks()
}

// followFeatureFlags switches the consumer to the ack subject format that a reload has selected.
func (c *Consumer) followFeatureFlags() {
	if scoped := c.stream.scopesAcks(c.config); scoped != c.scoped {
		c.scoped = scoped
		c.refreshSettings()
	}
}

// refreshSettings passes the present settings to the rules.
func (c *Consumer) refreshSettings() { c.rules.Update(c.settings(), c.rules.Start(), c.set.now) }

// inactiveThreshold returns the time after which an unused consumer is deleted. For a pull consumer
// it is a little longer than configured, so that clients which pull exactly that often are not
// too late. The default has this grace for a push consumer too.
func inactiveThreshold(c *api.ConsumerConfig) time.Duration {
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
func (s *Stream) burst() int {
	if n := s.rules.Config().MaxMsgSize; n > 0 {
		return int(n)
	}
	if n := s.env.MaxPayload; n > 0 {
		return n
	}
	return 1 << 20
}

var deliverPolicies = map[api.DeliverPolicy]consumer.DeliverPolicy{
	api.DeliverAll: consumer.DeliverAll, api.DeliverLast: consumer.DeliverLast, api.DeliverNew: consumer.DeliverNew,
	api.DeliverByStartSequence: consumer.DeliverFromSequence, api.DeliverByStartTime: consumer.DeliverFromTime,
	api.DeliverLastPerSubject: consumer.DeliverLastPerSubject,
}
