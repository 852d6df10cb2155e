package jetstream

import (
	"regexp"
	"strings"
	"testing"
	"time"
)

var (
	// timeText matches a time from 1 ms to 100 s in nanoseconds, or a time with a unit.
	timeText = regexp.MustCompile(`[:\[,](\d{7,11})\b|\b(\d+m?s)\b`)
	// impliedTimer matches a step that starts a timer of a second or more without naming its unit.
	impliedTimer = regexp.MustCompile(`<now|TTL|Nats-Schedule|"mirror"|"sources"|ephemeral|CONSUMER\.CREATE|flow_control`)
)

// marginOf returns the margin of a case for harness.Verdict: its shortest time, from 100 ms to 1 s. A case without timers has none.
func marginOf(steps ...string) time.Duration {
	text := strings.ReplaceAll(strings.Join(steps, "\n"), "fetch ", "50ms ") // the expiry of that step
	times := timeText.FindAllStringSubmatch(text, -1)
	if len(times) == 0 && !impliedTimer.MatchString(text) {
		return 0
	}
	margin := time.Second
	for _, match := range times {
		if match[1] != "" {
			match[2] = match[1] + "ns"
		}
		if d, err := time.ParseDuration(match[2]); err == nil && d > 0 {
			margin = min(margin, d)
		}
	}
	return max(margin, 100*time.Millisecond)
}

func TestMarginOf(t *testing.T) {
	check := func(want time.Duration, steps ...string) {
		t.Helper()
		if got := marginOf(steps...); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	check(0, `create S {"max_msgs":1000}`)
	check(0, `consumer S c {"ack_wait":3600000000000}`)
	check(250*time.Millisecond, `consumer S c {"ack_wait":250000000}`, "wait 300ms")
	check(100*time.Millisecond, "wait 1ms")
	check(time.Second, "header Nats-TTL: 1")
}
