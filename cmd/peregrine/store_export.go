package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"

	"peregrine/internal/base/machine"
	"peregrine/internal/commands/storeimport"
	"peregrine/internal/vfs"
	"peregrine/jetstream/inspect"
)

const exportUsage = `
Usage: peregrine store export [options] -c <file> <new store_dir>
       peregrine store export [options] <store_dir> <new store_dir>

Copies the streams and consumers of a stopped cluster member to a store_dir for a
standalone server, without modifying the member's files. The export includes only
streams with a replica on this member, and only changes that the member received.

Options:
  -c, --config FILE
                 read the store_dir and encryption keys from this configuration.
                 The standalone server needs the same keys.
  --dry-run      read and verify everything without writing
  --accept-loss  skip corrupt data and export the rest
  --quarantine   export the streams in the quarantine directory instead
  --no-progress  do not show progress on standard error

Exit status: 0 exported; 2 data is corrupt and nothing was exported; 3 the export failed
or was interrupted; 4 the directory is in use.

`

// exportRun is one run of the command store export.
type exportRun struct {
	importRun
	target     string
	quarantine bool
}

// storeExport runs the sub-command store export.
func storeExport(args []string, stdout, stderr io.Writer) int {
	r := new(exportRun)
	if status, ok := r.prepare(r.parse(args), "store export", exportUsage, stdout, stderr); !ok {
		return status
	}
	progress := r.show(stdout, stderr)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, machine.Terminate)
	defer stop()
	report, err := r.run(ctx)
	progress.end()
	status := storeFailed
	switch {
	case err == nil:
		r.print(stdout, report)
		return storeSound
	case errors.Is(err, storeimport.ErrLoss):
		status = storeDamaged
		err = errors.New("a part of the data is damaged, see the lines with LOST. Nothing was exported; --accept-loss exports the rest")
	case errors.Is(err, storeimport.ErrInUse):
		status = storeHeld
	case errors.Is(err, vfs.ErrLocked):
		status = storeHeld
		err = fmt.Errorf("the folder is in use: stop its server first (%w)", err)
	case ctx.Err() != nil:
		err = errors.New("interrupted. Nothing was exported; run the command again")
	}
	fmt.Fprintf(stderr, "%s: %s: %v\n", programName, r.Server.Dir, err)
	return status
}

func (r *exportRun) parse(args []string) error {
	set := flag.NewFlagSet("store export", flag.ContinueOnError)
	set.BoolVar(&r.quarantine, "quarantine", false, "")
	dirs, err := r.parseWith(set, args)
	switch {
	case err != nil:
		return err
	case slices.Contains(dirs, ""):
		return errors.New("the name of a directory is empty: is a variable not set?")
	case len(dirs) == 2:
		r.dir, r.target = dirs[0], dirs[1]
	case len(dirs) == 1 && r.config != "":
		r.target = dirs[0]
	default:
		return errors.New("name the member's configuration or store_dir, and then the new store_dir")
	}
	return nil
}

func (r *exportRun) run(ctx context.Context) (*storeimport.Report, error) {
	source := dataDirectory(r.Server.Dir)
	disk, err := vfs.OpenDisk(source, vfs.DiskOptions{ReadOnly: true})
	if err != nil {
		return nil, err
	}
	locked, err := inspect.Open(disk)
	if err != nil {
		return nil, err
	}
	defer locked.Close()
	return storeimport.Export(ctx, storeimport.ExportOptions{Options: r.Options, Source: disk, SourcePath: source, Target: r.target,
		Quarantine: r.quarantine})
}

func (r *exportRun) print(w io.Writer, report *storeimport.Report) {
	totals := printStreams(w, report.Streams)
	if r.DryRun {
		fmt.Fprintf(w, "Dry run, nothing was written. To export: %s.\n", totals)
	} else {
		fmt.Fprintf(w, "Exported and verified: %s.\nThe data for a single server is in %s. The member's files are unchanged.\n", totals,
			report.Data)
	}
	if report.Losses > 0 {
		fmt.Fprintln(w, "The data in the lines with LOST is left out.")
	}
	fmt.Fprintln(w, "These are the replicas of one member. Other members may have later messages and acknowledgements, which the copy lacks. "+
		"The copy may also end with messages that were never acknowledged. Nothing that the single server stores returns to the cluster.")
}
