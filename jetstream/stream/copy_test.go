package stream

import (
	"strings"
	"testing"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// A mirror keeps sequences, times and gaps, and checks no conditions. Without the setting for
// rollups, it does not act on them.
func TestCopy(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) {
		c.Mirror, c.Subjects, c.AllowMsgTTL = &api.StreamSource{Name: "O"}, nil, true
		c.Discard, c.MaxMsgs = api.DiscardNew, 5
		c.AllowRollup = false
	})
	copied := func(want string, seq store.Seq, lines ...string) {
		t.Helper()
		m := store.Message{Seq: seq, Time: h.now - 5e9, Subject: []byte("a"), Header: []byte(block(lines...))}
		err := h.s.Copy(&m, &h.out)
		if got := ""; (err != nil && err.Description != want) || (err == nil && want != got) {
			t.Errorf("copy %d: %v, want %q", seq, err, want)
		}
	}
	if err := h.s.Advance(9, h.now, &h.out); err != nil {
		t.Fatal(err)
	}
	if first, last := h.s.messages.Bounds(); first != 10 || last != 9 {
		t.Errorf("an empty mirror that advanced: %d, %d", first, last)
	}
	copied("", 10, "Nats-Msg-Id: x")
	copied("", 12, "Nats-Msg-Id: x", "Nats-Rollup: all", "Nats-Expected-Stream: O")
	copied("", 12)
	copied("", 13, "Nats-TTL: 6s")
	h.holds("10 a [Nats-Msg-Id: x]", "12 a [Nats-Msg-Id: x] [Nats-Rollup: all] [Nats-Expected-Stream: O]", "13 a [Nats-TTL: 6s]")
	if st, err := h.s.State(); err != nil || st.FirstTime.UnixNano() != h.now-5e9 || st.NumDeleted != 1 {
		t.Errorf("%+v, %v", st, err)
	}
	copied("", 14)
	copied("", 15)
	copied("maximum messages exceeded", 16)
	h.pass(time.Second, time.Second) // counts from when the message was stored at the origin
	copied("", 16)
	if err := h.s.Advance(20, h.now, &h.out); err != nil {
		t.Fatal(err)
	}
	copied("", 20)
	if _, last := h.s.messages.Bounds(); last != 20 || len(h.stored()) != 5 {
		t.Error(last, h.stored())
	}
}

// A mirror that allows rollups removes what the origin has removed.
func TestCopyRollsUp(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) { c.Mirror, c.Subjects = &api.StreamSource{Name: "O"}, nil })
	copied := func(seq store.Seq, subject string, lines ...string) {
		t.Helper()
		if err := h.s.Copy(&store.Message{Seq: seq, Time: h.now, Subject: []byte(subject), Header: []byte(block(lines...))}, &h.out); err != nil {
			t.Fatal(err)
		}
	}
	copied(1, "a")
	copied(2, "b")
	copied(5, "a", "Nats-Rollup: sub")
	h.holds("2 b", "5 a [Nats-Rollup: sub]")
	copied(7, "c", "Nats-Rollup: all")
	h.holds("7 c [Nats-Rollup: all]")
}

// max_msg_size counts what the publisher has sent, and not the headers that servers have added since.
func TestSizeLimitLeavesOutAddedHeaders(t *testing.T) {
	const source = "Nats-Stream-Source: O 1 > > a"
	for _, mirror := range []bool{false, true} {
		h := begin(t, func(c *api.StreamConfig) { c.MaxMsgSize = 10 })
		seq := store.Seq(0)
		copied := func(want bool, payload string, lines ...string) {
			t.Helper()
			seq++
			m := store.Message{Seq: seq, Time: h.now, Subject: []byte("a"), Header: []byte(block(lines...)), Payload: []byte(payload)}
			var err *api.Error
			if mirror {
				err = h.s.Copy(&m, &h.out)
			} else {
				ack, _ := h.s.Publish(&Message{Subject: m.Subject, Header: m.Header, Payload: m.Payload, Sourced: true}, h.now, &h.out)
				err = ack.Error
			}
			if (err == nil) != want {
				t.Errorf("mirror %v, %q %q: %v", mirror, payload, lines, err)
			}
		}
		copied(true, "1234567890", source)
		copied(true, "1234567890", "Nats-Scheduler: s", "Nats-Schedule-Next: purge", source)
		copied(true, "1234567890", "Nats-Stream: R", "Nats-Subject: a", "Nats-Sequence: 2", "Nats-Time-Stamp: t", "Nats-Last-Sequence: 1", source)
		copied(false, "12345678901", source)
		copied(false, "1234567890", "A: b", source)
		h.pub("exceeds maximum", "a", "1234567890", "Nats-Rollup: sub")
	}
}

// The largest header of a client fits into a copy, and still acts there.
func TestHeaderLimitLeavesOutAddedHeaders(t *testing.T) {
	const id, source = "Nats-Msg-Id: x", "Nats-Stream-Source: O 1 > > a"
	h := begin(t, func(*api.StreamConfig) {})
	full := "A: " + strings.Repeat("b", api.MaxHeaderSize-len(block("A: ", id)))
	copied := func(line, id string) api.PubAck {
		ack, _ := h.s.Publish(&Message{Subject: []byte("a"), Header: []byte(block(line, id, source)), Sourced: true}, h.now, &h.out)
		return ack
	}
	first, again, larger := copied(full, id), copied(full, id), copied(full, id+"y")
	if first.Error != nil || !again.Duplicate || larger.Error == nil {
		t.Errorf("%+v, %+v, %+v", first, again, larger)
	}
}
