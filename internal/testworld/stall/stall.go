package stall

import (
	"fmt"
	"testing"
	"time"
)

// RunsMax limits the runs of one case, however often the machine stalls.
const RunsMax = 5

// Retry calls run, and calls it again only if it failed during a stall. It returns the last error. attempt counts from 0.
func Retry(tb testing.TB, margin time.Duration, run func(attempt int) error) error {
	tb.Helper()
	for attempt := 0; ; attempt++ {
		var err error
		record := During(func() { err = run(attempt) })
		if err == nil {
			return nil
		}
		if attempt+1 == RunsMax || !record.Excuses(tb, margin, err.Error()) {
			return fmt.Errorf("%w\n(in run %d, %s)", err, attempt+1, record.Describe(margin))
		}
	}
}

// A Record has the delays of each probe during a call, in the order of time. The zero value has none.
type Record struct{ delays [probeCount][]delay }

type delay struct{ from, to time.Time }

// Excuses reports whether the machine stalled for a test with this margin. If so, it logs that the failure is retried.
// Nothing excuses a test with a margin of 0.
func (r Record) Excuses(tb testing.TB, margin time.Duration, failure string) bool {
	tb.Helper()
	if margin <= 0 || max(r.lost(cpu, margin), r.lost(disk, margin)) < margin/2 {
		return false
	}
	tb.Logf("RETRY: machine stalled: %s\n%.2000s", r.Describe(margin), failure)
	return true
}

// Describe returns the measurements as text.
func (r Record) Describe(margin time.Duration) string {
	if margin <= 0 {
		return "no timer is involved"
	}
	return fmt.Sprintf("the probes waited %d ms for a CPU and %d ms for the disk within %v",
		r.lost(cpu, margin).Milliseconds(), r.lost(disk, margin).Milliseconds(), margin)
}

// lost returns the most time that a probe lost within any period of the given length.
func (r Record) lost(probe int, period time.Duration) (most time.Duration) {
	delays := r.delays[probe]
	for i, first := range delays {
		end := first.from.Add(period)
		var sum time.Duration
		for _, d := range delays[i:] {
			if !d.from.Before(end) {
				break
			}
			sum += min(d.to.Sub(d.from), end.Sub(d.from))
		}
		most = max(most, sum)
	}
	return most
}
