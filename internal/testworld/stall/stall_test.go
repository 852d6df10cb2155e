package stall

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

// recorder keeps the retries of these tests from the runner's list.
type recorder struct {
	testing.TB
	log string
}

func (r *recorder) Logf(format string, args ...any) { r.log += fmt.Sprintf(format, args...) }

func TestExcuses(t *testing.T) {
	// ms has the start and the end of each delay.
	check := func(want bool, margin time.Duration, ms ...int64) {
		t.Helper()
		for probe := range probeCount {
			var r Record
			for i := 0; i < len(ms); i += 2 {
				r.delays[probe] = append(r.delays[probe], delay{time.UnixMilli(ms[i]), time.UnixMilli(ms[i+1])})
			}
			tb := &recorder{TB: t}
			if got := r.Excuses(tb, margin, ""); got != want || strings.HasPrefix(tb.log, "RETRY: machine stalled") != want {
				t.Errorf("probe %d: excused %t, log %q", probe, got, tb.log)
			}
		}
	}
	check(false, time.Second)
	check(false, time.Second, 0, 499)
	check(true, time.Second, 0, 500)
	check(true, time.Second, 0, 10, 2000, 2300, 2700, 2900)
	check(false, time.Second, 0, 300, 900, 1200, 2000, 2300)
	check(false, 0, 0, 60_000)
}

var errWrong = errors.New("wrong answer")

func TestNoRetryWithoutAStall(t *testing.T) {
	runs := 0
	err := Retry(t, time.Hour, func(int) error {
		runs++
		return errWrong
	})
	if runs != 1 || !errors.Is(err, errWrong) {
		t.Errorf("%d runs, %v", runs, err)
	}
}

// The fsync of the probe hangs through all runs.
func TestRetriesDuringAStallAreLimited(t *testing.T) {
	usual := probes[disk]
	defer func() { probes[disk] = usual }()
	probes[disk] = &probe{work: func() { <-t.Context().Done() }}
	const margin = 20 * time.Millisecond
	tb := &recorder{TB: t}
	err := Retry(tb, margin, func(int) error {
		time.Sleep(margin)
		return errWrong
	})
	if strings.Count(tb.log, "RETRY") != RunsMax-1 || !errors.Is(err, errWrong) {
		t.Errorf("%v after %q", err, tb.log)
	}
}

func TestEarlierDelaysDoNotCount(t *testing.T) {
	now := time.Now()
	p := &probe{users: 1, due: now.Add(time.Hour), delays: []delay{{now.Add(-time.Minute), now.Add(-time.Second)}}}
	if delays := p.leave(now); len(delays) > 0 {
		t.Errorf("delays %v", delays)
	}
}
