package jetstream

import (
	"strings"

	"peregrine/codec"
	"peregrine/jetstream/api"
)

// The controller checks new consumers, because it knows all names and filters. The shard
// of the stream creates them.

var _ = serves(endpoint{
	name: "CONSUMER.DURABLE.CREATE", answer: "consumer_create_response", args: 2, ahead: true,
	empty: func(r api.Response) any { return &api.ConsumerInfoResponse{Response: r} },
	serve: (*call).createConsumer,
})

var _ = serves(endpoint{
	name: "CONSUMER.CREATE", answer: "consumer_create_response", args: 2, more: true, fewer: true, ahead: true,
	empty: func(r api.Response) any { return &api.ConsumerInfoResponse{Response: r} },
	serve: (*call).createConsumer,
})

// streamIdentity is the header that distinguishes a stream from an earlier stream of the
// same name. A server that copies from a stream sends the identity in its request, and
// receives it in the answer.
const streamIdentity = "Nats-Stream-Identity"

func (c *call) createConsumer() {
	var r api.CreateConsumerRequest
	if err := c.decode(&r); err != nil {
		c.fail(err)
		return
	}
	if levelTooHigh(c.header) {
		c.fail(api.ErrRequiredApiLevel.Err())
		return
	}
	_, rest, _ := strings.Cut(c.subject, "CONSUMER.")
	target, ok := api.ParseConsumerTarget(rest)
	if !ok || c.waitsFor(target.Stream) {
		return
	}
	d, err := c.acc.rules().CreateConsumer(target, &r, string(codec.HeaderGet(c.header, streamIdentity)))
	if err != nil {
		c.fail(err)
		return
	}
	s := c.acc.find([]byte(target.Stream))
	if s == nil {
		c.fail(api.ErrStreamNotFound.Err())
		return
	}
	old := c.acc.set.ConsumerSet(s.name).Consumer(d.Name)
	c.acc.set.ConsumerSet(s.name).Put(d.Config, "")
	s.do(func() {
		c.shard = s.shard
		m, err := s.put(d.Name, d.Config)
		if err != nil {
			c.fail(err)
			c.js.controller.do(func() { s.putBack(d.Name, old) })
			return
		}
		if d.Config.Sourcing {
			c.head = identityHead(s)
		}
		c.answer(&api.ConsumerInfoResponse{Response: c.response(), ConsumerInfo: m.info(changed)})
		if m.core.Paused() > s.shard.now {
			m.advisePause()
		}
		m.after()
	})
}

// identityHead returns a header block with the identity of a stream.
func identityHead(s *Stream) []byte {
	return codec.AppendHeaderEnd(codec.AppendHeaderLine(codec.AppendHeaderStart(nil), streamIdentity, api.StreamIdentity(s.created)))
}

// put creates or changes a consumer on the stream's shard.
func (s *Stream) put(name string, cfg *api.ConsumerConfig) (*consumerAsset, *api.Error) {
	a := s.asset
	if a == nil || a.gone {
		return nil, api.ErrStreamNotFound.Err()
	}
	old := a.consumers[name]
	if old == nil {
		return a.add(cfg)
	}
	if !old.config.Equal(cfg) {
		if err := old.update(cfg); err != nil {
			return nil, err
		}
	}
	if cfg.Sourcing { // a mirror or source asks again, and counts deliveries from the start
		old.reset(0)
	}
	return old, nil
}

// putBack restores the controller's entry for a consumer after a failure. old
// is nil if there was none.
func (s *Stream) putBack(name string, old *api.ConsumerConfig) {
	if s.acc.find([]byte(s.name)) != s {
		return
	}
	set := s.acc.set.ConsumerSet(s.name)
	if old == nil {
		set.Remove(name)
		return
	}
	set.Put(old, "")
}
