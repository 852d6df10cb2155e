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
	"path/filepath"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"

	"peregrine/internal/assembly"
	"peregrine/internal/base/machine"
	"peregrine/internal/commands/storeimport"
	"peregrine/internal/config"
	"peregrine/internal/formats/natsstore"
	"peregrine/internal/formats/storedir"
	"peregrine/jetstream"
)

const importUsage = `
Usage: peregrine store import [options] -c <file>
       peregrine store import [options] <store_dir>

Converts the streams and consumers of a stopped nats-server 2.10 to 2.15. Peregrine
can then start with the same configuration. The import writes to jetstream.peregrine
in the store_dir, and does not modify nats-server's files. You can rerun an
interrupted import; rerunning a completed one has no effect. In a cluster, stop all
members, import each one, and then start them all.

Options:
  -c, --config FILE
                 read the store_dir and encryption keys from this configuration.
                 A store_dir on the command line takes precedence.
  --dry-run      read and verify everything without writing
  --accept-loss  skip corrupt data and import the rest. In a cluster, also follow the
                 majority if replicas disagree; that applies to an imported directory too
  --again        reimport after nats-server has run again. Existing Peregrine data
                 is moved to another directory and no longer used.
  --without NAME do not wait for this cluster member, given by name or peer ID.
                 Data held only by that member is lost, and its replicas lose if they
                 disagree with others. May be repeated, and also applies to a
                 directory that has already been imported.
  --alone        import a member's replicas for a standalone server, even though
                 other members may have more data
  --no-progress  do not show progress on standard error

Exit status: 0 imported, or nothing to do; 2 data is corrupt and nothing was imported;
3 the import failed or was interrupted; 4 the directory is in use.

`

// importRun is one run of the command store import.
type importRun struct {
	storeimport.Options
	config, dir string
	noProgress  bool
}

// storeImport runs the sub-command store import.
func storeImport(args []string, stdout, stderr io.Writer) int {
	r := new(importRun)
	if status, ok := r.prepare(r.parse(args), "store import", importUsage, stdout, stderr); !ok {
		return status
	}
	progress := r.show(stdout, stderr)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, machine.Terminate)
	defer stop()
	begun := time.Now()
	report, err := storeimport.Run(ctx, r.Options)
	progress.end()
	if err == nil {
		r.print(stdout, report, time.Since(begun))
		return storeSound
	}
	status := storeFailed
	switch {
	case errors.Is(err, storeimport.ErrLoss):
		status = storeDamaged
		err = fmt.Errorf("%w, see the lines with LOST. Nothing was imported; --accept-loss imports the rest", err)
	case errors.Is(err, storeimport.ErrInUse):
		status = storeHeld
	case ctx.Err() != nil:
		err = errors.New("interrupted. Nothing was imported; run the command again")
	}
	fmt.Fprintf(stderr, "%s: %s: %v\n", programName, r.Server.Dir, err)
	return status
}

// prepare handles the result of parsing the arguments, and reads the configuration. Unless ok is set, the command ends with status.
func (r *importRun) prepare(err error, command, usage string, stdout, stderr io.Writer) (status int, ok bool) {
	if errors.Is(err, flag.ErrHelp) {
		io.WriteString(stdout, usage)
		return storeSound, false
	} else if err != nil {
		return misused(stderr, command, usage, err, storeFailed), false
	}
	if r.Server, err = r.serverOptions(); err != nil {
		fmt.Fprintf(stderr, "%s: %v\n", programName, err)
		return storeFailed, false
	}
	return storeSound, true
}

// show makes the run print its findings and its progress.
func (r *importRun) show(stdout, stderr io.Writer) *progress {
	p := newProgress(stderr, r.noProgress)
	r.Progress = func(done, total int64, doing string) { p.show(done, total, printable(doing)) }
	r.Found = func(f natsstore.Finding) {
		p.end()
		kind := "note"
		if f.Loss {
			kind = "LOST"
		}
		fmt.Fprintf(stdout, "%s: %s: %s\n", kind, printable(f.Path), printable(f.Text))
	}
	return p
}

func (r *importRun) parse(args []string) error {
	set := flag.NewFlagSet("store import", flag.ContinueOnError)
	set.BoolVar(&r.Again, "again", false, "")
	set.BoolVar(&r.Alone, "alone", false, "")
	set.Func("without", "", func(name string) error {
		r.Without = append(r.Without, name)
		return nil
	})
	dirs, err := r.parseWith(set, args)
	if err == nil && (len(dirs) > 0 || r.config == "") {
		r.dir, err = only(dirs, "the store_dir")
	}
	return err
}

// parseWith adds the options that import and export share to set, and returns the other arguments.
func (r *importRun) parseWith(set *flag.FlagSet, args []string) (dirs []string, err error) {
	set.SetOutput(io.Discard)
	set.StringVar(&r.config, "c", "", "")
	set.StringVar(&r.config, "config", "", "")
	set.BoolVar(&r.DryRun, "dry-run", false, "")
	set.BoolVar(&r.AcceptLoss, "accept-loss", false, "")
	set.BoolVar(&r.noProgress, "no-progress", false, "")
	for rest := args; ; rest = rest[1:] { // options may also follow the directory
		if err := set.Parse(rest); err != nil {
			return nil, err
		}
		if rest = set.Args(); len(rest) == 0 {
			break
		}
		dirs = append(dirs, rest[0])
	}
	set.Visit(func(f *flag.Flag) {
		if (f.Name == "c" || f.Name == "config") && r.config == "" {
			err = errors.New("the file of --config is empty: is a variable not set?")
		}
	})
	return dirs, err
}

