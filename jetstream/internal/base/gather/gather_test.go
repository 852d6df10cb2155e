package gather

import (
	"testing"
	"time"
)

const latency = time.Millisecond

// rounds answers n callers some times, and lets them return after a delay. It returns the time after the last return.
func rounds(c *Callers, count, n int, delay time.Duration) (now int64) {
	for range count {
		now += int64(latency)
		c.Answered(n, now, latency)
		now += int64(delay)
		c.Arrived(n, now)
	}
	return now
}

func TestUntil(t *testing.T) {
	expect := func(name string, n int, delay time.Duration, waiting int, at time.Duration, waits bool) {
		t.Helper()
		var c Callers
		now := rounds(&c, 10, n, delay)
		c.Answered(n, now, latency)
		want := int64(0)
		if waits {
			want = now + int64(latency/2)
		}
		if got := c.Until(waiting, now+int64(at)); got != want {
			t.Errorf("%s: got %d, want %d", name, got, want)
		}
	}
	expect("callers that return", 5, latency/10, 0, 0, true)
	expect("two callers that take turns", 1, latency/10, 1, 0, true)
	expect("a lone caller", 1, latency/10, 0, 0, false)
	expect("callers that return late", 5, latency, 5, 0, false)
	expect("after the time limit", 5, latency/10, 5, latency/2, false)
	expect("a clock that is set back", 5, latency/10, 5, -1, false)
}
