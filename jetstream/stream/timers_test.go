package stream

import (
	"math"
	"testing"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// rests lets a minute pass, and checks that the stream then waits for no time that is over.
func (h *harness) rests() {
	h.t.Helper()
	for range 60 {
		h.now += int64(time.Second)
		if _, err := h.s.messages.Expire(h.now, 1000); err != nil {
			h.t.Fatal(err)
		}
		if more, err := h.s.Tick(h.now, &h.out); more || err != nil {
			h.t.Fatalf("more %v, error %v", more, err)
		}
		if at := h.s.NextTick(); at <= h.now {
			h.t.Fatalf("a tick at %d leaves something due at %d", h.now, at)
		}
		if at, some, _ := h.s.messages.NextExpiryAt(h.now); some && at <= h.now {
			h.t.Fatalf("an expiry at %d leaves something due at %d", h.now, at)
		}
	}
}

// Schedules after the year 2262 never fire, and those before 1678 fire once, also after a restart.
func TestSchedulesAtTheEndsOfTime(t *testing.T) {
	for pattern, want := range map[string]int{
		"@every 2500000h": 0, "@every 2562047h47m16s": 0, "@at 2262-04-12T00:00:00Z": 0, "@at 2300-01-01T00:00:00Z": 0,
		"@at 9999-12-31T23:59:59Z": 0, "@at 0001-01-01T00:00:00Z": 1, "@at 1500-01-01T00:00:00Z": 1, "@at 1970-01-01T00:00:00Z": 1,
	} {
		t.Run(pattern, func(t *testing.T) {
			h := begin(t, scheduling)
			h.pub(`"seq":1`, "s", "body", toTarget, "Nats-Schedule: "+pattern)
			for range 2 {
				h.rests()
				if h.count("target") != want {
					t.Errorf("fired %d times, want %d", h.count("target"), want)
				}
				h.restart()
			}
		})
	}
}

// The longest durations of a stream keep messages, ids and batches.
func TestLongestDurations(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) {
		c.MaxAge, c.DuplicateWindow, c.SubjectDeleteMarkerTTL = math.MaxInt64, math.MaxInt64, math.MaxInt64
		c.AllowMsgTTL, c.AllowAtomic, c.AllowBatched = true, true, true
	})
	h.s.options.Batches.Timeout = math.MaxInt64
	h.pub(`"seq":1`, "a", "", "Nats-Msg-Id: x")
	h.pub(`"seq":2`, "b", "", "Nats-TTL: 9223372036854775807")
	h.pub("empty", "c", "", "Nats-Batch-Id: b", "Nats-Batch-Sequence: 1")
	h.rests()
	h.pub(`"seq":4`, "c", "", "Nats-Batch-Id: b", "Nats-Batch-Sequence: 2", "Nats-Batch-Commit: 1")
	h.restart()
	h.rests()
	h.pub("duplicate", "a", "", "Nats-Msg-Id: x")
	if n := len(h.stored()); n != 4 {
		t.Errorf("%d messages are left", n)
	}
}

// A mirror takes the times of another server, which may be any.
func TestCopyFromTheEndOfTime(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) { c.AllowMsgTTL, c.MaxAge = true, time.Hour })
	m := store.Message{Seq: 1, Time: math.MaxInt64 - 1, Subject: []byte("a"), Header: []byte(block("Nats-TTL: 1h", "Nats-Msg-Id: x"))}
	if err := h.s.Copy(&m, &h.out); err != nil {
		t.Fatal(err)
	}
	h.rests()
	if len(h.stored()) != 1 {
		t.Error("the message has expired")
	}
}
