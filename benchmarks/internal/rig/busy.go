package rig

import (
	"context"
	"fmt"
	"os"

	"peregrine/internal/commands/bench"
)

// WarnIfBusy says so if other processes would disturb the measurement.
func WarnIfBusy(ctx context.Context) {
	if cores, busy := bench.MachineIsBusy(ctx); busy {
		fmt.Fprintf(os.Stderr, "warning: other processes use %.1f cores, so the figures will be unreliable\n", cores)
	}
}
