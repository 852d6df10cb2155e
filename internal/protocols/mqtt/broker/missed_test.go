package broker

import (
	"testing"

	"peregrine/codec/mqtt"
)

func TestDroppedMessageEndsOnlyItsCleanSessions(t *testing.T) {
	s := newServer(t, true)
	subscribe := func(id, filter string, expiry uint32) *Conn {
		c := &Conn{Peer: &conn{server: s}, ClientID: id, Version: mqtt.V5, Expiry: expiry}
		s.do(func(b *Broker) { b.Connect(c) })
		s.exchange(0, nil)
		s.do(func(b *Broker) {
			b.Ready(c, nil)
			b.Subscribe(&Job{Conn: c, Answer: mqtt.SubAck}, []Change{{Filter: filter, QoS: 1}})
		})
		s.exchange(0, nil)
		return c
	}
	clean, kept, other := subscribe("clean", "a", 0), subscribe("kept", "a", Forever), subscribe("other", "b", 0)
	s.do(func(b *Broker) { b.Missed(Pick{Subject: "a"}) })
	if !clean.closed || kept.closed || other.closed {
		t.Errorf("closed: clean %v, persistent %v, with another filter %v", clean.closed, kept.closed, other.closed)
	}
}
