package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"peregrine/internal/assembly"
	"peregrine/internal/commands/storebench"
	"peregrine/internal/formats/storedir"
	"peregrine/internal/vfs"
	"peregrine/jetstream"
	"peregrine/jetstream/inspect"
	"peregrine/jetstream/store"
)

const storeUsage = `
Usage: peregrine store check  [options] <directory>
       peregrine store stats  [options] <directory>
       peregrine store dump   [options] <directory>
       peregrine store repair --dry-run [options] <directory>
       peregrine store import [options] -c <file>
       peregrine store export [options] -c <file> <new store_dir>
       peregrine store bench  [options] <directory>

check, stats, dump and repair inspect a stopped server's data directory without
modifying it.

check    Verifies all checksums and the consistency of all files, then runs recovery
         in memory. Reports the file and offset of any corruption.
stats    Summarizes streams, consumers and the commit log without reading messages.
dump     Prints every block and commit log record, one per line, including intact
         records in corrupt regions.
repair   With --dry-run, lists the repairs that the server will make to each file
         on its next start. This command never makes repairs itself.
import   Converts the data of a stopped nats-server.
         See peregrine store import --help.
export   Copies a stopped cluster member's streams for use by a standalone server.
         See peregrine store export --help.
bench    Benchmarks the storage engine on the disk that holds a directory.
         See peregrine store bench --help.

Options:
  --json         print JSON; dump prints one object per line
  -c, --config FILE
                 read the encryption keys from this configuration
  --keys FILE    individual data encryption keys, one per line: chacha or aes, then
                 64 hexadecimal digits
  --part NAME    only parts (streams, consumers, logs) whose name or directory
                 contains NAME
  --no-progress  do not show progress on standard error
  --from N, --to N, --payload, --no-log
                 for dump: select a sequence range, include payloads, skip the log

Exit status: 0 intact; 1 repairable without data loss; 2 data has been lost;
3 the directory could not be inspected; 4 the directory is in use.

`

// These are the exit statuses of the command store.
const (
	storeSound = iota
	storeRepairable
	storeDamaged
	storeFailed
	storeHeld
)

// storeOptions are the options of the command store.
type storeOptions struct {
	json       bool
	keys       string
	config     string
	part       string
	noProgress bool
	dryRun     bool
	from, to   uint64
	payload    bool
	noLog      bool
}

// storeRun is one run of the command store.
type storeRun struct {
	storeOptions
	verb           string
	dir            string
	stdout, stderr io.Writer
}

// storeCommand runs the sub-command store.
func storeCommand(args []string, stdout, stderr io.Writer) int {
	r := &storeRun{stdout: stdout, stderr: stderr}
	if len(args) > 0 && args[0] == "bench" {
		return storebench.Main(args[1:], stdout, stderr)
	}
	if len(args) > 0 && args[0] == "import" {
		return storeImport(args[1:], stdout, stderr)
	}
	if len(args) > 0 && args[0] == "export" {
		return storeExport(args[1:], stdout, stderr)
	}
	if len(args) == 0 {
		return misused(stderr, "store", storeUsage, errors.New("say check, stats, dump, repair, import, export or bench"), storeFailed)
	}
	err := flag.ErrHelp
	if !isHelp(args[0]) {
		err = r.parse(args)
	}
	switch {
	case errors.Is(err, flag.ErrHelp):
		io.WriteString(stdout, storeUsage)
		return storeSound
	case err != nil:
		return misused(stderr, "store", storeUsage, err, storeFailed)
	}
	status, err := r.run()
	switch {
	case errors.Is(err, vfs.ErrLocked):
		fmt.Fprintf(stderr, "%s: %s is in use: stop its server first (%v)\n", programName, r.dir, err)
		return storeHeld
	case err != nil:
		fmt.Fprintf(stderr, "%s: %s: %v\n", programName, r.dir, err)
		return storeFailed
	}
	return status
}

var errNoDirectory = errors.New("say which directory")

