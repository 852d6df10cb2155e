package broker

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"peregrine/codec"
	"peregrine/codec/mqtt"
	"peregrine/internal/base/receipt"
	"peregrine/internal/protocols/mqtt/message"
)

// A batch with a duplicate is sent again without it. A link can lose the tail of the old batch and the head of the new one.
// The stream must not join the remaining parts.
func TestPartsOfDifferentBatchesAreNotJoined(t *testing.T) {
	const messages = 4
	for duplicateAt := range messages + 1 {
		for head := range messages {
			t.Run(fmt.Sprintf("duplicate=%d/head=%d", duplicateAt, head), func(t *testing.T) {
				s := newServer(t, true)
				s.addOfflineSubscriber()
				publisher := s.connectDevice(1)

				s.publishWithKey()
				original := s.holdBatch(1)
				for n := range messages + 1 {
					if n == duplicateAt {
						s.publishWithKey()
					}
					if n < messages {
						publisher.publishPayload(uint16(n+1), fmt.Sprint("payload ", n))
					}
				}
				s.holdBatch(0) // the writes wait for the open batch
				s.deliver(original)
				old := s.holdBatch(messages + 1)
				s.deliver(old)
				s.deliver(old[:head]) // a repetition without its tail
				s.deliver(s.holdBatch(1))
				s.deliver(s.holdBatch(messages)[head:])
				for range 10 {
					s.pass(refusalDelay)
					s.exchange(0, nil)
				}

				if acks := len(publisher.conn.in); acks != messages {
					t.Errorf("got %d acknowledgements, want %d", acks, messages)
				}
				stored := slices.DeleteFunc(slices.Clone(s.js.streams["$MQTT_msgs"].messages), func(m fakeMessage) bool {
					return !bytes.Contains(m.Payload, []byte("payload "))
				})
				if len(stored) != messages {
					t.Errorf("the stream has %d messages, want %d", len(stored), messages)
				}
			})
		}
	}
}

func (s *server) connectDevice(id int) *device {
	d := &device{w: s.world, id: id, version: mqtt.V311, subscribed: true}
	d.act(false)
	s.exchange(0, nil)
	d.post(func(b *Broker, c *Conn) { b.Ready(c, nil) })
	s.exchange(0, nil)
	return d
}

func (s *server) addOfflineSubscriber() {
	d := s.connectDevice(0)
	j := d.job(mqtt.SubAck, 1)
	s.do(func(b *Broker) { b.Subscribe(j, []Change{{Filter: "+", QoS: 2}}) })
	s.exchange(0, nil)
	d.conn.end()
	s.exchange(0, nil)
}

func (d *device) publishPayload(id uint16, payload string) {
	j := d.job(mqtt.PubAck, id)
	j.QoS = 1
	j.Message = message.Message{Subject: []byte("t"), Payload: []byte(payload)}
	d.conn.do(func(b *Broker) { b.Publish(j) })
}

// publishWithKey publishes a QoS 2 message from another account. Each further call is a retransmission.
func (s *server) publishWithKey() {
	s.jobs++
	j := &Job{QoS: 2, Key: "k", Share: func(receipt.Outcome, string) {}, Message: message.Message{Subject: []byte("t")}}
	s.do(func(b *Broker) { b.Publish(j) })
}

// holdBatch returns the parts of the next batch instead of delivering them.
func (s *server) holdBatch(want int) (parts []message.Message) {
	s.t.Helper()
	s.exchange(0, func(m message.Message) bool {
		if codec.HeaderGet(m.Header, "Nats-Batch-Id") == nil {
			return false
		}
		parts = append(parts, m)
		return true
	})
	if len(parts) != want {
		s.t.Fatalf("the batch has %d parts, want %d", len(parts), want)
	}
	return parts
}

func (s *server) deliver(requests []message.Message) {
	for _, m := range requests {
		s.js.take(m)
	}
	s.js.sync()
}
