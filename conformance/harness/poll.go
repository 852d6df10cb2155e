package harness

import (
	"testing"
	"time"
)

// Within calls done until it returns true, with a pause between two calls. It returns false if a call that ends after the limit
// still returns false. Any goroutine may call it.
func Within(limit, pause time.Duration, done func() bool) bool {
	for end := time.Now().Add(limit); !done(); time.Sleep(pause) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

// Retry is Within for a function that says what is wrong. It returns the last error.
func Retry(limit, pause time.Duration, attempt func() error) (err error) {
	Within(limit, pause, func() bool {
		err = attempt()
		return err == nil
	})
	return err
}

// Poll calls done until it returns true, and fails the test after Patience. It
// is for facts without a notification, such as the content of a file or a
// figure in /proc or in monitoring. Between two calls it pauses to save CPU
// time.
func Poll(tb testing.TB, what string, done func() bool) {
	tb.Helper()
	PollFor(tb, Patience, what, done)
}

// PollFor is Poll with a limit of its own.
func PollFor(tb testing.TB, limit time.Duration, what string, done func() bool) {
	tb.Helper()
	if !Within(limit, 10*time.Millisecond, done) {
		tb.Fatalf("in vain: %s", what)
	}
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
