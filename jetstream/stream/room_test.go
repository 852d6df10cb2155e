package stream

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// eachLimit runs a script with a stream that has three messages on a and one on b, and that one kind of limit makes full.
func eachLimit(t *testing.T, change func(*api.StreamConfig), script func(h *harness)) {
	for _, limit := range []string{"max_msgs", "max_bytes", "account"} {
		t.Run(limit, func(t *testing.T) {
			h := begin(t, func(c *api.StreamConfig) {
				c.AllowAtomic = true
				c.Discard = api.DiscardNew
				change(c)
			})
			for _, subject := range []string{"a", "a", "a"} {
				h.pub(`"seq"`, subject, strings.Repeat("x", 200))
			}
			h.pub(`"seq":4`, "b", "")
			msgs, bytes := h.s.messages.Held()
			h.update(func(c *api.StreamConfig) {
				switch limit {
				case "max_msgs":
					c.MaxMsgs = int64(msgs)
				case "max_bytes":
					c.MaxBytes = int64(bytes)
				default:
					h.s.options.Room = func(added, freed uint64) *api.Error {
						if _, held := h.s.messages.Held(); added > freed && held+added-freed > bytes {
							return api.ErrAccountResourcesExceeded.Err()
						}
						return nil
					}
				}
			})
			h.pub("exceeded", "c", "")
			script(h)
		})
	}
}

func (h *harness) update(change func(*api.StreamConfig)) {
	h.t.Helper()
	c := *h.s.config
	change(&c)
	if err := h.s.Configure(&c, h.now, &h.out); err != nil {
		h.t.Fatal(err)
	}
}

// commit publishes an atomic batch of empty messages, each a subject with header lines, and checks the last ack.
func (h *harness) commit(want string, messages ...[]string) {
	h.t.Helper()
	for i, m := range messages {
		lines := append([]string{"Nats-Batch-Id: b", fmt.Sprint("Nats-Batch-Sequence: ", i+1)}, m[1:]...)
		if i < len(messages)-1 {
			h.pub("empty", m[0], "", lines...)
		} else {
			h.pub(want, m[0], "", append(lines, "Nats-Batch-Commit: 1")...)
		}
	}
}

func TestFullStreamAcceptsAChangeThatMakesRoom(t *testing.T) {
	history := func(c *api.StreamConfig) { c.MaxMsgsPerSubject = 3 }
	for name, script := range map[string]func(h *harness){
		"subject rollup":   func(h *harness) { h.pub(`"seq":5`, "a", strings.Repeat("x", 500), "Nats-Rollup: sub") },
		"stream rollup":    func(h *harness) { h.pub(`"seq":5`, "c", "", "Nats-Rollup: all") },
		"empty rollup":     func(h *harness) { h.pub("exceeded", "c", "", "Nats-Rollup: sub") },
		"history":          func(h *harness) { h.pub(`"seq":5`, "a", "", "KV-Operation: DEL") },
		"batch of history": func(h *harness) { h.commit(`"seq":8`, []string{"a"}, []string{"a"}, []string{"a"}, []string{"a"}) },
		"late rollup":      func(h *harness) { h.commit(`"seq":6`, []string{"c"}, []string{"a", "Nats-Rollup: sub"}) },
		"growing batch":    func(h *harness) { h.commit("exceeded", []string{"c"}, []string{"b", "Nats-Rollup: sub"}) },
		"mirror": func(h *harness) {
			if err := h.s.Copy(&store.Message{Seq: 9, Subject: []byte("a"), Header: []byte(block("Nats-Rollup: sub"))}, &h.out); err != nil {
				h.t.Error(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) { eachLimit(t, history, script) })
	}
}

func TestFullStreamGetsItsMarkers(t *testing.T) {
	markers := func(c *api.StreamConfig) { c.AllowMsgTTL, c.SubjectDeleteMarkerTTL = true, time.Hour }
	eachLimit(t, markers, func(h *harness) {
		h.update(func(c *api.StreamConfig) { c.MaxMsgs, c.MaxBytes, c.MaxMsgSize, c.MaxAge = 1, 1, 1, 5*time.Second })
		h.pass(6*time.Second, 6*time.Second)
		if got := strings.Join(h.stored(), "\n"); strings.Count(got, "Nats-Marker-Reason") != 2 {
			h.t.Errorf("stored: %s", got)
		}
	})
}

func TestMarkerDoesNotWaitForAFullDisk(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) {
		c.AllowMsgTTL, c.SubjectDeleteMarkerTTL, c.MaxMsgsPerSubject = true, time.Hour, 1
	})
	h.pub(`"seq":1`, "a", "", "Nats-TTL: 1")
	h.s.options.Room = func(_, _ uint64) *api.Error { return api.ErrInsufficientResources.Err() }
	h.pass(3*time.Second, time.Second)
	h.holds("2 a [Nats-Marker-Reason: MaxAge] [Nats-TTL: 1h0m0s] [Nats-Rollup: sub]")
}

