package natsstate

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
)

// SpentTime is the time of a spent message; see package consumer.
const SpentTime = math.MaxInt64

// HoldsSpent reports whether a consumer can have spent messages.
func HoldsSpent(stream *api.StreamConfig, config *api.ConsumerConfig) bool {
	return config.MaxDeliver > 0 && stream.Retention != api.RetentionLimits
}

// Import converts the state of a consumer in an archive or a feed.
func Import(s *backup.ConsumerState, holdsSpent bool) store.ConsumerChange {
	if s.Whole != nil {
		return *s.Whole
	}
	position := func(p backup.Position) store.Position {
		return store.Position{Delivery: store.DeliverySeq(p.Consumer), Stream: store.Seq(p.Stream)}
	}
	state := store.ConsumerChange{Delivered: position(s.Delivered), AckFloor: position(s.AckFloor)}
	for seq, p := range s.Pending {
		state.Pending = append(state.Pending,
			store.PendingMessage{Stream: store.Seq(seq), Delivery: store.DeliverySeq(p.Sequence), Time: p.Timestamp})
	}
	return AddRedeliveries(state, s.Redelivered, holdsSpent)
}

// AddRedeliveries merges nats-server's counts of redeliveries into a state, and sorts its pending messages.
func AddRedeliveries(state store.ConsumerChange, redelivered map[uint64]uint64, holdsSpent bool) store.ConsumerChange {
	deliveries := func(again uint64) uint32 { return uint32(min(again, math.MaxUint32-1) + 1) }
	pending := state.Pending
	for i := range pending {
		pending[i].Deliveries = deliveries(redelivered[uint64(pending[i].Stream)])
	}
	for seq, again := range redelivered {
		if holdsSpent && seq > 0 && seq <= uint64(state.Delivered.Stream) {
			// The count of a spent message includes the attempt that the limit has prevented.
			pending = append(pending, store.PendingMessage{Stream: store.Seq(seq), Time: SpentTime, Deliveries: deliveries(max(again, 1) - 1)})
		}
	}
	// A message that is really pending comes first, and so stays.
	slices.SortStableFunc(pending, func(a, b store.PendingMessage) int { return cmp.Compare(a.Stream, b.Stream) })
	state.Pending = slices.CompactFunc(pending, func(a, b store.PendingMessage) bool { return a.Stream == b.Stream })
	return state
}

// SettleMissing forgets the spent messages that the stream no longer has. nats-server keeps their counts.
func SettleMissing(state *store.ConsumerState, msgs *store.Messages) {
	for _, p := range state.AllPending(nil) {
		if p.Time == SpentTime && msgs.Missing(p.Stream) {
			state.Settle(p.Stream)
		}
	}
}

// Export converts the state of a consumer for a stream whose last sequence is last. If the state does not fit into the
// form of nats-server, the result has the whole state too, and a reader that ignores it continues at the ack floor.
func Export(whole store.ConsumerChange, last uint64) *backup.ConsumerState {
	position := func(p store.Position) backup.Position {
		return backup.Position{Consumer: uint64(p.Delivery), Stream: min(uint64(p.Stream), last)}
	}
	s := &backup.ConsumerState{Delivered: position(whole.Delivered), AckFloor: position(whole.AckFloor)}
	if s.AckFloor.Stream > s.Delivered.Stream || s.AckFloor.Consumer > s.Delivered.Consumer {
		s.AckFloor.Stream = min(s.AckFloor.Stream, s.Delivered.Stream)
		s.AckFloor.Consumer = min(s.AckFloor.Consumer, s.Delivered.Consumer)
		s.Whole = &whole
	}
	fits := Fits(whole)
	if !fits {
		s.Delivered.Stream = s.AckFloor.Stream
		s.AckFloor.Consumer = s.Delivered.Consumer
		s.Whole = &whole
	}
	if len(whole.Pending) > 0 {
		s.Pending = map[uint64]backup.Pending{}
		s.Redelivered = map[uint64]uint64{}
	}
	for _, p := range whole.Pending {
		switch seq := uint64(p.Stream); {
		case seq == 0 || seq > s.Delivered.Stream:
		case p.Time == SpentTime:
			s.Redelivered[seq] = uint64(max(p.Deliveries, 1))
			s.Whole = &whole // release 0.2.0 finds spent messages only there
		case fits:
			s.Pending[seq] = backup.Pending{Sequence: uint64(p.Delivery), Timestamp: p.Time}
			s.AckFloor.Stream = min(s.AckFloor.Stream, seq-1)
			if p.Deliveries > 1 {
				s.Redelivered[seq] = uint64(p.Deliveries - 1)
			}
		}
	}
	return s
}

// RaiseFloor prepares a result of Export for a stream whose first sequence is first. nats-server restores a consumer into the empty
// stream, and silently ignores a state whose ack floor lies before the start that it has chosen there. RaiseFloor reports whether the
// floor has reached that start. It cannot if the consumer is at a message before its opt_start_seq, which nats-server 2.10 allows.
func RaiseFloor(s *backup.ConsumerState, config *api.ConsumerConfig, first uint64) bool {
	start := max(first, config.OptStartSeq, 1) - 1
	if s.AckFloor.Stream >= start {
		return true
	}
	s.Delivered.Stream = max(s.Delivered.Stream, max(first, 1)-1)
	floor := min(start, s.Delivered.Stream)
	for seq := range s.Pending {
		if seq < first {
			delete(s.Pending, seq)
			delete(s.Redelivered, seq)
		} else {
			floor = min(floor, seq-1)
		}
	}
	s.AckFloor.Stream = max(s.AckFloor.Stream, floor)
	return floor == start
}

// Fits reports whether the form of nats-server can hold a state. It names only the fields that nats-server has, so that
// a new field counts without a change here.
func Fits(state store.ConsumerChange) bool {
	inMessages := slices.ContainsFunc(state.Pending, func(p store.PendingMessage) bool {
		unsent := p.Deliveries == 0 // in the form of nats-server, a pending message has used an attempt
		return unsent || p != store.PendingMessage{Stream: p.Stream, Delivery: p.Delivery, Time: p.Time, Deliveries: p.Deliveries}
	})
	state.Delivered = store.Position{}
	state.AckFloor = store.Position{}
	state.Pending = nil
	return !inMessages && reflect.ValueOf(state).IsZero()
}

// RemoveFinished removes the jobs from a work queue that its consumer has acknowledged. A replica still has them if the
// state of the consumer comes from a more advanced replica.
func RemoveFinished(msgs *store.Messages, config *api.ConsumerConfig, state *store.ConsumerState) error {
	if state.Delivered().Delivery == 0 {
		return nil
	}
	var finished seqset.Set
	filter := store.NewFilter(config.Filters()...)
	for next := store.Seq(1); ; {
		seq, err := msgs.Next(filter, next)
		if err != nil && !errors.Is(err, store.ErrNotFound) {
			return err
		}
		if err != nil || seq > state.Delivered().Stream {
			return msgs.RemoveSet(&finished)
		}
		if _, pending := state.Pending(seq); !pending {
			finished.Add(uint64(seq), uint64(seq))
		}
		next = seq + 1
	}
}

// BelowFloor describes a consumer with pending messages at or below its ack floor, which a purge can cause on nats-server.
func BelowFloor(consumer string) string {
	return fmt.Sprintf("nats-server may drop unacknowledged messages of the consumer %q, whose ack floor has passed them. The copy keeps them",
		consumer)
}
