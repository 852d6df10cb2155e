package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"peregrine/internal/commands/migrate"
)

// runCutover runs a cutover or its rehearsal.
func runCutover(ctx context.Context, o *migrateOptions, out *migrateOutput, stderr io.Writer) (status int, err error) {
	// A lost terminal or a closed pipe must not leave the endpoint closed.
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP)
	defer stop()
	brokenPipe := make(chan os.Signal, 1)
	signal.Notify(brokenPipe, syscall.SIGPIPE)
	defer signal.Stop(brokenPipe)

	o.Step = func(text string) { out.line("%s %s", time.Now().Format("15:04:05.000"), text) }
	lock, err := awaitLock(ctx, o.State+".lock", o.Step)
	if err != nil {
		return migrateFailed, err
	}
	defer lock.Close()
	if o.rehearse {
		return rehearse(ctx, o, out)
	}
	o.Close = endpointCommand("--close", o.closeCommand, lock, stderr)
	o.Open = endpointCommand("--open", o.openCommand, lock, stderr)
	o.Undo = endpointCommand("--undo", o.undoCommand, lock, stderr)
	report, err := o.Run(ctx)
	switch {
	case errors.Is(err, migrate.ErrUnfinished):
		return migrateUnfinished, err
	case errors.Is(err, migrate.ErrUndone):
		return migrateUndone, err
	case errors.Is(err, migrate.ErrDiverged):
		return migrateDiffers, err
	case err != nil:
		return migrateFailed, fmt.Errorf("%w. This run has not touched the endpoint", err)
	}
	if report.Pause > 0 {
		printResults(out.w, report.Results)
		out.line("The endpoint was closed for %v.", report.Pause.Round(time.Millisecond))
	}
	if report.Clients > 0 {
		out.line("%d of %d clients have come back.", min(report.Returned, report.Clients), report.Clients)
	}
	if report.Returned < report.Clients {
		out.line("The others may still be reconnecting. If they do not, look for refused logins in the target's log.")
	}
	out.line("The move is complete. Stop the old servers now.")
	return migrateEqual, nil
}

func rehearse(ctx context.Context, o *migrateOptions, out *migrateOutput) (status int, err error) {
	report, err := o.Rehearse(ctx)
	if err != nil {
		return migrateFailed, err
	}
	printResults(out.w, report.Results)
	out.line("The endpoint would be closed for about %v, plus the time of --close and --open.", report.Pause.Round(time.Millisecond))
	for _, obstacle := range report.Obstacles {
		out.line("OBSTACLE: %s", obstacle)
	}
	if len(report.Obstacles) > 0 {
		out.line("The rehearsal has failed.")
		return migrateDiffers, nil
	}
	out.line("The rehearsal has passed.")
	return migrateEqual, nil
}

// endpointCommand runs the text exactly as the operator has written it. It gets no arguments and no further variables, so
// nothing that a server says can reach the shell.
func endpointCommand(option, text string, lock *os.File, output io.Writer) func(context.Context) error {
	return func(ctx context.Context) error {
		cmd := shellCommand(ctx, text, lock)
		cmd.Stdout = output
		cmd.Stderr = output
		cmd.WaitDelay = time.Second
		if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
			return fmt.Errorf("%s has failed (%w)", option, err)
		}
		return nil
	}
}

func awaitLock(ctx context.Context, path string, step func(string)) (*os.File, error) {
	for attempt := 0; ; attempt++ {
		lock, err := tryLock(path)
		if lock != nil || err != nil {
			return lock, err
		}
		if attempt == 0 {
			step("waiting for another run, or a command of a killed run, to release " + path)
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}
