package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"peregrine/internal/base/machine"
	"peregrine/internal/commands/storebench"
)

const selftestUsage = `
Usage: peregrine selftest <directory>

Tells whether the disk of a directory is fast enough for JetStream. It measures
fsync, then publishes to a temporary server on loopback, and prints the latency
and the rate that publishers can expect.

It takes about 30 seconds and up to 1 GB in a temporary subdirectory, which it
removes. The load slows a server that uses the same disk.

Exit status: 0 after a measurement, whatever its result; 1 if it has failed or
was interrupted; 2 for a usage error.

`

const selftestTime = 30 * time.Second

// selftest runs the sub-command selftest.
func selftest(args []string, stdout, stderr io.Writer) int {
	if slices.ContainsFunc(args, isHelp) {
		io.WriteString(stdout, selftestUsage)
		return 0
	}
	dir, err := only(args, "the directory")
	if err != nil {
		return misused(stderr, "selftest", selftestUsage, err, statusUsage)
	}
	if _, err := os.Stat(dir); err != nil {
		return refuse(stderr, err)
	}
	fmt.Fprintf(stderr, "Measuring for about %v.\n", selftestTime)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, machine.Terminate, syscall.SIGHUP)
	defer stop()
	verdict, err := storebench.Selftest(ctx, dir, selftestTime)
	if errors.Is(err, context.Canceled) {
		err = errors.New("interrupted")
	}
	if err != nil {
		return refuse(stderr, fmt.Errorf("selftest: %w", err))
	}
	verdict.Print(stdout)
	return 0
}
