package mqtt

import (
	"fmt"
	"testing"

	"peregrine/conformance/harness"
)

// A client sends a burst and a DISCONNECT, and connects again while the server still works on the burst.
func TestTakeoverKeepsTheInputThatHasArrived(t *testing.T) {
	t.Parallel()
	const messages, rounds = 1000, 4
	x := start(t, harness.Peregrine, "", "peregrine { loops: 4 }").plain(t, 5)
	nc := x.nats()
	sub := harness.Subscribe(t, nc, "x", "")
	harness.Flush(t, nc)
	x.discard("x", 200)

	// Each round is a takeover within a second of the last one. A client that has sent its DISCONNECT may do that.
	device := login{id: "device", will: &msg{topic: "x", payload: "will"}}
	c := x.connect(device)
	for round := range rounds {
		var burst [][]byte
		for i := range messages {
			burst = append(burst, c.publishPacket(msg{topic: "x", payload: fmt.Sprint(round, ".", i)}))
		}
		c.send(append(burst, frame(0xe0))...)
		c = x.connect(device)
	}
	c.pub("x", 0, "end")
	for n := range rounds * messages {
		if got, want := string(next(t, sub).Data), fmt.Sprint(n/messages, ".", n%messages); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	}
	if got := string(next(t, sub).Data); got != "end" {
		t.Fatalf("got %s, want end", got)
	}
}
