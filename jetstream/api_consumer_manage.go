package jetstream

import (
	"slices"
	"time"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/nanos"
	"peregrine/jetstream/store"
)

// onConsumer makes the stream function of an endpoint about one consumer.
func onConsumer(serve func(c *call, m *consumerAsset)) func(c *call, a *streamAsset) {
	return func(c *call, a *streamAsset) {
		m := a.consumers[c.args[1]]
		if m == nil {
			c.missing(api.ErrConsumerNotFound)
			return
		}
		serve(c, m)
		if !m.gone {
			m.changed()
			m.wake()
			m.after()
		}
	}
}

var _ = serves(endpoint{
	name: "CONSUMER.INFO", answer: "consumer_info_response", args: 2,
	empty: func(r api.Response) any { return &api.ConsumerInfoResponse{Response: r} },
	read:  bare,
	stream: onConsumer(func(c *call, m *consumerAsset) {
		c.answer(&api.ConsumerInfoResponse{Response: c.response(), ConsumerInfo: m.info(asked)})
	}),
})

var _ = serves(endpoint{
	name: "CONSUMER.DELETE", answer: "consumer_delete_response", args: 2,
	empty: func(r api.Response) any { return &api.SuccessResponse{Response: r} },
	read:  bare,
	stream: func(c *call, a *streamAsset) {
		if a.forgetLost(c.args[1]) {
			c.answer(&api.SuccessResponse{Response: c.response(), Success: true})
			return
		}
		deleteConsumer(c, a)
	},
})

var deleteConsumer = onConsumer(func(c *call, m *consumerAsset) {
	m.delete()
	c.answer(&api.SuccessResponse{Response: c.response(), Success: true})
})

var _ = serves(endpoint{
	name: "CONSUMER.PAUSE", answer: "consumer_pause_response", args: 2,
	empty: func(r api.Response) any { return &api.ConsumerPauseResponse{Response: r} },
	read:  optional[api.ConsumerPauseRequest],
	stream: onConsumer(func(c *call, m *consumerAsset) {
		r := c.request.(*api.ConsumerPauseRequest)
		answer := &api.ConsumerPauseResponse{Response: c.response(), PauseUntil: r.PauseUntil.UTC()}
		if answer.PauseUntil.IsZero() {
			m.pause(nil)
		} else {
			until := answer.PauseUntil
			m.pause(&until)
		}
		if left := m.core.Paused() - m.stream.shard.now; left > 0 {
			answer.Paused, answer.PauseRemaining = true, time.Duration(left)
		}
		c.answer(answer)
	}),
})

var _ = serves(endpoint{
	name: "CONSUMER.UNPIN", answer: "consumer_unpin_response", args: 2,
	empty: func(r api.Response) any { return &r },
	read:  func(c *call) (any, *api.Error) { return api.DecodeUnpin(c.body) },
	stream: onConsumer(func(c *call, m *consumerAsset) {
		if !slices.Contains(m.config.PriorityGroups, c.request.(api.ConsumerUnpinRequest).Group) {
			c.fail(api.ErrConsumerInvalidPriorityGroup.Err())
			return
		}
		m.core.Unpin()
		answer := c.response()
		c.answer(&answer)
	}),
})

var _ = serves(endpoint{
	name: "CONSUMER.RESET", answer: "consumer_reset_response", args: 2, mute: true,
	empty: func(r api.Response) any { return &api.ConsumerResetResponse{Response: r} },
	stream: onConsumer(func(c *call, m *consumerAsset) {
		r, err := api.DecodeReset(c.body)
		if err == nil {
			err = m.mayReset(&r)
		}
		if err != nil {
			c.fail(err)
			return
		}
		seq := m.reset(store.Seq(r.Seq))
		if codec.HeaderGet(c.header, streamIdentity) != nil {
			c.head = identityHead(m.stream.handle)
		}
		c.answer(&api.ConsumerResetResponse{Response: c.response(), ConsumerInfo: m.info(asked), ResetSeq: uint64(seq)})
	}),
})

// mayReset returns an error if the consumer may not be reset to the requested sequence,
// because that is before its configured start.
func (m *consumerAsset) mayReset(r *api.ConsumerResetRequest) *api.Error {
	first := store.Seq(0)
	if at := m.config.OptStartTime; at != nil {
		var err error
		if first, err = m.stream.core.Messages().SequenceFromTime(nanos.Of(*at)); err != nil {
			return api.ErrConsumerInvalidReset.WithError(err)
		}
	}
	return r.Check(m.config, uint64(first))
}
