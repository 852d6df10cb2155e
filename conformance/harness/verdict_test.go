package harness

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

type recorder struct {
	testing.TB
	log    string
	failed bool
}

func (r *recorder) Logf(format string, args ...any) { r.log += fmt.Sprintf(format, args...) }
func (r *recorder) Errorf(string, ...any)           { r.failed = true }

// Peregrine would answer correctly the second time.
func TestWrongAnswerStands(t *testing.T) {
	for _, margin := range []time.Duration{0, time.Hour} {
		tb := &recorder{TB: t}
		v := Verdict[string]{Margin: margin}
		plays := 0
		play := func() string {
			plays++
			if plays == 1 {
				return "a difference"
			}
			return ""
		}
		for v.Again(tb, v.Outcome(play)) {
		}
		if plays != 1 || !tb.failed || strings.Count(tb.log, "RETRY: nats-server") != Rounds-1 {
			t.Errorf("margin %v: %d plays, failed %t, log %q", margin, plays, tb.failed, tb.log)
		}
	}
}
