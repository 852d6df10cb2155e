package cluster

import (
	"fmt"
	"testing"

	"peregrine/conformance/harness"
)

// A loop queues a message for thousands of subscriptions in several turns. A message that another publisher on that loop
// flushes meanwhile must not wait for it, or a third publisher could overtake that message.
func TestFlushedMessagesStayAheadDuringAWideFanOut(t *testing.T) {
	t.Parallel()
	const loops, subscriptions, rounds, pairs = 4, 20000, 160, 3
	server := start(t, harness.Peregrine, "a", settings{top: withLoops(loops)})
	receiver := connect(t, server)
	harness.Subscribe(t, receiver, "wide", "")
	sub := harness.Subscribe(t, receiver, "x", "")
	harness.Flush(t, receiver)
	var senders, broadcasters []*harness.Peer
	for range loops { // one on each loop
		senders = append(senders, connectRaw(t, server))
	}
	for range loops {
		broadcasters = append(broadcasters, connectRaw(t, server))
	}
	harness.SubscribeAndDiscard(t, connectRaw(t, server), "wide", subscriptions)

	for round := range rounds {
		broadcaster := broadcasters[round/loops%loops]
		broadcaster.Send("PUB wide 0\r\n\r\n") // with further input behind it, the server would deliver it in one turn
		var sent []string
		for i := range 2 * pairs {
			data := fmt.Sprint(round, ".", i)
			sender := senders[(round+i%2)%loops]
			sender.Send("PUB x %d\r\n%s\r\nPING\r\n", len(data), data)
			sender.Await("PONG")
			sent = append(sent, data)
		}
		broadcaster.Send("PING\r\n")
		broadcaster.Await("PONG")
		expectData(t, sub, sent...)
	}
}
