package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"sync"
	"text/tabwriter"
	"time"

	"peregrine/internal/base/machine"
	"peregrine/internal/commands/migrate"
)

const migrateUsage = `
Usage: peregrine migrate --from <url> --to <url> [options]

Copies the streams and consumers of accounts from a running nats-server or
Peregrine to a running Peregrine. It follows the source until the clients pause,
and then compares both sides. It only reads from the source. You can interrupt
and rerun the command; streams that already match are skipped. To migrate back,
use an empty nats-server 2.15 as the target; a rerun then needs --replace.

Options:
  --from URL, --to URL
                 may include a user and password, or a token. The variables
                 PEREGRINE_MIGRATE_FROM and PEREGRINE_MIGRATE_TO hide them from ps.
  --accounts FILE
                 migrate several accounts, with a block of options for each:
                 SHOP { from: "URL", to: "URL", from_creds: "FILE" }
  --quiet TIME   idle time after which clients count as paused (default: 10s)
  --stream NAME  only this stream; may be repeated
  --exclude NAME skip this stream; may be repeated
  --replicas N   replicas of each stream on the target (default: as on the source)
  --no-placement drop each stream's placement tags and cluster
  --replace      delete a different stream of the same name on the target
  --compare-all  compare every message instead of a sample
  --accept-loss  continue even if some state cannot be copied or verified; after a
                 rehearsal, only state that an earlier run has listed
  --no-progress  do not show progress on standard error

Options for a cutover, which moves running clients by switching their endpoint:
  --rehearse     copy, verify, estimate the pause, and drop the copy
  --close CMD    shell command that closes client connections and blocks new ones
  --open CMD     shell command that sends the clients to the target
  --undo CMD     shell command that sends the clients back to the source
  --max-pause TIME
                 roll back if the target is not ready within TIME of starting --close
                 (default: 4s)
  --state FILE   state file that lets a rerun finish or undo an interrupted cutover
                 (default: peregrine-migrate.json)
  --system URL   system account URL on the source, used to detect omitted accounts
                 (or the variable PEREGRINE_MIGRATE_SYSTEM)
  --to-system URL
                 system account URL on the target, where a rehearsal checks the users
                 and subscriptions (or PEREGRINE_MIGRATE_TO_SYSTEM; default: the
                 credentials of --system)

Source connection options (--to, --system and --to-system have equivalents):
  --from-creds FILE, --from-nkey FILE
  --from-tlscert FILE, --from-tlskey FILE, --from-tlsca FILE, --from-tlsfirst
  --from-inbox-prefix PREFIX

Exit status: 0 success; 2 the sides differ or may differ, or the rehearsal found a
problem; 3 the copy failed or was interrupted; 4 the cutover was undone; 5 the
endpoint may be closed, so run the command again.

`

// These are the exit statuses of migrate.
const (
	migrateEqual      = 0
	migrateDiffers    = 2
	migrateFailed     = 3
	migrateUndone     = 4
	migrateUnfinished = 5
)

// migrateCommand runs the sub-command migrate.
func migrateCommand(args []string, stdout, stderr io.Writer) int {
	o, err := parseMigrate(args)
	if errors.Is(err, flag.ErrHelp) {
		io.WriteString(stdout, migrateUsage)
		return migrateEqual
	} else if err != nil {
		return misused(stderr, "migrate", migrateUsage, err, migrateFailed)
	}
	out := &migrateOutput{w: stdout, progress: newProgress(stderr, o.noProgress)}
	for i := range o.Accounts {
		out.attach(&o.Accounts[i])
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, machine.Terminate)
	defer stop()
	var status int
	if o.rehearse || o.closeCommand != "" {
		status, err = runCutover(ctx, o, out, stderr)
	} else {
		status, err = runCopy(ctx, o, out)
	}
	if err != nil {
		out.progress.end()
		fmt.Fprintf(stderr, "%s: migrate: %s\n", programName, printable(err.Error()))
	}
	return status
}

// runCopy follows the source until the operator stops the clients.
func runCopy(ctx context.Context, o *migrateOptions, out *migrateOutput) (status int, err error) {
	results, err := migrate.Run(ctx, o.Accounts)
	if err == nil {
		out.progress.end()
		return printMigrated(out.w, results), nil
	}
	if ctx.Err() != nil {
		err = errors.New("interrupted. Run the command again, with --replace if the target is nats-server")
	}
	return migrateFailed, err
}

