package migrate

import (
	"math"
	"slices"
	"time"

	"peregrine/internal/formats/natsstate"
	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/store/seqset"
)

// The info of a consumer only counts its pending messages, and the snapshot of a nats-server cluster does not name them either.
// But each of them is in the stream, lies between the ack floor and the last delivery, and has no acknowledgement. If exactly as
// many messages are like that as the info counts, they are the pending ones.

// derive finds the pending messages of a consumer, and reports whether it has succeeded.
func (p *consumerPlan) derive() (bool, error) {
	info := p.info
	first, err := p.firstOpen()
	if err != nil {
		return false, err
	}
	done := p.answers.settled.Clone()
	p.answers.spent.Each(first, info.Delivered.Stream, func(r seqset.Range) bool {
		done.Add(r.First, r.Last)
		return true
	})
	open, err := history{p.streamCopy}.matching(info.Config.Filters(), first, info.Delivered.Stream, &done, info.NumAckPending)
	stable := !p.busy || (done.Len() == 0 && info.Delivered.Stream < p.next)
	if err == nil && len(open) < info.NumAckPending && len(info.Config.Filters()) > 0 && stable {
		open, err = p.underEarlierFilter(first, &done, open)
		if p.outsideFilter {
			return false, err
		}
	}
	// While the clients work, some of the counted messages are acknowledged by now.
	if err != nil || len(open) > info.NumAckPending || (len(open) < info.NumAckPending && !p.busy && done.Len() > 0) {
		return false, err
	}
	counted := 0
	p.refused = 0
	for i, seq := range open {
		a := p.answers.open[seq]
		// The true number of the delivery may be higher. It only bounds the ack floor.
		p.state.Pending[seq] = backup.Pending{Sequence: info.AckFloor.Consumer + uint64(i) + 1, Timestamp: p.waitBegin(a).UnixNano()}
		if a.nak && time.Since(a.at) >= a.delay {
			p.refused++
		}
		if a.deliveries > 1 {
			p.state.Redelivered[seq] = a.deliveries - 1
			if p.isLatest(a, clockSlack) {
				counted++
			}
		}
	}
	p.uncounted = len(open) > counted
	p.counted = counted
	return true, p.doubtPending(first, &done, open)
}

// underEarlierFilter handles a consumer that counts more pending messages than its filter matches, as after an update of the filter.
// It sets outsideFilter if it cannot tell which they are.
func (p *consumerPlan) underEarlierFilter(first uint64, done *seqset.Set, matching []uint64) ([]uint64, error) {
	last := min(p.info.Delivered.Stream, math.MaxInt64-1)
	all, err := history{p.streamCopy}.matching(nil, first, last, done, p.info.NumAckPending)
	if err != nil || len(all) == len(matching) {
		return matching, err
	}
	unanswered := 0 // includes removed messages, which may be pending too
	for seq := done.NextAbsent(first); seq <= last && unanswered <= p.info.NumAckPending; seq = done.NextAbsent(seq + 1) {
		unanswered++
	}
	p.unmatched = true
	p.outsideFilter = unanswered != p.info.NumAckPending
	return all, nil
}

// deriveForCutover avoids a snapshot while the endpoint is closed, because versions before 2.15 send all messages first. It reports
// whether it has found the state. The plan before the pause still takes the snapshot, which has the delays of older NAKs.
func (p *consumerPlan) deriveForCutover() (bool, error) {
	costly := p.mode != awaitingPause && !p.from.snapshotsMessages() && p.source.State.Bytes > snapshotWindow
	if !costly || p.info.NumRedelivered > 0 || p.holdsSpent() {
		return false, nil
	}
	found, err := p.derive() // before the pause, this only fills the searches
	earlier := p.planned
	if !found || earlier == nil || (!p.busy && len(p.state.Pending) != p.info.NumAckPending) {
		clear(p.state.Pending)
		clear(p.state.Redelivered)
		p.counted = 0
		p.uncounted = false
		p.assumesFilter = false
		p.unmatched = false
		return false, err
	}
	for _, c := range earlier.consumers {
		if c.Config.Name != p.info.Name || !c.Created.Equal(p.info.Created) {
			continue
		}
		for seq, now := range p.state.Pending {
			if then, known := c.State.Pending[seq]; known && p.answers.open[seq].at.IsZero() {
				now.Timestamp = then.Timestamp
				p.state.Pending[seq] = now
			}
		}
	}
	return true, nil
}

// firstOpen returns the lowest sequence that the consumer may still deliver. The ack floor is 0 until the first message is acknowledged.
func (p *consumerPlan) firstOpen() (uint64, error) {
	if p.info.AckFloor.Consumer > 0 {
		return p.info.AckFloor.Stream + 1, nil
	}
	first, err := p.beginning()
	return max(first, p.info.AckFloor.Stream+1), err
}

