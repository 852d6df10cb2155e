package stream

import (
	"strings"
	"testing"

	"peregrine/jetstream/api"
)

// Behind a link, only the position of a control header tells a client's message from a republished one.
func TestControlHeaderAfterTheOriginIsFromAClient(t *testing.T) {
	const origin = "Nats-Time-Stamp: t\r\nNats-Last-Sequence: 0\r\n"
	const control = "Nats-Batch-Id: b\r\n"
	for lines, want := range map[string]bool{control + origin: true, origin + control: false} {
		m := Message{Header: []byte("NATS/1.0\r\n" + lines + "\r\n")}
		if got := m.forwarded(); got != want {
			t.Errorf("%q: forwarded is %v, want %v", lines, got, want)
		}
	}
}

func TestConditionsApplyUnlessTheRepublishingStreamHasMarkedThem(t *testing.T) {
	republished := func(lines ...string) []string {
		origin := begin(t, func(c *api.StreamConfig) {
			c.AllowAtomic = true
			c.Republish = &api.Republish{Source: ">", Destination: "copy.>"}
		})
		origin.pub("seq", "a", "", lines...)
		header := strings.TrimSpace(string(origin.out.Publishes[0].Header))
		return strings.Split(header, "\r\n")[1:]
	}
	batch := []string{"Nats-Batch-Id: b", "Nats-Batch-Sequence: 1"}
	h := begin(t, atomicStream)
	h.pub("empty", "a", "", append(batch, republished()...)...)
	h.pub("10071", "a", "", append([]string{"Nats-Expected-Last-Sequence: 9"}, republished()...)...)
	h.pub("10071", "a", "", append([]string{"Nats-Expected-Last-Sequence: 9"}, republished("Nats-Expected-Stream: S")...)...)
	h.holds()
	h.pub(`{"seq":1}`, "a", "", republished(append(batch, commit)...)...)
	h.pub(`{"seq":2}`, "a", "", republished("Nats-Expected-Last-Sequence: 0")...)
}
