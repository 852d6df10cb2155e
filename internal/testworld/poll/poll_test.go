package poll

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// recorder keeps the failure of a test.
type recorder struct {
	testing.TB
	failure string
}

func (r *recorder) Fatalf(format string, args ...any) { r.failure = fmt.Sprintf(format, args...) }

func TestUntil(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &recorder{TB: t}
		calls := 0
		Until(r, time.Second, "the third call", func() bool { calls++; return calls == 3 })
		if r.failure != "" || calls != 3 {
			t.Errorf("%d calls, failure %q", calls, r.failure)
		}
		Until(r, time.Second, "never", func() bool { return false })
		if r.failure != "timed out after 1s: never" {
			t.Errorf("failure %q", r.failure)
		}
	})
}

func TestRetryReturnsTheErrorOfTheFirstCallAfterTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		err := Retry(time.Second, 300*time.Millisecond, func() error { calls++; return fmt.Errorf("call %d", calls) })
		if err == nil || err.Error() != "call 5" {
			t.Errorf("got %v", err)
		}
	})
}

func TestBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var times []time.Duration
		begun := time.Now()
		ok := WithBackoff(10*time.Millisecond, 4*time.Millisecond, func() bool { times = append(times, time.Since(begun)); return false })
		if got := fmt.Sprint(times); ok || got != "[0s 1ms 3ms 7ms 11ms]" {
			t.Errorf("%v after calls at %s", ok, got)
		}
	})
}
