package leader

import (
	"peregrine/jetstream/api"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/stream"
)

// advise publishes an advisory through the stream's queue. It calls content only if the subject has
// subscribers.
func (s *Stream) advise(subject string, content func() any) {
	if m := s.env.Advisory(s.handle.Account.Namespace, subject, content); m != nil {
		s.out.Add(0, m)
	}
}

func (s *Stream) adviseAbandoned(b stream.Abandoned) {
	s.advise(api.EventStreamBatchAbandoned+s.handle.Name, func() any {
		return &api.BatchEvent{
			Event: s.env.Event(api.TypeBatchAbandoned), Stream: s.handle.Name, Domain: s.env.Domain, Batch: b.Batch, Reason: b.Reason,
		}
	})
}

// advise publishes an advisory about the consumer.
func (c *Consumer) advise(event string, content func() any) {
	c.stream.advise(event+c.stream.handle.Name+"."+c.handle.Name, content)
}

func (c *Consumer) adviseAction(event, action string) {
	if c.handle.Hidden {
		return
	}
	env := c.stream.env
	c.advise(event, func() any {
		return &api.AssetEvent{
			Event: env.Event(api.TypeConsumerAction), Stream: c.stream.handle.Name, Consumer: c.handle.Name, Action: action, Domain: env.Domain,
		}
	})
}

func (c *Consumer) advisePause() {
	env := c.stream.env
	c.advise(api.EventConsumerPause, func() any {
		e := &api.PauseEvent{
			Event: env.Event(api.TypeConsumerPause), Stream: c.stream.handle.Name, Consumer: c.handle.Name, Paused: c.rules.Paused() > c.set.now,
			Domain: env.Domain,
		}
		if until := c.config.PauseUntil; until != nil {
			e.PauseUntil = *until
		}
		return e
	})
}

// Advise implements consumer.Port.
func (c *Consumer) Advise(a *consumer.Advisory) {
	switch a.Event {
	case consumer.Resumed:
		c.advisePause()
	case consumer.Ended:
		c.inactive = true
	case consumer.Sampled:
		c.adviseAck(a)
	case consumer.MaxDeliveries:
		c.adviseDelivery(api.EventConsumerMaxDeliveries, api.TypeMaxDeliveries, a)
	case consumer.Refused:
		c.adviseDelivery(api.EventConsumerNaked, api.TypeNaked, a)
	case consumer.Terminated:
		c.adviseDelivery(api.EventConsumerTerminated, api.TypeTerminated, a)
	case consumer.DeferredLimit:
		c.adviseDeferredLimit(a)
	case consumer.DeadLetterLost:
		c.queue.sender.lose(a.Stream, a.Reason)
	case consumer.Pinned:
		c.advisePin(api.EventConsumerPinned, api.TypeConsumerPinned, a)
	case consumer.Unpinned:
		c.advisePin(api.EventConsumerUnpinned, api.TypeConsumerUnpinned, a)
	}
}

func (c *Consumer) adviseAck(a *consumer.Advisory) {
	env := c.stream.env
	c.advise(api.EventConsumerAck, func() any {
		return &api.AckEvent{
			Event: env.Event(api.TypeConsumerAck), Stream: c.stream.handle.Name, Consumer: c.handle.Name, ConsumerSeq: uint64(a.Delivery),
			StreamSeq: uint64(a.Stream), Delay: a.AckTime, Deliveries: uint64(a.Deliveries), Domain: env.Domain,
		}
	})
}

// advisorySubject caches the subject of the last advisory about a delivery, because the next one usually has the same subject.
type advisorySubject struct{ event, stream, consumer, subject string }

func (a *advisorySubject) of(event, stream, consumer string) string {
	if a.event != event || a.stream != stream || a.consumer != consumer {
		*a = advisorySubject{event, stream, consumer, event + stream + "." + consumer}
	}
	return a.subject
}

func (c *Consumer) adviseDelivery(event, kind string, a *consumer.Advisory) {
	subject := c.set.advised.of(event, c.stream.handle.Name, c.handle.Name)
	if !c.Listening(subject) { // one turn may have thousands of these, and Listening keeps its result
		return
	}
	env := c.stream.env
	c.stream.advise(subject, func() any {
		e := &api.DeliveryEvent{
			Event: env.Event(kind), Stream: c.stream.handle.Name, Consumer: c.handle.Name, ConsumerSeq: uint64(a.Delivery),
			StreamSeq: uint64(a.Stream), Deliveries: uint64(a.Deliveries), Reason: a.Reason, Domain: env.Domain,
		}
		if a.Event == consumer.MaxDeliveries {
			e.ConsumerSeq = 0
		}
		return e
	})
}

func (c *Consumer) advisePin(event, kind string, a *consumer.Advisory) {
	env := c.stream.env
	c.advise(event, func() any {
		e := &api.PinEvent{
			Event: env.Event(kind), Account: c.stream.handle.Account.Name, Stream: c.stream.handle.Name, Consumer: c.handle.Name,
			Domain: env.Domain, Group: a.Group, Reason: a.Reason,
		}
		if a.Event == consumer.Pinned {
			e.PinnedID = a.Pin
		}
		return e
	})
}

// These are the subject and the type of the advisory about a consumer at its limit of waiting keys.
const (
	eventDeferredLimit = "$JS.EVENT.ADVISORY.CONSUMER.DEFERRED_LIMIT_REACHED."
	typeDeferredLimit  = "io.nats.jetstream.advisory.v1.consumer_deferred_limit_reached"
)

type deferredLimitEvent struct {
	api.Event
	Account   string `json:"account"`
	Stream    string `json:"stream"`
	Consumer  string `json:"consumer"`
	Domain    string `json:"domain,omitempty"`
	StreamSeq uint64 `json:"stream_seq"`
	Limit     int    `json:"limit"`
}

func (c *Consumer) adviseDeferredLimit(a *consumer.Advisory) {
	env := c.stream.env
	of := c.stream.handle
	c.advise(eventDeferredLimit, func() any {
		return &deferredLimitEvent{env.Event(typeDeferredLimit), of.Account.Name, of.Name, c.handle.Name, env.Domain, uint64(a.Stream),
			c.config.MaxAckPending}
	})
}
