package consumer

import (
	"errors"
	"time"

	"peregrine/jetstream/store"
)

// A message that is unavailable is not gone. The consumer keeps its position, and looks again after retryPause.
const retryPause = int64(250 * time.Millisecond)

// unavailable reports whether err concerns messages that are neither removed nor lost, and then asks for another Tick.
func (p *progress) unavailable(err error) bool {
	is := err != nil && !errors.Is(err, store.ErrNotFound) && !store.IsLost(err)
	p.retrying = p.retrying || is
	return is
}

// failed is like unavailable, for callers that treat all errors alike. It reports whether err is not nil.
func (p *progress) failed(err error) bool { return p.unavailable(err) || err != nil }

// completeResume repeats the searches of resume that have failed. It returns false while the consumer must deliver nothing.
func (c *Consumer) completeResume(now int64) bool {
	if c.halfResumed && !c.retrying {
		c.halfResumed = false
		c.uncount()
		c.findSkipped(c.state.Delivered().Stream)
		c.skipEarly()
		c.arrange(now)
	}
	return !c.halfResumed
}
