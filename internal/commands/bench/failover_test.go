package bench

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

func TestPauseMeter(t *testing.T) {
	var p pauseMeter
	at := func(ms int) time.Time { return time.UnixMilli(int64(ms)) }
	expect := func(now, longest, timeouts, failed int, calm bool) {
		t.Helper()
		d, gotTimeouts, gotFailed := p.result(at(now))
		if got := p.calm(time.Second, at(now)); d != time.Duration(longest)*time.Millisecond || gotTimeouts != timeouts || gotFailed != failed ||
			got != calm {
			t.Fatalf("got %v, %d timeouts, %d errors, calm %v", d, gotTimeouts, gotFailed, got)
		}
	}
	work := func(from, to int) {
		for ms := from; ms <= to; ms += 10 {
			p.end(p.begin(at(ms)), nil, at(ms))
		}
	}
	early := p.begin(at(-5))
	p.restart(at(0))
	expect(100, 100, 0, 0, false) // the pause still lasts
	lost := p.begin(at(300))
	work(200, 4990)
	expect(4990, 200, 0, 0, false) // two requests are overdue
	p.end(early, context.DeadlineExceeded, at(4995))
	p.end(lost, context.DeadlineExceeded, at(4995))
	expect(4995, 300, 2, 0, true) // requests have failed until 300 ms; their timeout does not count
	slow := p.begin(at(5000))
	work(5000, 5400)
	p.end(slow, nil, at(5400))
	expect(5400, 400, 2, 0, true)
	p.end(p.begin(at(5410)), errors.New("no responders"), at(5410))
	expect(5410, 5410, 2, 1, false)
}

func TestFailoverTableHasTheWorstRunOfEachCell(t *testing.T) {
	scenarios, err := FindScenarios("failover")
	if err != nil || len(scenarios) != 10 {
		t.Fatalf("%d scenarios: %v", len(scenarios), err)
	}
	r := &Report{Seats: []Seat{{Name: "a"}}, Settings: Settings{Pairs: 2}}
	for i, s := range scenarios[4:6] {
		r.add(Comparison{Scenario: s, A: []Result{{Values: Values{"pause_get_ms": float64(1200 * i)}}, {Values: Values{"pause_get_ms": 7}}}})
	}
	var out strings.Builder
	r.writeFailover(&out)
	for _, want := range []string{"leader follower cut kill", "· get, ms 7 1,200"} {
		if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
			t.Errorf("no %q in\n%s", want, out.String())
		}
	}
}
