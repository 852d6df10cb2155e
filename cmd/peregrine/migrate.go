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
	"strings"
	"text/tabwriter"
	"time"

	"peregrine/internal/base/machine"
	"peregrine/internal/commands/migrate"
)

const migrateUsage = `
Usage: peregrine migrate --from <url> --to <url> [options]

Copies the streams and consumers of one account from a running nats-server or
Peregrine to a running Peregrine. It follows the source until the clients pause,
and then compares both sides. The source is only read. The command can be
interrupted and run again; it leaves equal streams as they are.

Options:
  --from URL, --to URL
                 may have user and password, or a token. The variables
                 PEREGRINE_MIGRATE_FROM and PEREGRINE_MIGRATE_TO hide them from ps.
  --quiet TIME   time without a change that counts as the pause (default: 10s)
  --stream NAME  only this stream; may be repeated
  --replicas N   replicas of each stream on the target (default: as on the source)
  --no-placement leave out the tags and the cluster of each stream
  --replace      delete a different stream of the same name on the target
  --compare-all  compare every message instead of a sample
  --no-progress  do not show progress on the standard error

Options of the source; those of the target begin with --to:
  --from-creds FILE, --from-nkey FILE
  --from-tlscert FILE, --from-tlskey FILE, --from-tlsca FILE, --from-tlsfirst
  --from-inbox-prefix PREFIX

Status: 0 both sides are equal; 2 they differ; 3 the copy failed or was interrupted.

`

// These are the exit statuses of migrate.
const (
	migrateEqual   = 0
	migrateDiffers = 2
	migrateFailed  = 3
)

// migrateCommand runs the sub-command migrate.
func migrateCommand(args []string, stdout, stderr io.Writer) int {
	o, noProgress, err := parseMigrate(args)
	if errors.Is(err, flag.ErrHelp) {
		io.WriteString(stdout, migrateUsage)
		return migrateEqual
	} else if err != nil {
		return misused(stderr, "migrate", migrateUsage, err, migrateFailed)
	}
	progress := newProgress(stderr, noProgress)
	o.Progress = func(done, total int64, stream string) { progress.show(done, total, "copying "+printable(stream)) }
	o.Note = func(text string) {
		progress.end()
		fmt.Fprintf(stdout, "note: %s\n", printable(text))
	}
	o.CaughtUp = func() {
		progress.end()
		fmt.Fprintf(stdout, "Caught up. Stop the clients now; the copy ends when the source has not changed for %s.\n", o.Quiet)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, machine.Terminate)
	defer stop()
	results, err := migrate.Run(ctx, o)
	progress.end()
	if err == nil {
		return printMigrated(stdout, results)
	}
	if ctx.Err() != nil {
		err = errors.New("interrupted. The target keeps only complete streams; run the command again")
	}
	fmt.Fprintf(stderr, "%s: migrate: %s\n", programName, printable(err.Error()))
	return migrateFailed
}

func parseMigrate(args []string) (o migrate.Options, noProgress bool, err error) {
	set := flag.NewFlagSet("migrate", flag.ContinueOnError)
	set.SetOutput(io.Discard)
	for name, e := range map[string]*migrate.Endpoint{"from": &o.From, "to": &o.To} {
		set.StringVar(&e.URL, name, os.Getenv("PEREGRINE_MIGRATE_"+strings.ToUpper(name)), "")
		set.StringVar(&e.Credentials, name+"-creds", "", "")
		set.StringVar(&e.NKey, name+"-nkey", "", "")
		set.StringVar(&e.Certificate, name+"-tlscert", "", "")
		set.StringVar(&e.Key, name+"-tlskey", "", "")
		set.StringVar(&e.Authority, name+"-tlsca", "", "")
		set.BoolVar(&e.TLSFirst, name+"-tlsfirst", false, "")
		set.StringVar(&e.InboxPrefix, name+"-inbox-prefix", "", "")
	}
	set.Func("stream", "", func(name string) error {
		o.Streams = append(o.Streams, name)
		return nil
	})
	set.DurationVar(&o.Quiet, "quiet", 10*time.Second, "")
	set.IntVar(&o.Replicas, "replicas", 0, "")
	set.BoolVar(&o.NoPlacement, "no-placement", false, "")
	set.BoolVar(&o.Replace, "replace", false, "")
	set.BoolVar(&o.CompareAll, "compare-all", false, "")
	set.BoolVar(&noProgress, "no-progress", false, "")
	switch err = set.Parse(args); {
	case err != nil:
	case set.Arg(0) == "help":
		err = flag.ErrHelp
	case set.NArg() > 0:
		err = errors.New("each URL needs its option, --from or --to")
	case strings.Trim(o.From.URL, " ,") == "" || strings.Trim(o.To.URL, " ,") == "": // the client would choose a server
		err = errors.New("say --from and --to")
	case o.Quiet <= 0:
		err = errors.New("--quiet must be more than 0")
	case o.Replicas < 0 || o.Replicas > 5:
		err = errors.New("--replicas must be between 1 and 5")
	}
	return o, noProgress, err
}

func printMigrated(w io.Writer, results []migrate.Result) (status int) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "STREAM\tMESSAGES\tSIZE\tLAST SEQUENCE\tCONSUMERS\tCOMPARED\tRESULT")
	for _, r := range results {
		var result string
		if len(r.Differences) > 0 {
			result, status = "differs", migrateDiffers
		} else if r.Copied {
			result = "copied"
		}
		fmt.Fprintf(table, "%s\t%d\t%s\t%d\t%d\t%d\t%s\n", printable(r.Name), r.State.Msgs, bytesText(int64(r.State.Bytes)), r.State.LastSeq,
			r.Consumers, r.Compared, cmp.Or(result, "equal already"))
	}
	table.Flush()
	for _, r := range results {
		for _, difference := range r.Differences {
			fmt.Fprintf(w, "DIFFERS: %s: %s\n", printable(r.Name), printable(difference))
		}
	}
	if status == migrateDiffers {
		fmt.Fprintln(w, "The two sides differ. If clients still use the source, stop them and run the command again.")
	} else {
		fmt.Fprintf(w, "Both sides are equal at %s; streams: %d. Later changes of the source are not copied.\n", time.Now().Format(time.TimeOnly),
			len(results))
	}
	return status
}
