package consumer

import "peregrine/jetstream/store"

// NewestBytes returns approximately the memory for the newest messages of their subjects that a consumer has not delivered yet.
func (c *Consumer) NewestBytes() int { return c.skip.memory() }

// newest finds the first message of c.skip that still exists. It reads these messages ahead
// like others, but c.skip alone decides which of them are delivered.
func (c *Consumer) newest() (candidate, outcome) {
	for c.skip.len() > 0 {
		want := c.skip.first()
		seq, result := c.prefetch.ahead.first(&c.buffer.message)
		switch {
		case result == reading:
			return candidate{}, reading
		case result == found && seq < want: // removed after it was read
			c.prefetch.ahead.done(seq)
			continue
		case result == found && seq == want:
			if c.prefetch.readsAhead(&c.buffer.message) {
				c.prefetch.readNewest(c.skip)
			}
			return candidate{seq: seq, source: fromSkip}, found
		case result == nothing && (c.prefetch.ahead == nil || c.prefetch.ahead.from <= want):
			if c.prefetch.reading() {
				return candidate{}, reading
			}
			c.prefetch.readNewest(c.skip)
			continue
		}
		// The message is gone, or reading it has failed.
		if result = c.load(want, nil); result != nothing {
			return candidate{seq: want, source: fromSkip}, result
		}
		c.skip.dropFirst()
	}
	if c.prefetch.ahead != nil && c.prefetch.ahead.newest {
		c.prefetch.ahead = c.prefetch.ahead.clear()
	}
	return candidate{}, nothing
}

// readNewest looks up the next messages of skip, and starts reading those that are on disk.
func (f *prefetch) readNewest(skip *seqList) {
	if f.ahead == nil {
		f.ahead = newLookahead()
	}
	l := f.ahead
	bytes := f.readBytes()
	l.newest = true
	l.latest = len(l.entries)
	views := l.room(bytes)
	left := cap(views)
	end := store.Seq(0)
	for seq := range skip.from(l.from) {
		if left == 0 {
			break
		}
		if v, err := f.msgs.View(seq); err == nil {
			views = append(views, v)
		}
		left--
		end = seq + 1
	}
	if end != 0 {
		f.add(views, end, nil)
	}
}
