package broker

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/message"
)

// newSubscriber returns a client with a window of one message, which subscribes to its own publishes.
func newSubscriber(t *testing.T) *device {
	w := &world{t: t, random: rand.New(rand.NewPCG(1, 0)), now: Time{1, 1e12}, settings: Settings{
		APIPrefix: "$JS.API.", Timeout: 5 * time.Second, AckWait: time.Hour, MaxAckPending: 1,
		Members: func() int { return 1 },
	}}
	s := &server{world: w, name: "n"}
	w.js.send = w.send
	w.servers = []*server{s}
	w.js.crash()
	s.restart()
	d := &device{w: w, qos: 1, version: mqtt.V311, received: []int{0}}
	for !d.subscribed {
		d.act(false)
		s.exchange(0, nil)
	}
	return d
}

// burst stores further messages, which the client does not read yet.
func (d *device) burst(count int) {
	for range count {
		d.publish(d.next)
		d.next++
	}
	d.conn.exchange(0, nil)
}

// catchUp acknowledges all messages, and checks the number of direct gets for them. device.take checks their order.
func (d *device) catchUp(wantReads int) {
	d.w.t.Helper()
	reads := 0
	for len(d.conn.in) > 0 {
		d.act(false)
		d.conn.exchange(0, func(m message.Message) bool {
			if bytes.Contains(m.Subject, []byte("DIRECT.GET.")) {
				reads++
			}
			return false
		})
	}
	if left := d.conn.broker.memory.bytes; d.received[0] != d.next || reads != wantReads || left != 0 {
		d.w.t.Fatalf("%d of %d messages with %d reads, want %d; %d bytes are left", d.received[0], d.next, reads, wantReads, left)
	}
}

func TestFullWindowCausesNoRead(t *testing.T) {
	d := newSubscriber(t)
	d.burst(10)
	d.catchUp(0)
}

func TestStreamFillsTheGapsOfTheCache(t *testing.T) {
	d := newSubscriber(t)
	d.burst(4)
	d.w.pass(recentTime) // three waiting entries expire
	d.burst(5)
	memory := &d.conn.broker.memory
	memory.bytes += ShareMax / 8
	d.burst(2)
	memory.bytes -= ShareMax / 8
	d.burst(5)
	d.catchUp(3 + 2)
}
