package uploader

import (
	"testing"
	"time"

	"peregrine/internal/seams/objects"
	"peregrine/jetstream/internal/base/port"
)

type stoppedClock struct {
	port.Runtime
	now int64
}

func (c stoppedClock) Now() int64   { return c.now }
func (stoppedClock) Random() uint64 { return 0 }

// Without its anchor, the pruner would take the time since 1970 for the uptime, and so trust a wrong clock at once.
func TestPrunerDistrustsTheClockAfterItsStart(t *testing.T) {
	const start, year = int64(1e18), int64(365 * 24 * time.Hour)
	var p pruner
	s := &session{Config: &Config{Env: &port.Env{Runtime: stoppedClock{now: start}}}}
	s.settings.Store(&objects.Backup{Every: time.Minute, Keep: time.Hour})
	p.begin(s)
	p.offset = year // the clock was already wrong at the last look
	if got := p.now(start+1, start+year, time.Hour); got != start+1 {
		t.Errorf("the time for pruning is %v after the start", time.Duration(got-start))
	}
}
