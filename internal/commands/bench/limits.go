package bench

import (
	"errors"
	"fmt"

	"peregrine/internal/base/machine/probe"
)

// ErrNeedsProcess skips the scenarios that measure the server's process,
// if only the server's address is known.
var ErrNeedsProcess = fmt.Errorf("%w: needs the server's process: give --pid, or let the benchmark start the server", ErrSkipped)

// ErrSkipped means that this machine or this server cannot run a scenario. The
// error's text has the reason.
var ErrSkipped = errors.New("skipped")

// allowFiles checks that the limit of open files allows n connections. It
// raises the soft limit if possible.
func (r *run) allowFiles(n int) error {
	need := uint64(n + min(n/30, 2048) + 200) // the server keeps a reserve
	limit, err := probe.AllowFiles(need)
	if err == nil && limit < need {
		return fmt.Errorf("%w: %d connections need %d open files, the limit is %d", ErrSkipped, n, need, limit)
	}
	return err
}
