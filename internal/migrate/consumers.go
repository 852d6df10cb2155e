package migrate

import (
	"errors"
	"io"
	"math"

	"github.com/nats-io/nats.go"

	"peregrine/internal/feed"
	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/store"
)

// consumers returns the consumers of the source with their positions. The info of a consumer only counts its pending
// messages. A snapshot names them. Without one, the consumer goes on at its ack floor.
func (c *streamCopy) consumers() (list []*feed.Consumer) {
	var states map[string]*backup.ConsumerState
	for _, info := range c.source.consumers {
		state := &backup.ConsumerState{Delivered: position(info.Delivered), AckFloor: position(info.AckFloor)}
		if info.NumAckPending > 0 || info.NumRedelivered > 0 || c.keepsSpent(info.Config) && c.held.Len() > 0 {
			if states == nil {
				states = c.snapshotStates()
			}
			if exact := states[info.Name]; exact != nil && exact.Delivered.Consumer == info.Delivered.Consumer && len(exact.Pending) == info.NumAckPending {
				state = c.holdSpent(exact, info.Config)
			} else if info.NumAckPending > 0 {
				state.AckFloor.Stream = max(state.AckFloor.Stream, max(info.Config.OptStartSeq, 1)-1)
				state.Delivered.Stream, state.AckFloor.Consumer = state.AckFloor.Stream, state.Delivered.Consumer
				c.note("%s > %s: the source does not name the %d unacknowledged messages, so all messages after %d are delivered again",
					c.name, info.Name, info.NumAckPending, state.AckFloor.Stream)
			}
		}
		list = append(list, &feed.Consumer{Consumer: backup.Consumer{Config: c.consumerConfig(info), State: state}, Created: info.Created})
	}
	return list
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

// keepsSpent reports whether a message stays in the stream because it has reached the consumer's limit of deliveries.
func (c *streamCopy) keepsSpent(config *api.ConsumerConfig) bool {
	return config.MaxDeliver > 0 && c.source.Config.Retention != api.RetentionLimits
}

// holdSpent makes such messages pending. nats-server only remembers their deliveries.
func (c *streamCopy) holdSpent(s *backup.ConsumerState, config *api.ConsumerConfig) *backup.ConsumerState {
	if !c.keepsSpent(config) {
		return s
	}
	for seq, again := range s.Redelivered {
		if _, pending := s.Pending[seq]; !pending && c.held.Contains(seq) {
			if s.Pending == nil {
				s.Pending = map[uint64]backup.Pending{}
			}
			s.Pending[seq], s.Redelivered[seq] = backup.Pending{Timestamp: math.MaxInt64}, max(again, 1)-1 // see package consumer
		}
	}
	return s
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
