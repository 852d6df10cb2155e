package leader

import (
	"slices"
	"strconv"
	"strings"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/bookmark"
	"peregrine/jetstream/internal/state/progress"
	"peregrine/jetstream/store"
)

// This file implements an origin's special handling of the consumers of mirrors and sources.

// lacksDurable reports whether a mirror or source has a consumer that keeps no messages, although that retention needs one.
func lacksDurable(c *api.ConsumerConfig, retention api.Retention) bool {
	return retention != api.RetentionLimits && c.Direct && c.Sourcing && progress.ForLink(c)
}

// makeDurable replaces the consumers of mirrors and sources before the stream gets another retention. Each gets the durable
// consumer that its next request would create, so the stream also retains the messages in flight.
func makeDurable(s *Stream, retention api.Retention) error {
	for _, listening := range []bool{true, false} { // a link may have left earlier consumers behind
		for _, c := range s.byName() {
			end := strings.LastIndexByte(c.config.Name, '-') // of the requested name
			if !lacksDurable(c.config, retention) || end <= 0 || s.handle.Account.Namespace.Listening(c.config.DeliverSubject) != listening {
				continue
			}
			if name := c.config.Name[:end]; s.consumers[name] == nil {
				cfg := durableFor(c, name, listening)
				if _, err := s.putConsumer(name, cfg); err != nil {
					return err
				}
				s.consumerChanged(name, cfg)
			}
			// A heartbeat that shows a missing delivery makes every server ask for its consumer at once.
			header := codec.AppendHeaderStatus(nil, 100, "Idle Heartbeat")
			header = codec.AppendHeaderLine(header, "Nats-Last-Consumer", strconv.FormatUint(uint64(c.asset.State.Delivered().Delivery)+1, 10))
			tellSubscriber(c, codec.AppendHeaderEnd(header))
			c.delete()
		}
	}
	return nil
}

// durableFor returns the configuration of the consumer that replaces c. It delivers nothing until its link asks for it. If
// nobody listens to c, the link may be gone permanently, so the new consumer expires like c.
func durableFor(c *Consumer, name string, listening bool) *api.ConsumerConfig {
	cfg := *c.config
	cfg.Name = name
	cfg.Durable = name
	cfg.Direct = false
	cfg.DeliverSubject += "_"
	cfg.AckPolicy = api.AckFlowControl
	cfg.AckWait = 0
	cfg.MaxDeliver = -1
	cfg.MaxAckPending = api.DefaultMaxAckPending
	if cfg.OptStartTime == nil || c.processed > 0 { // else the start time may still be ahead
		cfg.DeliverPolicy = api.DeliverByStartSequence
		cfg.OptStartSeq = uint64(max(c.rules.Start().Next, c.processed+1))
		cfg.OptStartTime = nil
	}
	if listening {
		cfg.InactiveThreshold = 0
	}
	cfg.SetLevel()
	return &cfg
}

// settleCopied removes the jobs from a work queue that a source has copied without an acknowledgement. header is that of the request
// that deletes the source's consumer.
func settleCopied(c *Consumer, header []byte) {
	s := c.stream
	b, ok := bookmark.Parse(string(codec.HeaderGet(header, progress.CopiedHeader)))
	if !ok || !c.config.Sourcing || s.rules.Config().Retention != api.RetentionWorkQueue {
		return
	}
	kept, err := s.keptOf(b)
	if err != nil {
		return // the jobs stay
	}
	for _, p := range c.asset.State.AllPending(nil) {
		if p.Stream <= min(kept, store.Seq(b.Seq)) {
			_ = s.rules.Settled(c.member, p.Stream, s.set.now, &s.set.effects) // the engine reports a stream that has stopped
		}
	}
}

// describeGap adds progress.GapHeader to the answer that has created c. Without a filter, the link sees each gap itself.
func describeGap(header []byte, c *Consumer) []byte {
	messages := c.stream.rules.Messages()
	_, last := messages.Bounds()
	gap := progress.Gap{First: max(c.config.OptStartSeq, 1), Last: uint64(last)}
	if c.config.Durable == "" || len(progress.Narrow(c.config.Filters())) == 0 || c.config.OptStartTime != nil || gap.First > gap.Last {
		return header
	}
	held, err := messages.NumPending(store.Filter{}, store.Seq(gap.First), false)
	if gap.Count = gap.Last - gap.First + 1 - held; err != nil || gap.Count == 0 {
		return header
	}
	return codec.AppendHeaderAdd(nil, header, progress.GapHeader, gap.String())
}

// describeUnused adds the unused consumers of the same stream to the answer for the source that has asked for c.
func describeUnused(header []byte, c *Consumer) []byte {
	s := c.stream
	if c.config.Durable == "" {
		return header
	}
	var replaced, others []string
	for name, other := range s.consumers {
		switch cfg := other.config; {
		case other == c || cfg.Durable == "" || !progress.SameOwner(c.config, cfg) || s.handle.Account.Namespace.Listening(cfg.DeliverSubject):
		case progress.Replaces(c.config, cfg):
			replaced = append(replaced, name)
		default:
			others = append(others, name)
		}
	}
	add := func(key string, names []string) {
		slices.Sort(names)
		if len(names) > 0 {
			header = codec.AppendHeaderAdd(nil, header, key, strings.Join(names[:min(len(names), progress.UnusedMax)], " "))
		}
	}
	add(progress.ReplacedHeader, replaced)
	add(progress.UnusedHeader, others)
	return header
}
