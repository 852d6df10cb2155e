package load

import (
	"fmt"
	"strconv"
	"time"

	"peregrine/codec"
	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

// counter is a stream with one counter. Each client repeats an increment of 1 until that is acknowledged, so the value
// always equals the sequence. A watcher follows the stream with ephemeral consumers, as an ordered consumer does.
type counter struct {
	*Load
	config  api.StreamConfig
	stream  *asset
	sent    int
	acked   map[uint64]int // increments by their sequences
	writing int            // number of clients that have not finished
	watched uint64         // the last sequence that the watcher has got
}

func newCounter(l *Load, name string) *counter {
	cfg := l.keptStream(name)
	cfg.AllowMsgCounter = true
	return &counter{Load: l, config: cfg, stream: l.newStream(&cfg), acked: map[uint64]int{}, writing: 2}
}

func (k *counter) start() {
	for i := range k.writing {
		open := 0 // the increment in doubt
		k.sender(fmt.Sprintf("%s client %d", k.config.Name, i), true, func(c *client) error {
			err := c.ensure(k.stream, "STREAM", &k.config)
			for err == nil && (open != 0 || c.nextBurst()) {
				for n := c.random.Between(1, 4); n > 0 && err == nil; n-- {
					err = k.increment(c, &open)
				}
			}
			if err == nil {
				k.writing--
			}
			return err
		})
	}
	k.sender(k.config.Name+" watcher", true, k.watch)
}

func (k *counter) increment(c *client, open *int) error {
	if *open == 0 {
		k.sent++
		*open = k.sent
	}
	ack, _, err := c.publish(subjectOf(k.config.Name, 0), header("Nats-Incr", "+1", "Nats-Msg-Id", strconv.Itoa(*open)), nil)
	switch {
	case err != nil:
		return err
	case k.acked[ack.Seq] != 0:
		c.fail(virtual.Lost, "the increments %d and %d have sequence %d", k.acked[ack.Seq], *open, ack.Seq)
	case !ack.Duplicate && ack.Value != strconv.FormatUint(ack.Seq, 10):
		c.fail(virtual.Differs, "the counter is %q after %d increments", ack.Value, ack.Seq)
	}
	k.s.Count("increment")
	k.acked[ack.Seq], *open = *open, 0
	return nil
}

// watch is a session of the watcher. It ends at a gap in the deliveries.
func (k *counter) watch(c *client) error {
	if err := c.ensure(k.stream, "STREAM", &k.config); err != nil {
		return err
	}
	cfg := api.ConsumerConfig{
		DeliverPolicy: api.DeliverByStartSequence, OptStartSeq: k.watched + 1, AckPolicy: api.AckNone, DeliverSubject: "watch." + c.newReply(),
		FlowControl: true, Heartbeat: time.Second, InactiveThreshold: 4 * time.Second, Replicas: 1, MemoryStorage: true,
	}
	c.conn.Subscribe(cfg.DeliverSubject)
	c.send(api.Prefix+".CONSUMER.CREATE."+k.config.Name, nil, encode(&api.CreateConsumerRequest{Stream: k.config.Name, Config: cfg}))
	k.s.Count("ephemeral consumer")
	if err := k.follow(c, cfg.DeliverSubject); err != nil || k.complete() {
		return err
	}
	return node.ErrClosed // the next session has another consumer
}

func (k *counter) complete() bool { return k.writing == 0 && k.watched == uint64(k.sent) }

// follow takes deliveries until one is missing.
func (k *counter) follow(c *client, subject string) error {
	for next := uint64(1); !k.complete(); {
		m, err := c.next()
		ack, delivery := api.ParseAck([]byte(m.Reply))
		switch {
		case err != nil:
			return err
		case m.To != subject:
			if err := c.decode(m, nil); err != nil {
				return err
			}
		case status(m) == 100 && m.Reply != "":
			c.conn.Publish(node.Message{To: m.Reply})
		case status(m) == 100:
			if string(codec.HeaderGet(m.Header, "Nats-Last-Consumer")) != strconv.FormatUint(next-1, 10) {
				return nil
			}
		case !delivery || ack.ConsumerSeq != next:
			return nil
		case ack.StreamSeq != k.watched+1:
			c.fail(virtual.Skipped, "delivery %d has sequence %d after %d", next, ack.StreamSeq, k.watched)
		case c.storedOf(ack.StreamSeq, m.Subject, m.Payload, m.Sent).number != int(ack.StreamSeq):
			c.fail(virtual.Differs, "sequence %d has the value %s", ack.StreamSeq, m.Payload)
		default:
			k.watched, next = ack.StreamSeq, next+1
			k.s.Count("ordered delivery")
		}
	}
	return nil
}

func (k *counter) drain() {}

// verify checks the value, and that the ephemeral consumers end.
func (k *counter) verify() {
	k.direct(k.config.Name+" audit", func(c *client) error {
		return c.eventually(virtual.Remains, func() (string, error) {
			state, err := c.streamState(k.config.Name)
			switch {
			case err != nil:
				return "", err
			case state.LastSeq != uint64(k.sent) || state.Msgs != state.LastSeq:
				c.fail(virtual.Lost, "the stream has %d of %d messages after %d increments", state.Msgs, state.LastSeq, k.sent)
			case state.Consumers > 0:
				return fmt.Sprintf("%d ephemeral consumers are left", state.Consumers), nil
			}
			return "", nil
		})
	})
}
