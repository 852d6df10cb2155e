//go:build overload && linux

package overload

import (
	"io"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// The publisher stays at most one round ahead of the healthy subscriber.
func subscribersThatDoNotRead(t *testing.T) {
	const subscribers, rounds, each = 1000, 50, 50
	s := startSite(t, layout{servers: 1, mib: 128})
	healthy := s.logIn("a")
	sub := harness.Subscribe(t, healthy, "s", "")
	harness.Flush(t, healthy)
	a := &actor{site: s, ctx: t.Context(), user: "a"}
	a.times(subscribers, func(int) {
		c := a.nats(idle, "SUB s 1\r\nPING\r\n")
		if c == nil {
			t.Fatal("a subscriber cannot connect")
		}
		harness.NewPeer(t, c).Await("PONG")
	})
	t.Log("all subscribers are connected")
	received := 0
	for round := 0; round < rounds && received == round*each && s.dead() == 0; round++ {
		for range each {
			must(t, s.admins["a"].Publish("s", filler[:16_000]))
		}
		for range each {
			if _, err := sub.NextMsg(3 * time.Minute); err != nil {
				t.Logf("%v, after %d reconnects", err, healthy.Stats().Reconnects)
				break
			}
			received++
		}
		if round%10 == 0 {
			t.Logf("%d messages have arrived; MiB: %v", received, memoryOf(s.Servers[0]))
		}
	}
	s.requireAlive()
	atLeast(t, "messages of the healthy subscriber", received, rounds*each)
}

// A reader that is slower than the disk pulls more than fits into memory.
func largeBatchForASteadyReader(t *testing.T) {
	const messages = 100
	s := startSite(t, layout{servers: 1, mib: 128})
	a := &actor{site: s, ctx: t.Context(), name: "S", user: "a"}
	a.stream(`"storage":"file"`)
	a.times(messages, func(int) { a.request("S.x", "%s", filler) })
	a.request("$JS.API.CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`)
	c := a.nats(idle, "SUB in 1\r\nPUB $JS.API.CONSUMER.MSG.NEXT.S.c in 3\r\n%d\r\n", messages)
	must(t, c.SetReadDeadline(time.Now().Add(harness.Patience)))
	received := 0
	for ; received < messages; received++ {
		if _, err := io.CopyN(io.Discard, c, int64(len(filler))); err != nil {
			t.Log(err)
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	s.requireAlive()
	atLeast(t, "received MB", received, messages)
}
