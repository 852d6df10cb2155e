package migrate

import (
	"errors"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"

	"peregrine/internal/formats/feed"
	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/store"
)

// consumers returns the consumers of the source with their positions.
func (c *streamCopy) consumers() (list []*feed.Consumer, err error) {
	snapshot := sync.OnceValue(c.snapshotStates)
	for _, info := range c.source.consumers {
		state := c.stateOf(info, snapshot)
		if err := c.holdSpent(state, info.Config); err != nil {
			return nil, err
		}
		list = append(list, &feed.Consumer{Consumer: backup.Consumer{Config: c.consumerConfig(info), State: state}, Created: info.Created})
	}
	return list, nil
}

// stateOf returns the state of a consumer. Its info only counts the pending messages. A snapshot may name them. Otherwise
// the consumer goes on at its ack floor.
func (c *streamCopy) stateOf(info *api.ConsumerInfo, snapshot func() map[string]*backup.ConsumerState) *backup.ConsumerState {
	state := &backup.ConsumerState{Delivered: position(info.Delivered), AckFloor: position(info.AckFloor)}
	if info.NumAckPending == 0 && info.NumDeferred == 0 && !c.keepsSpent(info.Config) && !hasOwnState(info.Config) {
		return state
	}
	exact := snapshot()[info.Name]
	switch {
	case exact != nil && exact.Whole != nil:
		return exact
	case info.NumDeferred == 0 && exact != nil && exact.Delivered.Consumer == info.Delivered.Consumer &&
		countPending(exact) == info.NumAckPending:
		state.Pending, state.Redelivered = exact.Pending, exact.Redelivered
	case info.NumAckPending > 0 || info.NumDeferred > 0:
		state.AckFloor.Stream = max(state.AckFloor.Stream, max(info.Config.OptStartSeq, 1)-1)
		state.Delivered.Stream, state.AckFloor.Consumer = state.AckFloor.Stream, state.Delivered.Consumer
		c.note("%s > %s: the source does not name the %d unacknowledged messages, so all messages after %d are delivered again",
			c.name, info.Name, info.NumAckPending, state.AckFloor.Stream)
	}
	return state
}

// hasOwnState reports whether a consumer of Peregrine may have state that its info does not show.
// Any setting of Peregrine counts, also one of a later version.
func hasOwnState(c *api.ConsumerConfig) bool {
	for key, value := range c.Metadata {
		if strings.HasPrefix(key, "peregrine.") && value != "" {
			return true
		}
	}
	return len(c.MaxAckPendingPerSubject) > 0
}

// spentTime is the time of a pending message that has reached the limit of deliveries; see package consumer.
const spentTime = math.MaxInt64

func countPending(s *backup.ConsumerState) (n int) {
	for _, p := range s.Pending {
		if p.Timestamp != spentTime {
			n++
		}
	}
	return n
}

func position(s api.SequenceInfo) backup.Position {
	return backup.Position{Consumer: s.Consumer, Stream: s.Stream}
}

// consumerConfig returns the configuration that the target gets.
func (c *streamCopy) consumerConfig(info *api.ConsumerInfo) *api.ConsumerConfig {
	config := info.Config.Clone()
	if c.Replicas > 0 && config.Replicas > 1 {
		config.Replicas = 0 // as many as the stream
	}
	return config
}

// keepsSpent reports whether messages may stay in the stream because they have reached the consumer's limit of deliveries.
func (c *streamCopy) keepsSpent(config *api.ConsumerConfig) bool {
	return config.MaxDeliver > 0 && c.source.Config.Retention != api.RetentionLimits && c.held.Len() > 0
}

// holdSpent makes such messages pending, or else the target would remove them. nats-server only remembers their deliveries.
// If no other consumer can need a message, it also shows by being below the ack floor.
func (c *streamCopy) holdSpent(s *backup.ConsumerState, config *api.ConsumerConfig) error {
	if !c.keepsSpent(config) {
		return nil
	}
	spent := slices.Collect(maps.Keys(s.Redelivered))
	if c.source.Config.Retention == api.RetentionWorkQueue || len(c.source.consumers) == 1 {
		filters := config.Filters()
		if len(filters) == 0 {
			filters = []string{">"}
		}
		for _, filter := range filters {
			for next := max(c.source.State.FirstSeq, 1); next <= s.AckFloor.Stream; {
				m, err := c.from.message(c.name, api.MsgGetRequest{Seq: next, NextFor: filter})
				if err != nil {
					return err
				}
				if m == nil || m.Sequence > s.AckFloor.Stream {
					break
				}
				spent, next = append(spent, m.Sequence), m.Sequence+1
			}
		}
	}
	pending, again := map[uint64]backup.Pending{}, map[uint64]uint64{}
	maps.Copy(pending, s.Pending)
	maps.Copy(again, s.Redelivered)
	for _, seq := range spent {
		if _, has := pending[seq]; !has && c.held.Contains(seq) {
			pending[seq], again[seq] = backup.Pending{Timestamp: spentTime}, uint64(config.MaxDeliver-1)
		}
	}
	s.Pending, s.Redelivered = pending, again
	return nil
}

// snapshotBytesMax is the size of a stream up to which its whole snapshot is read. Before version 2.15, the consumers
// come last, and the clients would have to wait for them.
const snapshotBytesMax = 256 << 20

// snapshotStates returns the states of the consumers in a snapshot, by name. It is empty if the source makes no snapshot.
func (c *streamCopy) snapshotStates() map[string]*backup.ConsumerState {
	states := map[string]*backup.ConsumerState{}
	chunks, err := c.from.SubscribeSync(c.from.NewInbox())
	if err != nil {
		return states
	}
	defer chunks.Unsubscribe() // ends the snapshot
	if c.from.askOnce("STREAM.SNAPSHOT."+c.name, api.StreamSnapshotRequest{DeliverSubject: chunks.Subject}, nil) != nil {
		return states
	}
	archive, err := backup.NewReader(&download{from: c.from, chunks: chunks})
	if err == nil && len(archive.Consumers) == 0 && c.source.State.Bytes <= snapshotBytesMax {
		for err == nil {
			err = archive.Next(new(store.Message))
		}
	}
	if archive != nil && (err == nil || errors.Is(err, io.EOF)) {
		for _, consumer := range archive.Consumers {
			states[consumer.Config.Name] = consumer.State
		}
	}
	return states
}

// download reads the chunks of a snapshot.
type download struct {
	from   *side
	chunks *nats.Subscription
	rest   []byte
	ended  bool
}

func (d *download) Read(p []byte) (int, error) {
	for len(d.rest) == 0 {
		if d.ended {
			return 0, io.EOF
		}
		m, err := d.from.next(d.chunks)
		if err != nil {
			return 0, err
		}
		if d.rest, d.ended = m.Data, len(m.Data) == 0; m.Reply != "" {
			_ = m.Respond(nil) // without it, the next chunk does not come
		}
	}
	n := copy(p, d.rest)
	d.rest = d.rest[n:]
	return n, nil
}
