package mqtt

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// The last message of a connection stays ahead of the first one of the client's next connection, which is on another loop.
func TestReconnectKeepsOrder(t *testing.T) {
	t.Parallel()
	const loops, rounds = 4, 200
	begin := func(t *testing.T) *stage {
		return start(t, harness.Peregrine, "", fmt.Sprintf("peregrine { loops: %d }", loops)).plain(t, 4)
	}

	// A loop queues such a message in several turns. Its other output must not wait for the last one.
	t.Run("during a wide fan-out", func(t *testing.T) {
		x := begin(t)
		nc := x.nats()
		harness.Subscribe(t, nc, "wide", "")
		sub := harness.Subscribe(t, nc, "x", "")
		harness.Flush(t, nc)
		harness.SubscribeAndDiscard(t, x.rawNATS(), "wide", 50000)
		var broadcasters []*harness.Peer
		for range loops {
			broadcasters = append(broadcasters, x.rawNATS())
		}
		for round := range rounds {
			old, young := x.clean(fmt.Sprint("c", round)), x.dial()
			broadcaster := broadcasters[round%loops]
			broadcaster.Send("PUB wide 0\r\n\r\n")
			old.send(old.publishPacket(msg{topic: "x", payload: "old"}), frame(0xe0))
			old.expect("EOF")
			young.login(login{id: fmt.Sprint("c", round)}, "CONNACK 00")
			young.pub("x", 0, "new")
			if first, second := next(t, sub), next(t, sub); string(first.Data) != "old" || string(second.Data) != "new" {
				t.Fatalf("round %d: got %q before %q", round, first.Data, second.Data)
			}
			young.disconnect()
			broadcaster.Send("PING\r\n")
			broadcaster.Await("PONG")
		}
	})

	// The loop of the old connection reads its last message and its DISCONNECT in one turn, and writes that message afterwards.
	t.Run("without waiting for the end", func(t *testing.T) {
		x := begin(t)
		nc := x.nats()
		sub := harness.Subscribe(t, nc, "x", "")
		harness.Flush(t, nc)
		for round := range 10 * rounds {
			id := fmt.Sprint("c", round)
			old, young := x.clean(id), x.dial()
			old.send(old.publishPacket(msg{topic: "x", payload: "old"}), frame(0xe0))
			young.send(young.connectPacket(login{id: id}), young.publishPacket(msg{topic: "x", payload: "new"}))
			young.expect("CONNACK 00")
			old.cut()
			young.pub("x", 0, "end")
			var got []string
			for !slices.Contains(got, "end") {
				got = append(got, string(next(t, sub).Data))
			}
			if order := strings.Join(got, " "); order != "old new end" {
				t.Fatalf("round %d: got %s", round, order)
			}
			young.cut()
		}
	})
}

func (x *stage) rawNATS() *harness.Peer {
	p := harness.Dial(x.t, x.Addr)
	p.Connect()
	p.Flush()
	return p
}
