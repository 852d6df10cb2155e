package consumer

import "peregrine/jetstream/store"

// A consumer with keys or dead letters does not deliver in the order of the stream. So the two numbers of its ack floor
// come from different messages.

// reorders reports whether the first deliveries may deviate from stream order.
func (c *Consumer) reorders() bool { return c.keys != nil || c.deadLetters != nil }

// raiseFloor moves the ack floor below the oldest message that is pending or waits, if a message has gone since the last call. It
// uses only memory.
func (c *Consumer) raiseFloor() {
	if !c.floorBehind {
		return
	}
	c.floorBehind = false
	low := ^store.Seq(0)
	c.state.EachFrom(c.state.AckFloor().Stream+1, func(p store.PendingMessage) bool {
		if p.Time != spentTime {
			low = min(p.Stream, low)
		}
		return p.Time == spentTime
	})
	if c.skip.len() > 0 {
		low = min(low, c.skip.first())
	}
	if o := c.keys; o != nil {
		if low = min(low, o.oldest()); o.backlog != nil && low >= o.backlog.end {
			c.keys.endBacklog()
		}
	}
	delivered, floor := c.state.Delivered(), c.state.AckFloor()
	floor.Stream = max(floor.Stream, min(low-1, delivered.Stream))
	if first, ok := c.pending.lowest(); ok {
		floor.Delivery = max(floor.Delivery, max(first.Delivery, 1)-1)
	} else {
		floor.Delivery = delivered.Delivery
	}
	c.setPositions(delivered, floor)
}

// arrange builds the state of keys and dead letters from the stored state, after a start or a change.
func (c *Consumer) arrange(now int64) {
	c.asserting = false
	if len(c.cfg.Keys) > 0 && c.skip.len() > 0 && c.state.Attribute(string(attrBacklog)) == nil {
		c.replaceBacklog(c.collectBacklog())
	}
	c.loadKeys()
	c.loadDeadLetters()
	c.pending.sort(c.reorders())
	c.reviewHolds(now)
	if c.deadLetters != nil {
		c.deadLetters.review(now)
	}
	c.floorBehind = c.reorders()
	c.raiseFloor()
	c.asserting = c.consistent()
}
