package mqtt

import (
	"slices"
	"testing"

	"peregrine/codec/mqtt"
	"peregrine/internal/delivery"
	"peregrine/internal/protocols/mqtt/broker"
)

// resubscriber is a connection with the filter "a" at QoS 0. The test takes the place of its loop, and of its broker's loop.
type resubscriber struct {
	broker.Host
	broker.Peer
	t        *testing.T
	conn     *Conn
	filter   *filter
	broker   *broker.Broker
	atSubAck []uint8 // the filter's QoS when each SUBACK left
}

func newResubscriber(t *testing.T) *resubscriber {
	c := &Conn{runner: &runner{rung: true}, client: new(delivery.Client)} // a runner that is rung posts no step
	r := &resubscriber{t: t, conn: c, filter: &filter{conn: c}}
	r.filter.options.Store(&broker.Subscription{Filter: "a"})
	c.client.Subs = map[string]*delivery.Subscription{"a": {Via: r.filter}}
	c.brokerConn.Peer, c.brokerConn.Version = r, 4
	r.broker = broker.New(r, new(broker.Settings))
	return r
}

func (r *resubscriber) Random() uint64       { return 1 }
func (r *resubscriber) Finished(*broker.Job) {}
func (r *resubscriber) Send([]byte)          { r.atSubAck = append(r.atSubAck, r.filter.options.Load().QoS) }

func (r *resubscriber) subscribe(qos uint8) {
	r.t.Helper()
	var p mqtt.Packet
	parser := mqtt.Parser{Version: 4}
	if _, err := parser.Next([]byte{0x82, 6, 0, 1, 0, 1, 'a', qos}, &p); err != nil {
		r.t.Fatal(err)
	}
	r.conn.onSubscribe(&p)
}

// wantAtSubAcks passes the events to the broker.
func (r *resubscriber) wantAtSubAcks(qos ...uint8) {
	r.t.Helper()
	for _, e := range r.conn.runner.events {
		e.call(r.broker)
	}
	if !slices.Equal(r.atSubAck, qos) {
		r.t.Errorf("the filter had the QoS %v at the SUBACKs, want %v", r.atSubAck, qos)
	}
}

// The broker may run before the connection's loop has got beyond posting the SUBSCRIBE.
func TestHigherQoSHoldsBeforeItsSubAck(t *testing.T) {
	r := newResubscriber(t)
	former := r.filter.options.Load()
	r.subscribe(1)
	r.filter.options.Store(former) // takes back what the loop has done after posting
	r.wantAtSubAcks(1)
}

func TestLateBrokerUndoesNoLaterSubscribe(t *testing.T) {
	r := newResubscriber(t)
	r.subscribe(1)
	r.subscribe(0)
	r.wantAtSubAcks(0, 0)
}
