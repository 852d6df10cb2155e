package delivery

import (
	"fmt"
	"testing"

	"peregrine/internal/testworld/poll"
)

func TestSubscriptionsShareABudget(t *testing.T) {
	h := newHouse(t)
	h.hub.SetOptions(HubOptions{ServerName: "test", SubscriptionBytes: 100 * subscriptionBytes})
	p := h.connect("A")
	for i := range 100 {
		p.send(fmt.Sprintf("SUB s.%d %d\r\n", i, i))
	}
	p.sync()
	other := new(Client)
	other.Dispatcher = h.hub.Dispatchers()[0]
	if !other.HasMemoryFor(subscriptionsAssured) || other.HasMemoryFor(subscriptionsAssured+1) {
		t.Error("a full server must give a client exactly the assured subscriptions")
	}
	for i := range 50 {
		p.send(fmt.Sprintf("UNSUB %d\r\n", i))
	}
	p.sync()
	if !other.HasMemoryFor(40) {
		t.Error("UNSUB has not freed memory")
	}
	if err := p.Close(); err != nil {
		t.Fatal(err)
	}
	poll.Stepping(t, timeout, "the memory of a closed client is free", func() {}, func() bool { return h.hub.subscribed.Load() == 0 })
}
