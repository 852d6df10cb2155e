package harness

import (
	"testing"
	"time"

	"peregrine/internal/testworld/poll"
)

// Poll is poll.Until with the limit Patience.
func Poll(tb testing.TB, what string, done func() bool) {
	tb.Helper()
	poll.Until(tb, Patience, what, done)
}

// Receive returns the next value of a channel, or its zero value if it is closed. It fails the test after the limit.
func Receive[T any](tb testing.TB, ch <-chan T, limit time.Duration, what string) (v T) {
	tb.Helper()
	select {
	case v = <-ch:
	case <-time.After(limit):
		tb.Fatalf("in vain: %s", what)
	}
	return v
}