// serverOptions returns the options of a server with the same configuration and store_dir.
func (r *importRun) serverOptions() (*jetstream.Options, error) {
	o := new(jetstream.Options)
	if r.config != "" {
		c, err := loadComplete(r.config)
		if err != nil {
			return nil, err
		}
		o = cmp.Or(assembly.JetStreamOptions(c), &jetstream.Options{Dir: c.StoreDir}) // -js may turn JetStream on
		if o.TemporaryDir != "" {
			contents, _ := storedir.Find(o.Dir, o.TemporaryDir) // the command may be the remedy for the error
			o.Dir = contents.Dir
		}
	}
	if r.dir != "" {
		// nats-server's log names the folder jetstream as its store directory.
		dir := filepath.Clean(r.dir)
		if _, err := os.Stat(filepath.Join(dir, storedir.Native)); err != nil && filepath.Base(dir) == storedir.Native {
			dir = filepath.Dir(dir)
		}
		o.Dir = dir
	}
	if o.Dir == "" {
		return nil, fmt.Errorf("%s has neither JetStream nor a store_dir: name the store_dir on the command line", r.config)
	}
	return o, nil
}

func (r *importRun) print(w io.Writer, report *storeimport.Report, took time.Duration) {
	if report.Nothing != "" {
		fmt.Fprintf(w, "Nothing to do: %s (%s).\n", report.Nothing, report.Data)
		return
	}
	if len(r.Without) > 0 && !r.DryRun {
		fmt.Fprintf(w,
			"From the next start of this server, the cluster does not wait for %q. What only those members have is lost: their streams "+
				"with one replica, the positions of their consumers, and perhaps the last acknowledged messages of other streams.\n", r.Without)
	}
	if report.Amended && r.AcceptLoss && !r.DryRun {
		fmt.Fprintln(w, "From the next start of this server, the cluster follows the majority if the replicas of a stream disagree.")
	}
	if report.Amended {
		return
	}
	totals := printStreams(w, report.Streams)
	if r.DryRun {
		fmt.Fprintf(w, "Dry run, nothing was written. To import: %s.\nThe import needs up to %s in %s; %s are free.\n",
			totals, bytesText(report.Needed), report.Data, bytesText(report.Free))
	} else {
		fmt.Fprintf(w, "Imported and verified in %s: %s.\nPeregrine's data is in %s. The files of nats-server are unchanged.\n",
			took.Round(time.Millisecond), totals, report.Data)
	}
	if report.Member {
		fmt.Fprintln(w,
			"This is one member of a cluster. Import and start all members; each stream then continues from its most advanced replica.")
	}
	if report.Losses > 0 {
		fmt.Fprintln(w, "The data in the lines with LOST is left out.")
	}
	if report.Previous != "" {
		fmt.Fprintf(w, "Peregrine's previous data is in %s.\n", report.Previous)
	}
	if report.Inside {
		fmt.Fprintln(w, "That folder lies within the folder of nats-server, which is a link or a disk of its own, or the only writable place. "+
			"Move it away before you go back to nats-server, whose health check takes it for an account.")
	}
	fmt.Fprintln(w, "Streams and consumers in memory have no files, so they are not included.")
}

// printStreams prints a table of streams, and returns their totals.
func printStreams(w io.Writer, streams []storeimport.Summary) (totals string) {
	var all storeimport.Summary
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if len(streams) > 0 {
		fmt.Fprintln(table, "ACCOUNT\tSTREAM\tMESSAGES\tSIZE\tLAST SEQUENCE\tCONSUMERS")
	}
	for _, s := range streams {
		fmt.Fprintf(table, "%s\t%s\t%d\t%s\t%d\t%d\n", printable(s.Account), printable(s.Name), s.Msgs, bytesText(int64(s.Bytes)), s.Last,
			s.Consumers)
		all.Msgs += s.Msgs
		all.Bytes += s.Bytes
		all.Consumers += s.Consumers
	}
	table.Flush()
	return fmt.Sprintf("streams: %d, consumers: %d, messages: %d (%s)", len(streams), all.Consumers, all.Msgs, bytesText(int64(all.Bytes)))
}

// printable quotes a text from a file if it has characters that a terminal would interpret.
func printable(text string) string {
	if strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) || r == unicode.ReplacementChar }) {
		return strconv.Quote(text)
	}
	return text
}

// checkStoreDir adds to v the error of a start about the content of the store_dir.
func checkStoreDir(v *config.Verdict) {
	o := assembly.JetStreamOptions(v.Options)
	if o == nil {
		return
	}
	_, err := storedir.Find(o.Dir, o.TemporaryDir)
	if err != nil && !errors.Is(err, storedir.ErrUnreadable) { // the server may have another user or machine
		v.Errors = append(v.Errors, config.Problem{Text: err.Error()})
	}
}
