package bench

import (
	"context"
	"time"

	"peregrine/internal/base/machine/probe"
)

// Two things disturb a measurement: other processes of the machine, and the host of a virtual
// machine. The former can be seen before a run. The latter shows only while the processors have work,
// so a pair is judged after it has run. The figures of the servers play no part in that.

const (
	// stolenPct is the metric for stolen time. It covers the whole life of a server, as its longest turn does.
	stolenPct = "stolen_pct"
	// stolenMax is the percentage of stolen time above which a run counts as disturbed.
	stolenMax = 3
	// quietLook is the time for which the machine is watched before it counts as quiet.
	quietLook = 250 * time.Millisecond
)

// calmPair calls pair, which runs each server once, until the host has disturbed none of these runs
// or WaitQuiet has passed. It returns the least disturbed pair and the number of the others.
func (b *Bench) calmPair(ctx context.Context, pair func() ([]Result, error)) (best []Result, dropped int, err error) {
	deadline := time.Now().Add(b.WaitQuiet)
	for ; ; dropped++ {
		if err := b.awaitQuiet(ctx, deadline); err != nil {
			return nil, dropped, err
		}
		runs, err := pair()
		if err != nil {
			return nil, dropped, err
		}
		if best == nil || mostStolen(runs) < mostStolen(best) {
			best = runs
		}
		if mostStolen(best) <= stolenMax || !time.Now().Before(deadline) {
			return best, dropped, nil
		}
	}
}

func mostStolen(runs []Result) float64 { return spreadOf(column(runs, stolenPct)).Max }

// awaitQuiet waits until other processes have used less than disturbedCores for
// a moment. It gives up at the deadline; the report then shows the disturbance.
func (b *Bench) awaitQuiet(ctx context.Context, deadline time.Time) error {
	for time.Now().Before(deadline) {
		if _, busy := MachineIsBusy(ctx); !busy {
			return ctx.Err()
		}
		b.Progress("waiting for the machine to calm down")
	}
	return nil
}

// MachineIsBusy watches the other processes for a moment, and returns the number of cores that they use. busy is false if the system
// does not tell, or if ctx ends.
func MachineIsBusy(ctx context.Context) (cores float64, busy bool) {
	before, err := probe.ReadMachine()
	if err != nil {
		return 0, false
	}
	self := selfCPU().Total()
	begun := time.Now()
	select {
	case <-time.After(quietLook):
	case <-ctx.Done():
		return 0, false
	}
	after, err := probe.ReadMachine()
	if err != nil {
		return 0, false
	}
	others := after.Busy - before.Busy - (selfCPU().Total() - self)
	cores = others.Seconds() / time.Since(begun).Seconds()
	return cores, cores >= disturbedCores
}