func TestNothingLeavesASealedStream(t *testing.T) {
	for _, retention := range []api.Retention{api.RetentionLimits, api.RetentionInterest, api.RetentionWorkQueue} {
		h := begin(t, func(c *api.StreamConfig) { c.Retention, c.AllowMsgTTL, c.AllowMsgSchedules = retention, true, true })
		member, err := h.s.Add(&countingConsumer{messages: h.s.messages}, nil, false, h.now)
		if err != nil {
			t.Fatal(err)
		}
		h.pub(`"seq":1`, "a", "", "Nats-TTL: 1")
		h.pub(`"seq":2`, "a", "")
		h.pub(`"seq":3`, "s", "", toTarget, h.at(time.Second))
		want := h.stored()
		h.update(func(c *api.StreamConfig) { c.Sealed = true })
		h.update(func(c *api.StreamConfig) { c.MaxMsgsPerSubject = 1 })
		if h.s.Settled(member, 2, h.now, &h.out) != nil || h.s.Drop(member, h.now, &h.out) != nil {
			t.Fatal("the store has failed")
		}
		h.pass(3*time.Second, time.Second)
		h.restart()
		h.s.Recheck()
		h.pass(3*time.Second, time.Second)
		h.holds(want...)
	}
}

func TestTimestampsRiseStrictly(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) { c.AllowAtomic = true })
	first := h.now
	h.pub("", "a", "")
	h.commit(`"seq":3`, []string{"a"}, []string{"b"})
	h.s.Publish(&Message{Subject: []byte("a"), Sourced: true}, h.now, &h.out)
	h.now -= int64(time.Second) // the clock of the next leader
	h.restart()
	h.pub(`"seq":5`, "a", "")
	for i := range int64(5) {
		var m store.Message
		if err := h.s.messages.Load(store.Seq(i+1), &m); err != nil || m.Time != first+i {
			t.Errorf("message %d is %d ns after the first, %v", i+1, m.Time-first, err)
		}
	}
}

func TestFullStreamAcceptsOneDeleteMarkerForEachKey(t *testing.T) {
	eachLimit(t, func(c *api.StreamConfig) { c.MaxMsgsPerSubject = 5 }, func(h *harness) {
		h.pub("exceeded", "c", "", "KV-Operation: DEL")
		h.pub("exceeded", "b", "a value", "KV-Operation: DEL")
		h.pub(`"seq":5`, "b", "", "KV-Operation: DEL")
		h.pub("exceeded", "b", "", "KV-Operation: DEL")
		if msgs, _ := h.s.messages.Held(); msgs != 5 {
			h.t.Errorf("the stream has %d messages, want 5", msgs)
		}
	})
}

func TestFullMirrorAcceptsTheMarkersOfItsOrigin(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) {
		c.Discard = api.DiscardNew
		c.MaxMsgs = 1
	})
	h.pub(`"seq":1`, "a", "")
	h.s.config.Mirror = &api.StreamSource{Name: "ORIGIN"}
	for header, accepted := range map[string]bool{"Other: x": false, "Nats-Marker-Reason: MaxAge": true} {
		m := &Message{Subject: []byte("b"), Header: []byte(block(header)), Sourced: true}
		h.s.decider.read(m.Header)
		if ack := h.s.decider.decide(m, h.now, nil); (ack.Error == nil) != accepted {
			t.Errorf("%s: %+v", header, ack)
		}
	}
}
