package park

import (
	"testing"
	"time"

	"peregrine/internal/base/machine/poller"
)

// To stop the watchdog and to start it again costs two system calls for each event.
func TestTheWatchdogStaysOnDuringABurst(t *testing.T) {
	p, err := poller.New()
	if err != nil {
		t.Fatal(err)
	}
	p.MayHold = true // each wait below ends at once
	f := func(rate int, watchedFor time.Duration, want bool) {
		t.Helper()
		const now = time.Second
		c := &carrier{poller: p, load: load{cpuTime: noTime}, pace: pace{events: rate}, watchedAt: now - watchedFor}
		p.Wake()
		c.wait(now)
		if on := c.watchedAt != 0; on != want {
			t.Errorf("%d events in a second, watched for %v: the watchdog is on: %v", rate, watchedFor, on)
		}
	}
	f(holdFrom, rewindAfter, true)
	f(holdFrom, stuckAfter-shortHold, false) // it would fire during the hold
	f(holdFrom-1, 0, false)
}
