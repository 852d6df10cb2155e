package clock

import (
	"testing"
	"time"
)

func TestLagIsTheTimeThatTheClockHasSkipped(t *testing.T) {
	const h, start = int64(time.Hour), int64(1e18)
	var j Jumps
	f := func(timestamp, want int64) {
		t.Helper()
		if got := j.Lag(timestamp); got != want {
			t.Errorf("the lag is %v, want %v", time.Duration(got), time.Duration(want))
		}
	}
	j.Set(100*h, start)
	f(start-h, 100*h)
	f(start+1, 100*h)
	f(start+50*h, 0) // a mirror has copied it from a server with the right time
	f(start+100*h, 0)
	j.Set(102*h, start+h)
	f(start, 102*h)
	f(start+100*h, 2*h)
	for i := range int64(3 * periodsMax) {
		j.Set(102*h+(i+1)*noise, start+(2+i)*h)
	}
	if lag := j.Lag(start + 110*h); len(j.past) > periodsMax || lag <= 0 || lag > 3*periodsMax*noise {
		t.Errorf("%d periods, and a lag of %v", len(j.past), time.Duration(lag))
	}
	j.Set(0, start+100*h)
	f(start, 0)
}
