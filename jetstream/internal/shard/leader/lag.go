package leader

import (
	"time"

	"peregrine/jetstream/store"
)

// A consumer lags for lagTime after the first delivery of a message that is more than lagMessages before the end of its stream.
const (
	lagMessages = 2048
	lagTime     = 2 * time.Second
)

// noteLag is called after a consumer has delivered messages. before is its previous position.
func (c *Consumer) noteLag(before store.Seq) {
	s, reached := c.stream, c.asset.State.Delivered().Stream
	if _, last := s.rules.Messages().Bounds(); reached > before && last > reached+lagMessages {
		s.lagsUntil = s.set.Now() + int64(lagTime)
	}
}

// ConsumerLags reports whether a consumer is in use, and far behind the publishers.
func (s *Stream) ConsumerLags() bool { return s.set.Now() < s.lagsUntil }
