package delays

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"peregrine/internal/base/logging"
	"peregrine/internal/seams/survey"
)

const ms = time.Millisecond

// process is a recorder whose clock, CPU time and cgroup belong to the test.
type process struct {
	*Recorder
	t          *testing.T
	at         time.Time
	used, held time.Duration
	lines      lines
}

// lines is a log that takes only warnings.
type lines struct {
	logging.NoticeLog
	texts []string
}

func (l *lines) Warnf(format string, args ...any) {
	l.texts = append(l.texts, fmt.Sprintf(format, args...))
}

func zero[T any]() (none T) { return none }

func newProcess(t *testing.T) *process {
	p := &process{t: t, at: time.Unix(1e9, 0)}
	p.Recorder = New(&p.lines, zero[int64])
	p.now = func() time.Time { return p.at }
	p.cpu = func() time.Duration { return p.used }
	p.throttled = func() time.Duration { return p.held }
	p.begin(p.at)
	return p
}

// pass lets time pass, and ticks with that lateness.
func (p *process) pass(d, late time.Duration) {
	p.at = p.at.Add(d + late)
	p.tick(p.at.Add(-late))
}

func (p *process) expect(want ...string) {
	p.t.Helper()
	var got []string
	_, events := p.Survey()
	for _, e := range events {
		got = append(got, fmt.Sprint(e.Cause, " ", e.Longest))
	}
	if !slices.Equal(got, want) {
		p.t.Errorf("events %q, want %q", got, want)
	}
}

func TestStallsAreNamed(t *testing.T) {
	p := newProcess(t)
	p.pass(50*ms, 80*ms)
	p.expect()
	p.pass(50*ms, 400*ms)
	p.expect("paused 400ms")
	p.held += 70 * ms
	p.pass(50*ms, 60*ms)
	p.expect("paused 400ms", "throttled 60ms")

	p = newProcess(t)
	p.held += 70 * ms // far too little for this stall
	p.pass(50*ms, 900*ms)
	p.expect("paused 900ms")
}

func TestStallExplainsADelay(t *testing.T) {
	p := newProcess(t)
	p.at = p.at.Add(450 * ms)
	p.Report(Delay{Cause: survey.CauseDisk, Took: 455 * ms})
	p.TimerFired(300 * ms)
	p.tick(p.at.Add(-400 * ms))
	p.expect("paused 400ms")
	if figures, _ := p.Survey(); figures.Noticed[survey.CausePaused] != 1 {
		t.Errorf("two timers have seen one stall: %v", figures.Noticed)
	}

	p.pass(time.Second, 30*ms)
	p.at = p.at.Add(200 * ms)
	p.Report(Delay{Cause: survey.CauseDisk, Took: 300 * ms})
	p.pass(0, 0)
	p.expect("paused 400ms", "disk 300ms")
}

func TestOtherTimerRevealsAStall(t *testing.T) {
	p := newProcess(t)
	p.at = p.at.Add(time.Second)
	p.TimerFired(300 * ms)
	p.tick(p.at.Add(time.Second))
	p.expect("paused 300ms")
}

func TestEventsAreMergedAndBounded(t *testing.T) {
	p := newProcess(t)
	for _, late := range []time.Duration{200 * ms, 700 * ms, 300 * ms} {
		p.pass(time.Second, late)
	}
	p.expect("paused 700ms")
	for range 2 * eventsMax {
		p.pass(gapMax+time.Second, Slow)
	}
	if _, events := p.Survey(); len(events) != eventsMax || events[0].Longest != 700*ms {
		t.Errorf("%d events, the first is %v", len(events), events[0])
	}
	p.pass(kept+time.Second, 0)
	p.expect()
}

func TestEachFreezeIsAnEvent(t *testing.T) {
	p := newProcess(t)
	p.pass(time.Second, 200*ms)
	p.pass(time.Second, 2*time.Second)
	p.TimerFired(2050 * ms)
	p.pass(0, 0)
	p.pass(time.Second, 3*time.Second)
	p.expect("paused 200ms", "paused 2.05s", "paused 3s")
}

// I3
func TestLogIsBoundedAndComplete(t *testing.T) {
	p := newProcess(t)
	logged := func(want ...string) {
		t.Helper()
		if !slices.EqualFunc(p.lines.texts, want, strings.Contains) {
			t.Errorf("the log has %q, want %q", p.lines.texts, want)
		}
		p.lines.texts = nil
	}
	for range 100 {
		p.pass(100*ms, 200*ms)
	}
	logged("Slow event (paused) at 01:46:40.100 UTC: The process stood still for at least 200ms")
	p.pass(time.Second, 2*time.Second)
	logged("the longest of 100: The process stood still for at least 2s")
	p.pass(time.Second, 300*ms)
	p.pass(time.Second, 0)
	p.Report(Delay{Cause: survey.CauseDisk, Took: 150 * ms, Text: "A publish waited."})
	p.pass(0, 0)
	logged("(disk)")
	p.pass(logEvery, 0)
	logged("at least 300ms")

	p.pass(time.Second, 400*ms)
	logged()
	quit := make(chan struct{})
	close(quit)
	p.Sleep(time.Hour, quit)
	logged("at least 400ms")
}

func TestHistory(t *testing.T) {
	p := newProcess(t)
	p.Shard(0).Total.Record(900*time.Microsecond, 980)
	p.Shard(3).Total.Record(400*ms, 20)
	p.pass(interval, 0)
	p.pass(interval, 0)
	p.Request(2 * ms)
	p.pass(interval, 0)
	figures, _ := p.Survey()
	if len(figures.History) != 2 || figures.History[1].Publish.Count != 0 || figures.History[1].API.Count != 1 {
		t.Fatalf("history: %+v", figures.History)
	}
	if got := figures.History[0].Publish; got.Count != 1000 || got.P50 < 700*time.Microsecond || got.P50 > ms || got.P99 != 400*ms {
		t.Errorf("percentiles: %+v", got)
	}
	h := figures.Publish
	if h.Count() != 1000 || h.Counts[slices.Index(h.Bounds, ms)] != 980 || h.Counts[slices.Index(h.Bounds, 500*ms)] != 20 {
		t.Errorf("histogram: %+v", h)
	}
	for range 2 * kept / interval {
		p.Request(ms)
		p.pass(interval, 0)
	}
	if figures, _ = p.Survey(); len(figures.History) != int(kept/interval)+1 {
		t.Errorf("%d points", len(figures.History))
	}
}

// I1
func TestTicksFollowTheLoad(t *testing.T) {
	check := func(share float64, received func() int64, want int) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			ticks := 0
			cpu := func() time.Duration {
				ticks++
				return time.Duration(share * float64(time.Since(start)))
			}
			r := New(new(lines), received)
			r.cpu = cpu
			r.throttled = zero[time.Duration]
			r.Sleep(2*time.Second, nil)
			r.Sleep(10*time.Second, nil)
			ticks = 0
			r.Sleep(2*time.Second, nil)
			if ticks != want {
				t.Errorf("%d ticks at %v of a CPU, want %d", ticks, share, want)
			}
		})
	}
	eachSecond := func() int64 { return time.Now().Unix() }
	check(0, zero, 1)
	check(0.001, zero, 1)
	check(0.02, zero, 4)
	check(8, zero, 40)
	check(0, eachSecond, 20)
	check(8, eachSecond, 40)
	check(0, func() int64 { return 1 }, 1)
}
