package leader

import (
	"peregrine/jetstream/api"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/store"
)

var _ consumer.TrackingPort = (*Consumer)(nil)

// Waker implements consumer.TrackingPort.
func (c *Consumer) Waker() func() {
	if _, ok := c.stream.env.Core.(port.TrackingCore); !ok {
		return nil
	}
	task := func() {
		if !c.gone {
			c.collect()
			c.wake()
			c.afterChange()
		}
	}
	return func() { c.stream.host.Do(task) }
}

// RemovesSettled implements consumer.TrackingPort.
func (c *Consumer) RemovesSettled() bool {
	return c.stream.rules.Config().Retention != api.RetentionLimits
}

// Backlogged implements consumer.TrackingPort.
func (c *Consumer) Backlogged(to string) bool {
	return port.Backlogged(c.stream.handle.Account.Namespace, to)
}

// Unreachable implements consumer.TrackingPort.
func (c *Consumer) Unreachable(to string, seq store.Seq) {
	c.stream.env.Log.Warnf("JetStream %s cannot deliver message %d: no subscriber of %q accepts it. "+
		"Check the permissions of the reader and of its links (see docs/jetstream.md#readers-that-leave)", c.Title(), seq, to)
}

// collect passes the results of deliveries to the rules.
func (c *Consumer) collect() {
	if c.rules.Collect(c.set.now) {
		c.markDirty()
	}
	if gaps := c.stream.out.Gaps(); gaps != c.gaps {
		c.gaps = gaps
		c.rules.OutputDropped()
	}
}
