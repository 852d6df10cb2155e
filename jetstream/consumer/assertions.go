package consumer

import (
	"fmt"

	"peregrine/internal/base/invariant"
	"peregrine/jetstream/store"
)

// These assertions run in every build. They check that a consistent state stays consistent. A client can restore any state from
// an archive, so a consumer that begins with an inconsistent one is not checked until its next start, reset or leader change.

// setPositions moves the delivered position and the ack floor. If that violates an assertion, it stops the consumer and its
// stream instead. Only the deliberate rewinds bypass it: New, Reset, setBack and TakeOver.
func (c *Consumer) setPositions(delivered, floor store.Position) {
	problem := c.checkMove(delivered.Stream, floor.Stream)
	// A purge or a restore can move sequences this high past the ids of returned messages.
	if problem == "" || !c.asserting || max(c.lastStored(), c.state.Delivered().Stream) >= returnedFirst {
		c.state.Stand(delivered, floor)
		return
	}
	c.stop(fmt.Sprintf("%s (delivered %d to %d, ack floor %d to %d)", problem,
		c.state.Delivered().Stream, delivered.Stream, c.state.AckFloor().Stream, floor.Stream))
}

// assertParts checks the invariants of the consumer's parts, at a constant cost. Each Tick calls it.
func (c *Consumer) assertParts() {
	open := c.transit.open()
	last := len(open) - 1
	switch l := &c.clients.requests; {
	case (l.first == nil) != (l.len == 0) || (l.len == 0 && l.bytes != 0):
		c.stop("a pull request has ended twice")
	case c.prefetch.ahead.busy() && c.prefetch.listed.reading():
		c.stop("two reads are under way")
	case last >= 0 && open[last].offset+open[last].count != open[last].reader.sent:
		c.stop("the deliveries in transit are out of order")
	}
}

// stop ends the consumer and its stream after a failed assertion.
func (c *Consumer) stop(problem string) {
	err := invariant.Failf("consumer %q: %s", c.name, problem)
	c.state.Stop(err)
	c.msgs.Stop(err) // retention must not delete messages on behalf of this consumer
}

// checkMove describes what is wrong with new positions, or returns "".
func (e *environment) checkMove(delivered, floor store.Seq) string {
	oldFloor := e.state.AckFloor().Stream
	switch {
	case delivered < e.state.Delivered().Stream:
		return "the delivered position moves back"
	case floor > delivered:
		return "the ack floor passes the delivered position"
	case floor == oldFloor || e.cfg.Ack == AckNone: // without acks, the floor moves back below an unsent message
		return ""
	case floor < oldFloor:
		return "the ack floor moves back"
	case e.awaitsAck(oldFloor+1, floor):
		return "the ack floor passes a pending message"
	}
	return ""
}

// awaitsAck reports whether any message from first to last waits for an acknowledgement.
func (e *environment) awaitsAck(first, last store.Seq) (found bool) {
	e.state.EachFrom(first, func(p store.PendingMessage) bool {
		found = p.Stream <= last && p.Time != spentTime
		return !found && p.Stream < last
	})
	return found
}

// consistent reports whether the state meets the preconditions of the assertions.
func (c *Consumer) consistent() bool {
	delivered := c.state.Delivered().Stream
	floor := c.state.AckFloor().Stream
	if floor > delivered || c.next <= delivered {
		return false
	}
	if c.reorders() { // raiseFloor copes with any pending message
		return c.cfg.Ack == AckExplicit
	}
	return !c.awaitsAck(0, floor) && !c.awaitsAck(delivered+1, ^store.Seq(0))
}