// migrateOutput merges the messages and the progress of all accounts.
type migrateOutput struct {
	mu          sync.Mutex // guards the rest
	w           io.Writer
	progress    *progress
	done, total int64 // bytes
}

func (out *migrateOutput) line(format string, args ...any) {
	out.mu.Lock()
	defer out.mu.Unlock()
	out.progress.end()
	fmt.Fprintln(out.w, printable(fmt.Sprintf(format, args...)))
}

// attach sets the callbacks of an account.
func (out *migrateOutput) attach(o *migrate.Options) {
	var lastDone, lastTotal int64
	o.Progress = func(done, total int64, stream string) {
		out.mu.Lock()
		defer out.mu.Unlock()
		out.done += done - lastDone
		out.total += total - lastTotal
		lastDone, lastTotal = done, total
		out.progress.show(out.done, out.total, "copying "+printable(stream))
	}
	o.Note = func(text string) {
		if o.Account != "" {
			text = o.Account + ": " + text
		}
		out.line("note: %s", text)
	}
	o.CaughtUp = func() {
		out.line("Caught up. Stop the clients now; the copy ends when the source has not changed for %s.", o.Quiet)
	}
	var lastWaiting time.Time
	o.Waiting = func(what string) {
		if time.Since(lastWaiting) >= 5*time.Second {
			lastWaiting = time.Now()
			out.line("Waiting for %s.", what)
		}
	}
}

func printResults(w io.Writer, results []migrate.Result) (status int) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "STREAM\tMESSAGES\tSIZE\tLAST SEQUENCE\tCONSUMERS\tCOMPARED\tRESULT")
	for _, r := range results {
		var result string
		if len(r.Differences) > 0 {
			result = "differs"
			status = migrateDiffers
		} else if r.Skipped {
			result = "not copied"
		} else if len(r.Losses) > 0 {
			result = "partly copied"
		} else if r.Copied {
			result = "copied"
		}
		fmt.Fprintf(table, "%s\t%d\t%s\t%d\t%d\t%d\t%s\n", printable(r.Name), r.State.Msgs, bytesText(int64(r.State.Bytes)), r.State.LastSeq,
			r.Consumers, r.Compared, cmp.Or(result, "equal already"))
	}
	table.Flush()
	printRemarks(w, "NOT COPIED", results, func(r migrate.Result) []string { return r.Losses })
	printRemarks(w, "UNVERIFIED", results, func(r migrate.Result) []string { return r.Doubts })
	for _, r := range results {
		for _, difference := range r.Differences {
			fmt.Fprintf(w, "DIFFERS: %s: %s\n", printable(r.Name), printable(difference))
		}
	}
	return status
}

func printRemarks(w io.Writer, label string, results []migrate.Result, remarks func(migrate.Result) []string) {
	var lines []string
	for _, r := range results {
		for _, remark := range remarks(r) {
			lines = append(lines, r.Name+": "+remark)
		}
	}
	for _, line := range migrate.Condense(lines) {
		fmt.Fprintf(w, "%s: %s\n", label, printable(line))
	}
}

func printMigrated(w io.Writer, results []migrate.Result) int {
	status := printResults(w, results)
	if status == migrateDiffers {
		fmt.Fprintln(w, "The two sides differ. If clients still use the source, stop them and run the command again.")
	} else if slices.ContainsFunc(results, func(r migrate.Result) bool { return r.Unaccepted }) {
		fmt.Fprintln(w, "The two sides may differ, see the lines with UNVERIFIED. Remove the cause, or run it again with --accept-loss.")
		return migrateDiffers
	} else if slices.ContainsFunc(results, func(r migrate.Result) bool { return len(r.Losses) > 0 }) {
		fmt.Fprintln(w, "The streams are copied, without the state in the lines with NOT COPIED. Later changes of the source are not copied.")
	} else if slices.ContainsFunc(results, func(r migrate.Result) bool { return len(r.Doubts) > 0 }) {
		fmt.Fprintln(w, "The streams are copied, but check the lines with UNVERIFIED. Later changes of the source are not copied.")
	} else {
		fmt.Fprintf(w, "Both sides are equal at %s; streams: %d. Later changes of the source are not copied.\n", time.Now().Format(time.TimeOnly),
			len(results))
	}
	return status
}
