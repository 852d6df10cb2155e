package uploader

import (
	"testing"
	"time"
)

func TestOneClockMakesNoPointOld(t *testing.T) {
	const hour, year, keep = int64(time.Hour), int64(365 * 24 * time.Hour), 10 * time.Hour
	var p pruner
	f := func(steady, wall, want int64) {
		t.Helper()
		if got := p.now(steady, wall, keep); got != want {
			t.Errorf("after %d h the time is %d h, not %d h", steady/hour, got/hour, want/hour)
		}
	}
	// The clock is a year after the last index at the start.
	p = pruner{anchorWall: 100 * hour, offset: year}
	f(0, year, 100*hour)
	f(9*hour, year+9*hour, 109*hour)
	f(10*hour, year+10*hour, year+10*hour)

	// It jumps ahead later, and is then set right.
	f(20*hour, 2*year+20*hour, year+20*hour)
	f(25*hour, 2*year+25*hour, year+25*hour)
	f(26*hour, year+26*hour, year+26*hour)
	f(27*hour, 27*hour, 27*hour)
}
