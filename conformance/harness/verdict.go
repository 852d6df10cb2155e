package harness

import (
	"testing"
	"time"

	"peregrine/internal/testworld/stall"
)

// Rounds limits how often a Verdict lets a case be played.
const Rounds = 6

// ElectionMargin is the margin (see package stall) of a test that an election would disturb. A server suspects a peer after this silence.
const ElectionMargin = 500 * time.Millisecond

// A Verdict decides which server plays a case again if the outcomes differ. nats-server always does, because chance decides some of its
// answers. Peregrine's outcome stands, unless the machine stalled while Peregrine played.
type Verdict[T any] struct {
	// Margin is the delay after which a correct server may answer differently. It is 0 for a case without timers.
	Margin time.Duration

	round   int
	stands  bool
	outcome T
	record  stall.Record
}

// Round returns the number of the current round, from 0.
func (v *Verdict[T]) Round() int { return v.round }

// Stands reports whether Peregrine already has an outcome that counts.
func (v *Verdict[T]) Stands() bool { return v.stands }

// Outcome returns Peregrine's outcome. It calls play only if none stands.
func (v *Verdict[T]) Outcome(play func() T) T {
	if !v.stands {
		v.record = stall.During(func() { v.outcome = play() })
		v.stands = true
	}
	return v.outcome
}

// Again ends a round, and reports whether another one follows. difference is empty if the outcomes are equal. A difference in the last
// round fails the test.
func (v *Verdict[T]) Again(tb testing.TB, difference string) bool {
	tb.Helper()
	if difference == "" {
		return false
	}
	v.round++
	switch {
	case v.round == Rounds:
		tb.Errorf("%s\n(%s)", difference, v.record.Describe(v.Margin))
		return false
	case v.round > 1 && v.record.Excuses(tb, v.Margin, difference): // nats-server is asked first
		v.stands = false
	default:
		RetryReference(tb, difference)
	}
	return true
}

// RetryReference logs that nats-server is asked again, while Peregrine's answer stands.
func RetryReference(tb testing.TB, difference string) {
	tb.Helper()
	tb.Logf("RETRY: nats-server may answer differently by chance\n%.2000s", difference)
}
