package leader

import (
	"cmp"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
)

// Failover describes the end of a leader that has not handed its stream over.
type Failover struct {
	// Sent has the last delivery that the former leader is known to have sent, for consumers that may have later ones.
	Sent map[engine.ID]store.Position

	unsettled []unsettled
}

// unsettled is a consumer that has taken pending messages over.
type unsettled struct {
	consumer *Consumer
	before   consumer.Info
}

// takeOver lets a consumer that has just started make up for the deliveries that the former leader has not sent.
func (c *Consumer) takeOver(f *Failover) {
	sent, ok := f.Sent[c.asset.ID()]
	// If the former leader has not committed the consumer's creation, it has sent nothing, except to a watcher, which may step back.
	fromStart := f.Sent != nil && c.config.DeliverPolicy == api.DeliverAll
	if !ok && !fromStart {
		sent = c.asset.State.Delivered()
	}
	rewind := c.stream.rules.Config().Retention == api.RetentionLimits
	before := c.rules.TakeOver(sent, rewind, c.set.now)
	if rewind {
		c.stream.rules.Moved(c.member)
	}
	if c.asset.State.NumPending() > 0 {
		f.unsettled = append(f.unsettled, unsettled{c, before})
	}
}

// Unsettled reports whether RepeatLost may have work.
func (f *Failover) Unsettled() bool { return len(f.unsettled) > 0 }

// RepeatLost lets the consumers go on whose messages were lost with the former leader, see consumer.Consumer.RepeatLost.
func (f *Failover) RepeatLost(failed int64) {
	for _, u := range f.unsettled {
		if c := u.consumer; !c.gone {
			c.rules.RepeatLost(u.before, failed, c.set.now)
			c.afterEvent()
		}
	}
}

// Pull is a pull request that may still wait.
type Pull struct {
	Consumer string `json:"consumer"`
	Reply    []byte `json:"reply"`
	Expires  int64  `json:"expires,omitempty"` // Unix nanoseconds; 0: never
}

// PullCompleted is called by the rules. Only deliveries with acknowledgements wait for an entry, which can carry the report for free.
func (c *Consumer) PullCompleted(to string) {
	if s := c.stream; s.cluster != nil && s.activity != nil && c.handle.Acks {
		s.cluster.PullCompleted(c.handle.Name, to)
	}
}

// HasConsumers reports whether the stream has a consumer.
func (s *Stream) HasConsumers() bool { return len(s.consumers) > 0 }

// WaitingPulls returns the waiting pull requests, ordered by consumer.
func (s *Stream) WaitingPulls() (list []Pull) {
	for name, c := range s.consumers {
		c.rules.Clients().Waiting(func(to string, expires int64) { list = append(list, Pull{name, []byte(to), expires}) })
	}
	slices.SortStableFunc(list, func(a, b Pull) int { return cmp.Compare(a.Consumer, b.Consumer) })
	return list
}

// HasPullConsumers reports whether the stream has a pull consumer.
func (s *Stream) HasPullConsumers() bool {
	for _, c := range s.consumers {
		if !c.config.IsPush() {
			return true
		}
	}
	return false
}

// DropPulls precedes Demote if the next leader answers the waiting pull requests.
func (s *Stream) DropPulls() {
	for _, c := range s.consumers {
		c.rules.Close(0, "", false)
	}
}

// CollectDeliveries records the results of all deliveries that have left, and makes no new ones.
func (s *Stream) CollectDeliveries() {
	for _, c := range s.byName() {
		c.collect()
		c.afterChange()
	}
}
