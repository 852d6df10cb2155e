package lifecycle

import (
	"slices"
	"testing"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
)

type stoppedClock struct{ port.Runtime }

func (stoppedClock) Now() int64 { return 1 }

type oneLoop struct{ port.Core }

func (oneLoop) Loops() int { return 1 }

// newTestShard returns a shard that runs no turns.
func newTestShard(config *host.Config) *shard {
	config.Env, config.Budget = &port.Env{Runtime: stoppedClock{}, Core: oneLoop{}}, budget.New(1<<30, 1, nil)
	return new(Cluster).newShard(host.New(config, new(engine.Shard)))
}

func TestEachStateIsReachedAndCanEnd(t *testing.T) {
	reached := []state{opening}
	for i := 0; i < len(reached); i++ {
		s := reached[i]
		if slices.Contains(transitions[s], closed) == (s == closed) {
			t.Errorf("%v leads to %v", s, transitions[s])
		}
		for _, next := range transitions[s] {
			if !slices.Contains(reached, next) {
				reached = append(reached, next)
			}
		}
	}
	if len(reached) != len(stateNames) || closed.String() != "closed" {
		t.Errorf("reached %v of %v", reached, stateNames)
	}
}

func TestEventCountsOnlyInItsEpoch(t *testing.T) {
	f := func(between func(*Replica), want bool) {
		t.Helper()
		r := &Replica{state: leading, stream: newTestShard(new(host.Config)).NewStream(new(directory.Account), new(api.StreamConfig))}
		got := false
		x := r.expect(infoCommitted{inTime: func() bool { return true }, answer: func(*api.StreamInfo) { got = true }})
		between(r)
		x.happen()
		if got != want {
			t.Errorf("handled %v, want %v", got, want)
		}
	}
	f(func(*Replica) {}, true)
	f(func(r *Replica) { r.stream.SwitchBarrier(nil) }, true) // the stream has become a group
	f(func(r *Replica) { r.stream.BeginEpoch(nil) }, false)
	f(func(r *Replica) { r.state = closed }, false)
}
