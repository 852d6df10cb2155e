package jetstream

import (
	"regexp"
	"slices"
	"testing"
)

// attempts is how often a case is played if the outcomes differ. nats-server counts and removes some messages a little later
// than it says, so each of its outcomes is right.
const attempts = 3

// A verdict keeps the outcome of Peregrine that counts for a case. That is the first outcome, so a race in Peregrine
// fails the test. Only in a case that races with a clock does the latest outcome count: when the machine stalls
// between two steps, a correct server gives other answers.
type verdict[T any] struct {
	timed, played bool
	outcome       T
}

func newVerdict[T any](steps ...string) *verdict[T] {
	return &verdict[T]{timed: slices.ContainsFunc(steps, timedText.MatchString)}
}

// counted takes the outcome of an attempt, and returns the outcome to compare with nats-server's.
func (v *verdict[T]) counted(latest T) T {
	if v.timed || !v.played {
		v.outcome, v.played = latest, true
	}
	return v.outcome
}

// timedText matches a step that starts a short timer, or work in the background.
var timedText = regexp.MustCompile(`[:\[]\d{7,11}\b` + // from 1 ms to 100 s, in nanoseconds
	`|\dm?s\b|<now|TTL|Nats-Schedule|"mirror"|"sources"` +
	`|ephemeral|CONSUMER\.CREATE|flow_control|\bfetch `) // these have a short time by default

func TestOnlyTimedCasesGetAnotherOutcomeOfPeregrine(t *testing.T) {
	check := func(want, step string) {
		t.Helper()
		v := newVerdict[string]("info S", step)
		v.counted("first")
		if got := v.counted("second"); got != want {
			t.Errorf("the %s outcome counts", got)
		}
	}
	check("first", `create S {"max_msgs":1000}`)
	check("first", `consumer c "ack_wait":3600000000000`)
	check("second", `consumer c "ack_wait":250000000`)
	check("second", `consumer c "ack_policy":"flow_control"`)
	check("second", "wait 100ms")
	check("second", "header Nats-TTL: 1")
}
