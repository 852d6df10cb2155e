package broker

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/message"
)

const busyRetained, busySubscribers = 10, 8

// newServer returns the only server of a new world.
func newServer(t *testing.T, linked bool) *server {
	w := &world{t: t, random: rand.New(rand.NewPCG(1, 0)), now: Time{1, 1e12}, settings: Settings{
		APIPrefix: "$JS.API.", Linked: linked, Timeout: 5 * time.Second, AckWait: time.Hour, MaxAckPending: 8,
		Members: func() int { return 1 },
	}}
	s := &server{world: w, name: "n"}
	w.js.send, w.servers = w.send, []*server{s}
	w.js.crash()
	s.restart()
	return s
}

// newScans returns a server whose subscribers have just asked JetStream for their retained messages.
func newScans(t *testing.T, linked bool) *server {
	s := newServer(t, linked)
	w := s.world
	for id := range busySubscribers {
		d := &device{w: w, id: id, version: mqtt.V311, subscribed: true}
		w.devices = append(w.devices, d)
		d.act(false)
		s.exchange(0, nil)
		d.post(func(b *Broker, c *Conn) { b.Ready(c, nil) })
	}
	for i := range busyRetained {
		j := w.devices[0].job(0, 0)
		j.Message = message.Message{Subject: fmt.Append(nil, "t", i), Payload: []byte("value")}
		s.do(func(b *Broker) { b.Retain(j); b.Answer(j) })
	}
	s.exchange(0, nil)
	var reads []message.Message
	for _, d := range w.devices {
		j := d.job(mqtt.SubAck, 1)
		s.do(func(b *Broker) { b.Subscribe(j, []Change{{Subscription{Filter: "+"}, true}}) })
	}
	for range 20 {
		s.pass(10 * time.Millisecond)
		s.exchange(0, func(m message.Message) bool {
			if readsRetained(m) {
				reads = append(reads, m)
			}
			return readsRetained(m)
		})
	}
	s.requests = reads
	if len(reads) != busySubscribers {
		t.Fatalf("%d reads", len(reads))
	}
	return s
}

func readsRetained(m message.Message) bool {
	return bytes.HasSuffix(m.Subject, []byte("DIRECT.GET."+retainedStream))
}

// exchange passes requests and answers until none is left. Each answer takes that time. lost, if set, selects requests that vanish.
func (s *server) exchange(each time.Duration, lost func(message.Message) bool) {
	for s.step(nil); len(s.requests)+len(s.answers) > 0; s.js.sync() {
		switch {
		case len(s.answers) > 0:
			m := s.answers[0]
			s.answers = s.answers[1:]
			s.step(&m)
			s.pass(each)
		case lost != nil && lost(s.requests[0]):
			s.requests = s.requests[1:]
		default:
			s.deliverRequest()
		}
	}
}

func (s *server) checkServed() {
	s.t.Helper()
	for _, d := range s.devices {
		got := slices.DeleteFunc(d.conn.in, func(packet []byte) bool { return mqtt.Type(packet[0]>>4) != mqtt.Publish })
		if d.conn.closed || len(got) != busyRetained {
			s.t.Errorf("subscriber %d has %d retained messages, and is closed: %v", d.id, len(got), d.conn.closed)
		}
	}
}

// JetStream answers all the time, but the last subscriber waits much longer than the timeout. No read is sent twice either.
func TestBusyJetStreamClosesNoSubscriber(t *testing.T) {
	for _, linked := range []bool{false, true} {
		s, reads := newScans(t, linked), 0
		s.exchange(300*time.Millisecond, func(m message.Message) bool {
			if readsRetained(m) {
				reads++
			}
			return false
		})
		s.checkServed()
		if reads != busySubscribers {
			t.Errorf("%d reads for %d subscribers", reads, busySubscribers)
		}
	}
}

func TestOvertakenReadIsRepeated(t *testing.T) {
	s := newScans(t, false)
	s.requests = s.requests[1:]
	s.exchange(300*time.Millisecond, nil)
	s.pass(retryDelay)
	s.exchange(0, nil)
	s.checkServed()
}

func TestSilentJetStreamClosesSubscribers(t *testing.T) {
	s := newScans(t, false)
	s.pass(s.settings.Timeout)
	if slices.ContainsFunc(s.devices, func(d *device) bool { return !d.conn.closed }) {
		t.Error("a subscriber waits for longer than the timeout")
	}
}
