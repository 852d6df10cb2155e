package poll

import (
	"testing"
	"time"
)

// Until calls done until it returns true, and fails the test after the limit. It pauses at most 10 ms between two calls.
func Until(tb testing.TB, limit time.Duration, what string, done func() bool) {
	tb.Helper()
	Stepping(tb, limit, what, growingPause(10*time.Millisecond), done)
}

// Stepping is Until for a fact that step brings closer. It calls step instead of pausing.
func Stepping(tb testing.TB, limit time.Duration, what string, step func(), done func() bool) {
	tb.Helper()
	if !repeat(limit, step, done) {
		tb.Fatalf("timed out after %v: %s", limit, what)
	}
}

// Within reports whether done returns true within the limit, and pauses between two calls. Any goroutine may call it.
func Within(limit, pause time.Duration, done func() bool) bool {
	return repeat(limit, func() { time.Sleep(pause) }, done)
}

// WithBackoff is Within for a costly condition. Its pause doubles up to pauseMax.
func WithBackoff(limit, pauseMax time.Duration, done func() bool) bool {
	return repeat(limit, growingPause(pauseMax), done)
}

// Retry is Within for a function that says what is wrong. It returns the last error.
func Retry(limit, pause time.Duration, attempt func() error) (err error) {
	Within(limit, pause, func() bool {
		err = attempt()
		return err == nil
	})
	return err
}

func repeat(limit time.Duration, step func(), done func() bool) bool {
	for end := time.Now().Add(limit); !done(); step() {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

func growingPause(pauseMax time.Duration) func() {
	pause := time.Millisecond
	return func() {
		time.Sleep(pause)
		pause = min(2*pause, pauseMax)
	}
}