// beginning returns the first sequence that a consumer with deliveries may have delivered.
func (p *consumerPlan) beginning() (uint64, error) {
	h := history{p.streamCopy}
	info := p.info
	first, err := natsstate.Beginning(h, info.Config, info.Created)
	if err != nil || first <= 1 || info.NumAckPending == 0 {
		return first, err
	}
	// The time of creation is too late if nats-server has restored the consumer, or if the clocks of its servers differ.
	later, err := h.matching(info.Config.Filters(), first, info.Delivered.Stream, new(seqset.Set), info.NumAckPending)
	for missing := info.NumAckPending - len(later); missing > 0 && first > 1 && err == nil && !p.busy; missing-- {
		first, err = h.LastBefore(info.Config.Filters(), first)
	}
	return max(first, 1), err
}

// ackWait returns the time after which a delivery is repeated.
func (p *consumerPlan) ackWait(deliveries uint64) time.Duration {
	if steps := p.info.Config.Backoff; len(steps) > 0 {
		return steps[min(max(deliveries, 1), uint64(len(steps)))-1]
	}
	return p.info.Config.AckWait
}

// isLatest reports whether the message cannot have been delivered again since the answer. This program sees an answer later than the
// server does, and by another clock; slack allows for that.
func (p *consumerPlan) isLatest(a answer, slack time.Duration) bool {
	if a.consumerSeq == p.info.Delivered.Consumer {
		return true
	}
	wait := a.delay
	if !a.nak {
		wait = p.ackWait(a.deliveries)
	}
	last := p.info.Delivered.Last
	return time.Since(a.at) < wait || (last != nil && last.Before(a.at.Add(wait-slack)))
}

// waitBegin returns the time from which the ack wait of a pending message counts. a is zero for a message without an answer.
func (p *consumerPlan) waitBegin(a answer) time.Time {
	switch latest := !a.at.IsZero() && (p.isLatest(a, 0) || p.info.NumRedelivered == 0); {
	case latest && a.nak:
		return a.at.Add(a.delay - p.ackWait(a.deliveries))
	case latest:
		return a.at
	case p.info.Delivered.Last != nil:
		return *p.info.Delivered.Last
	}
	return time.Now()
}

// rewind lets the consumer continue at its ack floor.
func (p *consumerPlan) rewind() error {
	first, err := p.firstOpen()
	at := backup.Position{Consumer: p.info.Delivered.Consumer, Stream: min(first-1, p.info.Delivered.Stream)}
	p.state.Delivered = at
	p.state.AckFloor = at
	p.rewound[p.info.Name] = true
	p.lose("the source does not name the %d unacknowledged messages, so all messages after %d are delivered again, "+
		"without their delays and delivery counts", p.info.NumAckPending, at.Stream)
	const skipped = "unacknowledged messages that its filter no longer matches are not delivered again"
	if p.outsideFilter {
		p.lose(skipped)
	} else if len(p.info.Config.Filters()) > 0 && !isMQTT(p.name) { // an update of the filter leaves no trace
		p.doubt("consumer %q: %s, if the filter was updated since their delivery", p.info.Name, skipped)
	}
	return err
}

// deriveSpent finds the messages that have reached max_deliver. Such a message is delivered, not pending, and still in the
// stream. That proves nothing if another consumer keeps the message there.
func (p *consumerPlan) deriveSpent(all []*consumerPlan) error {
	config := p.info.Config
	h := history{p.streamCopy}
	noneCounted := config.MaxDeliver > 1 && p.info.NumRedelivered == p.counted // the info counts none for a limit of 1
	if p.info.Delivered.Consumer == 0 || noneCounted {
		return nil
	}
	first, err := p.beginning()
	if err != nil {
		return err
	}
	kept, err := h.matching(config.Filters(), first, p.state.Delivered.Stream, &p.answers.settled, math.MaxInt)
	if err != nil {
		return err
	}
	kept = slices.DeleteFunc(kept, func(seq uint64) bool { return p.needs(seq) })
	if len(kept) == 0 {
		return nil
	}
	var needed, shared seqset.Set // by other consumers
	for _, other := range all {
		if other == p || p.source.Config.Retention == api.RetentionWorkQueue {
			continue
		}
		theirs, err := h.matching(other.info.Config.Filters(), kept[0], kept[len(kept)-1], new(seqset.Set), math.MaxInt)
		if err != nil {
			return err
		}
		for _, seq := range theirs {
			if other.needs(seq) {
				needed.Add(seq, seq)
			} else if other.info.Config.MaxDeliver > 0 {
				shared.Add(seq, seq)
			}
		}
	}
	doubtful := 0
	for _, seq := range kept {
		seen := p.answers.spent.Contains(seq)
		if !seen && needed.Contains(seq) {
			doubtful++
			continue
		}
		p.state.Redelivered[seq] = uint64(config.MaxDeliver)
		if seen || !shared.Contains(seq) {
			p.counted++
		}
	}
	if doubtful > 0 && (config.MaxDeliver == 1 || p.info.NumRedelivered != p.counted) {
		p.lose("the source does not tell which of %d messages have reached max_deliver, so they stay only until the other consumers "+
			"acknowledge them", doubtful)
	}
	return nil
}

// needs reports whether a message that matches the filter is pending or not delivered yet.
func (p *consumerPlan) needs(seq uint64) bool {
	_, pending := p.state.Pending[seq]
	return pending || seq > p.state.Delivered.Stream
}
