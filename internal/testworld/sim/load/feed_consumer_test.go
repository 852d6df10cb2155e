package load

import (
	"testing"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

// A server delivers sequence 2 at time 1, and later sequence 1, both as first deliveries.
func TestEarlierFirstDeliveryNeedsARestartAfterADiskFailure(t *testing.T) {
	for _, test := range []struct {
		name      string
		replicas  int
		failingAt int64
		secondAt  int64
		allowed   bool
	}{
		{name: "restart after a disk failure", replicas: 1, failingAt: 1, secondAt: 2, allowed: true},
		{name: "no restart", replicas: 1, failingAt: 1, secondAt: 1},
		{name: "no disk failure", replicas: 1, failingAt: 100, secondAt: 2},
		{name: "replicated", replicas: 3, failingAt: 1, secondAt: 2},
	} {
		s := virtual.New(1)
		l := &Load{s: s, servers: failingAt{at: test.failingAt}}
		f := &feed{history: newHistory(l, Storage{Replicas: test.replicas})}
		w := &worker{consumer: &consumer{feed: f}, c: &client{Load: l}}
		failure := s.Run(func() {
			w.checkOrder(delivery{&message{}, 2}, &api.Ack{Deliveries: 1}, node.Message{Sent: 1})
			w.checkOrder(delivery{&message{}, 1}, &api.Ack{Deliveries: 1}, node.Message{Sent: test.secondAt})
		})
		if (failure == nil) != test.allowed {
			t.Errorf("%s: the check reports %v", test.name, failure)
		}
	}
}
