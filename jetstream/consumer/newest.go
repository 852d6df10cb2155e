package consumer

import "peregrine/jetstream/store"

// NewestBytes returns approximately the memory for the newest messages of their subjects that a consumer has not delivered yet.
func NewestBytes(c *Consumer) int { return c.skip.memory() }

// newest finds the first message of c.skip that still exists. It reads these messages ahead
// like others, but c.skip alone decides which of them are delivered.
func (c *Consumer) newest() (candidate, outcome) {
	for c.skip.len() > 0 {
		want := c.skip.first()
		seq, result := c.ahead.first(&c.buffer.message)
		switch {
		case result == reading:
			return candidate{}, reading
		case result == found && seq < want: // removed after it was read
			c.ahead.done(seq)
			continue
		case result == found && seq == want:
			if readsAhead(c) {
				c.readNewest()
			}
			return candidate{seq: seq, source: fromSkip}, found
		case result == nothing && (c.ahead == nil || c.ahead.from <= want):
			if c.reading() {
				return candidate{}, reading
			}
			c.readNewest()
			continue
		}
		// The message is gone, or reading it has failed.
		if result = c.load(want, nil); result != nothing {
			return candidate{seq: want, source: fromSkip}, result
		}
		c.skip.dropFirst()
	}
	if c.ahead != nil && c.ahead.newest {
		c.ahead = c.ahead.clear()
	}
	return candidate{}, nothing
}

// readNewest looks up the next messages of c.skip, and starts reading those that are on disk.
func (c *Consumer) readNewest() {
	if c.ahead == nil {
		c.ahead = newLookahead()
	}
	l := c.ahead
	bytes := c.readBytes()
	l.newest = true
	l.latest = len(l.entries)
	views := l.room(bytes)
	left := cap(views)
	end := store.Seq(0)
	for seq := range c.skip.from(l.from) {
		if left == 0 {
			break
		}
		if v, err := c.msgs.View(seq); err == nil {
			views = append(views, v)
		}
		left--
		end = seq + 1
	}
	if end != 0 {
		c.add(views, end)
	}
}
