package catalog

import (
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/store"
)

// StoredTTL returns store.Message.TTL for a message with this header that another server has stored.
func StoredTTL(header []byte) uint32 {
	var h api.Headers
	h.Parse(header)
	ttl, _ := api.ParseTTL(h.Value(header, api.HeaderTTL))
	if ttl == api.TTLNever {
		return store.TTLNever
	}
	return uint32(min(ttl, store.TTLNever-1))
}

// StartOf returns the start of another server's consumer, if its position alone does not tell what it delivers next. The
// messages up to the consumer's creation stand for the stream as it was then. unplaced means that it has no position.
func StartOf(msgs *store.Messages, config *api.ConsumerConfig, created time.Time, delivered store.Position,
	unplaced bool) (start consumer.Start, err error) {
	if config.DeliverPolicy != api.DeliverLastPerSubject && !unplaced {
		// A position beyond the end of the stream would otherwise count as damage.
		if _, last := msgs.Bounds(); config.OptStartSeq > uint64(last)+1 && delivered.Delivery == 0 {
			start.Next = store.Seq(config.OptStartSeq)
		}
		return start, nil
	}
	newer, err := msgs.SequenceFromTime(created.UnixNano())
	if err != nil {
		return start, err
	}
	switch config.DeliverPolicy {
	case api.DeliverLastPerSubject:
		if bound := max(newer, 1) - 1; delivered.Stream < bound && msgs.Limits().MaxMsgsPerSubject != 1 {
			start.Bound = bound
		}
	case api.DeliverNew:
		start.Next = newer
	case api.DeliverLast:
		start.Next = newer
		var m store.Message
		if newer > 1 && msgs.LoadPrev(store.NewFilter(config.Filters()...), newer-1, &m) == nil {
			start.Next = m.Seq
		}
	case api.DeliverByStartSequence:
		start.Next = store.Seq(config.OptStartSeq)
	case api.DeliverByStartTime:
		if config.OptStartTime != nil {
			start.Next, err = msgs.SequenceFromTime(config.OptStartTime.UnixNano())
		}
	}
	return start, err
}
