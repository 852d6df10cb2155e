package stream

import (
	"testing"
	"time"

	"peregrine/jetstream/api"
)

// eachCorrection runs a test that corrects a clock that was an hour ahead, while the stream runs or between two runs.
func eachCorrection(t *testing.T, test func(t *testing.T, setBack func(*harness))) {
	t.Run("running", func(t *testing.T) {
		test(t, func(h *harness) { h.now -= int64(time.Hour); h.s.Shift(-int64(time.Hour), h.now) })
	})
	t.Run("restart", func(t *testing.T) {
		test(t, func(h *harness) { h.now -= int64(time.Hour); h.restart() })
	})
}

func TestAnIDFromTheFutureEndsWithItsWindow(t *testing.T) {
	eachCorrection(t, func(t *testing.T, setBack func(*harness)) {
		h := begin(t, nil)
		h.pub(`"seq":1`, "a", "", "Nats-Msg-Id: x")
		setBack(h)
		h.pass(time.Minute, time.Minute)
		h.pub("duplicate", "a", "", "Nats-Msg-Id: x")
		h.pass(time.Minute, time.Minute)
		h.pub(`"seq":2`, "a", "", "Nats-Msg-Id: x")
	})
}

func TestSchedulesRepeatAfterTheClockIsSetBack(t *testing.T) {
	for _, pattern := range []string{"@every 10s", "*/10 * * * * *"} {
		eachCorrection(t, func(t *testing.T, setBack func(*harness)) {
			h := begin(t, scheduling)
			h.pub("", "s", "", toTarget, "Nats-Schedule: "+pattern)
			h.pub("", "date", "", "Nats-Schedule-Target: once", h.at(time.Minute))
			h.pass(15*time.Second, time.Second)
			setBack(h)
			h.pass(2*time.Minute, time.Second)
			if repeated, once := h.count("target"), h.count("once"); repeated != 13 || once != 0 {
				t.Errorf("%q has fired %d times, and the date %d times", pattern, repeated, once)
			}
		})
	}
}

func TestAMessageFromTheFutureKeepsNoOtherOne(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) { c.MaxAge, c.DuplicateWindow = time.Minute, 0 })
	h.now += int64(time.Hour)
	h.pub("", "future", "")
	h.now -= int64(time.Hour)
	for _, wait := range []time.Duration{0, 59*time.Minute + 30*time.Second} { // the second message outlives the time of the first
		h.pass(max(wait-time.Minute, 0), time.Minute)
		h.pass(time.Second, time.Second)
		promised, _, _ := h.s.messages.NextExpiryAt(h.now)
		h.pub("", "present", "")
		if due := h.now + int64(time.Minute); promised > due {
			t.Errorf("the next expiry is %v late", time.Duration(promised-due))
		}
		h.pass(59*time.Second, time.Second)
		if h.count("present") != 1 {
			t.Error("a message has expired early")
		}
		h.pass(time.Second, time.Second)
		h.holds("1 future")
	}
	h.pass(3*time.Minute, time.Minute)
	h.holds()
}