func (r *storeRun) parse(args []string) error {
	r.verb = args[0]
	switch r.verb {
	case "check", "stats", "dump", "repair":
	default:
		return fmt.Errorf("unrecognized command: %q", r.verb)
	}
	set := flag.NewFlagSet("store", flag.ContinueOnError)
	set.SetOutput(io.Discard)
	set.BoolVar(&r.json, "json", false, "")
	set.StringVar(&r.keys, "keys", "", "")
	set.StringVar(&r.config, "config", "", "")
	set.StringVar(&r.config, "c", "", "")
	set.StringVar(&r.part, "part", "", "")
	set.BoolVar(&r.noProgress, "no-progress", false, "")
	set.BoolVar(&r.dryRun, "dry-run", false, "")
	set.Uint64Var(&r.from, "from", 0, "")
	set.Uint64Var(&r.to, "to", 1<<64-1, "")
	set.BoolVar(&r.payload, "payload", false, "")
	set.BoolVar(&r.noLog, "no-log", false, "")
	// Options may also follow the directory.
	for rest := args[1:]; ; {
		if err := set.Parse(rest); err != nil {
			return err
		}
		if rest = set.Args(); len(rest) == 0 {
			break
		}
		if r.dir != "" {
			return fmt.Errorf("one directory, not %q and %q", r.dir, rest[0])
		}
		r.dir, rest = rest[0], rest[1:]
	}
	if r.dir == "" {
		return errNoDirectory
	}
	if r.from > r.to {
		return fmt.Errorf("there is nothing from %d to %d", r.from, r.to)
	}
	// Without its keys, encrypted data looks damaged.
	nameless := ""
	set.Visit(func(f *flag.Flag) {
		if f.Name == "keys" && r.keys == "" {
			nameless = "--keys"
		} else if (f.Name == "c" || f.Name == "config") && r.config == "" {
			nameless = "--config"
		}
	})
	if nameless != "" {
		return fmt.Errorf("the file of %s is empty: is a variable not set?", nameless)
	}
	if r.verb == "repair" && !r.dryRun {
		return errors.New("repair is done by the next start of a server; use --dry-run to see what it will do")
	}
	return nil
}

// run executes the command and returns the exit status.
func (r *storeRun) run() (int, error) {
	o := inspect.Options{}
	var err error
	if o.Keys, err = readKeys(r.keys); err != nil {
		return storeFailed, err
	}
	if err = r.useConfig(&o); err != nil {
		return storeFailed, err
	}
	found := false // with --part: there is something of that name
	if r.part != "" {
		o.Only = func(part, title string) bool {
			chosen := strings.Contains(part, r.part) || strings.Contains(title, r.part)
			found = found || chosen
			return chosen
		}
	}
	disk, err := vfs.OpenDisk(dataDirectory(r.dir), vfs.DiskOptions{ReadOnly: true})
	if err != nil {
		return storeFailed, err
	}
	d, err := inspect.Open(disk)
	if err != nil {
		return storeFailed, err
	}
	defer d.Close()
	progress := newProgress(r.stderr, r.noProgress)
	o.Progress = progress.show
	var report *inspect.Report
	switch r.verb {
	case "check":
		report, err = d.Check(o)
	case "stats":
		report, err = d.Stats(o)
	case "repair":
		report, err = d.Rehearse(o)
	case "dump":
		report, err = r.dump(d, o)
	}
	progress.end()
	if err != nil {
		return storeFailed, err
	}
	if r.part != "" && !found && r.verb != "repair" {
		return storeFailed, fmt.Errorf("nothing here has a name that contains %q", r.part)
	}
	if err := r.print(report); err != nil {
		return storeFailed, err
	}
	return [...]int{storeSound, storeRepairable, storeDamaged}[report.Severity()], nil
}

// useConfig takes names from the catalog, and keys from a server's configuration, if there is
// one.
func (r *storeRun) useConfig(o *inspect.Options) error {
	o.Title = jetstream.Title
	if r.config == "" {
		return nil
	}
	c, err := loadComplete(r.config)
	if err != nil {
		return err
	}
	if j := assembly.JetStreamOptions(c); j != nil {
		o.Keys, o.KeysOf = append(o.Keys, j.CatalogKeys()...), j.KeysOf
	}
	return nil
}

// dataDirectory returns the folder with the engine's files: dir itself or, if dir is the
// store_dir of a server, the folder that the server uses.
func dataDirectory(dir string) string {
	contents, _ := storedir.Look(dir) // opening the folder reports an error
	below := contents.Data
	for _, name := range []string{"catalog.a", "catalog.b"} {
		if _, err := os.Stat(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			return dir
		}
		if _, err := os.Stat(filepath.Join(below, name)); err == nil {
			return below
		}
	}
	return dir
}

// readKeys reads a file of keys. Without a name there are no keys.
func readKeys(name string) ([]store.Key, error) {
	if name == "" {
		return nil, nil
	}
	b, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	var keys []store.Key
	for i, line := range strings.Split(string(b), "\n") {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		k, ok := parseKey(fields)
		if !ok {
			return nil, fmt.Errorf("%s:%d: want chacha or aes, and 64 hexadecimal digits", name, i+1)
		}
		keys = append(keys, k)
	}
	return keys, nil
}
