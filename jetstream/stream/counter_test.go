package stream

import (
	"strings"
	"testing"

	"peregrine/jetstream/api"
)

func counters(c *api.StreamConfig) { c.AllowMsgCounter = true }

func TestCounter(t *testing.T) {
	h := begin(t, counters)
	h.pub(`"seq":1,"val":"1"`, "a", "", "Nats-Incr: 1")
	h.pub(`"val":"3"`, "a", "", "Nats-Incr: +2", "Nats-Msg-Id: x")
	h.pub(`{"seq":2,"duplicate": true}`, "a", "", "Nats-Incr: +2", "Nats-Msg-Id: x")
	h.pub(`"val":"0"`, "a", "", "Nats-Incr: -3")
	h.pub(`"val":"5"`, "b", "", "Nats-Incr: 5")
	h.pub(`"val":"100000000000000000000000000000"`, "b", "", "Nats-Incr: 99999999999999999999999999995")
	if got := h.stored()[2]; got != `3 a [Nats-Incr: -3] {"val":"0"}` {
		t.Error(got)
	}
	h.pub("10169", "a", "")
	h.pub("10169", "a", "", "Other: 1")
	h.pub("10170", "a", "x", "Nats-Incr: 1")
	h.pub("10171", "a", "", "Nats-Incr: bogus")
	for _, line := range []string{"Nats-Rollup: sub", "Nats-Expected-Stream: S", "Nats-Expected-Last-Sequence: 5",
		"Nats-Expected-Last-Subject-Sequence: 3", "Nats-Expected-Last-Msg-Id: x"} {
		h.pub("10171", "a", "", "Nats-Incr: 1", line)
	}
	h.s.options.MaxPayload = 60
	h.pub("10054", "b", "", "Nats-Incr: 1")

	h = begin(t, nil)
	h.pub("10168", "a", "", "Nats-Incr: 1")
}

func TestBrokenCounter(t *testing.T) {
	h := begin(t, nil)
	h.pub("", "a", "text")
	c := *h.s.config
	c.AllowMsgCounter = true
	if err := h.s.Configure(&c, h.now, &h.out); err != nil {
		t.Fatal(err)
	}
	h.pub("10172", "a", "", "Nats-Incr: 1")
}

func TestCountersInBatch(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) { c.AllowMsgCounter, c.AllowAtomic = true, true })
	send := func(want, seq string, lines ...string) {
		t.Helper()
		h.pub(want, "a", "", append([]string{"Nats-Batch-Id: b", "Nats-Batch-Sequence: " + seq}, lines...)...)
	}
	send("empty", "1", "Nats-Incr: 1")
	send(`"seq":2`, "2", "Nats-Incr: 2", commit)
	if got := strings.Join(h.stored(), " "); !strings.Contains(got, `{"val":"1"}`) || !strings.Contains(got, `{"val":"3"}`) {
		t.Error(got)
	}
}

// A stream that gathers counters adds what each of them has grown.
func TestSourcedCounter(t *testing.T) {
	h := begin(t, counters)
	sourced := func(origin, total string) {
		t.Helper()
		header := block("Nats-Incr: 1", "Nats-Stream-Source: "+origin)
		ack, _ := h.s.Publish(&Message{Subject: []byte("a"), Header: []byte(header), Payload: []byte(`{"val":"` + total + `"}`), Sourced: true},
			h.now, &h.out)
		if ack.Error != nil {
			t.Fatal(ack.Error)
		}
	}
	h.pub("", "a", "", "Nats-Incr: 10")
	sourced("X 1 > > x", "5")
	sourced("Y 7 > > y", "100")
	sourced("X 2 > > x", "7")
	want := `4 a [Nats-Incr: 2] [Nats-Stream-Source: X 2 > > x] [Nats-Counter-Sources: {"X":{"x":"7"},"Y":{"y":"100"}}] {"val":"117"}`
	if got := h.stored()[3]; got != want {
		t.Errorf("\n got %s\nwant %s", got, want)
	}
}
