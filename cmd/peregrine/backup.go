package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"peregrine/internal/assembly"
	"peregrine/internal/base/machine"
	"peregrine/internal/commands/backups"
	"peregrine/internal/commands/storeimport"
	"peregrine/internal/config"
	"peregrine/jetstream"
)

const backupUsage = `
Usage: peregrine backup list    [options] <from>
       peregrine backup check   [options] <from>
       peregrine backup restore [options] <from> --into <new store_dir>
       peregrine backup restore [options] <from> --to <url> --stream <name>
       peregrine backup full    [options] <from>
       peregrine backup adopt   [options] <from>

<from> is the backup repository: s3://bucket/prefix, or a directory.

  list     lists streams with their sizes and their oldest and newest restore points
  check    reads the whole repository and reports missing or corrupt data
  restore  creates a store_dir for a standalone server, or restores one stream to a
           running server. It never overwrites a stream or a store_dir.
  full     requests a full backup, which does not depend on earlier objects
  adopt    releases the repository to a server that was restored from it. The previous
           owner stops writing to it.

Options:
  -c, --config FILE   read <from> and the repository settings from a configuration file.
                      A new store_dir uses that file's JetStream encryption key.
  --key-file FILE     backup encryption key; repeat the option for previous keys
  --endpoint URL, --region NAME, --ca-file FILE, --credentials-file FILE,
  --credentials instance, --addressing path|virtual
                      same as in the backup configuration block
  --json              print the result as JSON
  --no-progress       do not show progress on standard error

Options for list and full:
  --account NAME      only the streams of this account
  --stream NAME       only this stream; list then shows each of its restore points

Options for adopt:
  --owner ID          release only to this server or cluster; a rejected server logs its ID

Options for check:
  --max-age DURATION  also fail if the newest restore point is older than this

Options for restore:
  --at TIME           use the last restore point at or before TIME (default: the newest):
                      RFC 3339, "2026-05-04 15:00" in local time, or 2h for two hours ago
  --accept-loss       restore although the backup is damaged or messages may be omitted,
                      and list the losses
  --account NAME      the stream's original account; with --into, restore only this account
  --stream NAME       the stream to restore; with --into, restore only this stream
  --part N/M          with --into: only the Nth of M parts of about equal size, one for
                      each member of a cluster. All parts need the same fixed --at
  --no-rollback       do not use an earlier restore point to keep messages that were moving
                      between streams. Pass it to all parts or to none
  --no-expiry         disable max_age, TTLs, and the inactive_threshold of the durable
                      consumers of an interest stream
  --as NAME           with --to: restore under a new name, without subjects, sources, mirror,
                      republish, schedules or dead letters; push consumers are paused.
                      KV_NEW or OBJ_NEW makes the copy of a bucket the bucket NEW
  --replicas N        with --to: override the number of replicas
  --no-placement      with --to: drop the stream's placement tags and cluster
  --creds FILE, --nkey FILE, --tlscert FILE, --tlskey FILE, --tlsca FILE, --tlsfirst,
  --inbox-prefix PREFIX
                      with --to: connection options

Exit status: 0 success; 2 the backup is damaged or too old, or a restore needs
--accept-loss; 3 the command failed or was interrupted.

`

// backupRun is one run of the command backup.
type backupRun struct {
	verb, config, into, at string
	maxAge                 time.Duration
	owner                  uint64
	json, noProgress       bool
	repository             config.Backup // from the command line
	selection              backups.Selection
	target                 backups.Target
	server                 *jetstream.Options
}

func backupCommand(args []string, stdout, stderr io.Writer) int {
	r := &backupRun{server: new(jetstream.Options)}
	if err := r.parse(args); errors.Is(err, flag.ErrHelp) {
		io.WriteString(stdout, backupUsage)
		return storeSound
	} else if err != nil {
		help := "See peregrine backup --help.\n"
		if len(args) == 0 {
			help = backupUsage
		}
		fmt.Fprintf(stderr, "peregrine backup: %v\n%s", err, help)
		return storeFailed
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, machine.Terminate)
	defer stop()
	progress := newProgress(stderr, r.noProgress)
	result, err := r.run(ctx, progress)
	progress.end()
	status := backups.Status(result, err)
	if err != nil {
		switch {
		case ctx.Err() != nil && errors.Is(err, storeimport.ErrResumable):
			err = fmt.Errorf("interrupted; %w", storeimport.ErrResumable)
		case ctx.Err() != nil:
			err = errors.New("interrupted")
		case errors.Is(err, backups.ErrLoss):
			err = fmt.Errorf("%w. Nothing was restored. --accept-loss restores the rest; another --at may be whole", err)
		case status == backups.StatusDamaged && r.verb == "restore" && !r.selection.AcceptLoss:
			err = fmt.Errorf("%w. Nothing was restored. --accept-loss restores all that is readable; an earlier --at may be whole", err)
		}
		fmt.Fprintf(stderr, "peregrine backup %s: %s\n", r.verb, printable(strings.ReplaceAll(err.Error(), "\n", "; ")))
		result = map[string]string{"error": err.Error()}
	}
	if r.json {
		out := json.NewEncoder(stdout)
		out.SetIndent("", "  ")
		out.SetEscapeHTML(false)
		if out.Encode(result) != nil {
			return storeFailed
		}
	} else {
		r.print(stdout, result)
	}
	return status
}

func (r *backupRun) flags() *flag.FlagSet {
	set := flag.NewFlagSet("backup", flag.ContinueOnError)
	set.SetOutput(io.Discard)
	texts := map[string]*string{"c": &r.config, "config": &r.config, "endpoint": &r.repository.Endpoint, "region": &r.repository.Region,
		"ca-file": &r.repository.CAFile, "credentials": &r.repository.Credentials, "credentials-file": &r.repository.CredentialsFile,
		"addressing": &r.repository.Addressing}
	set.BoolVar(&r.json, "json", false, "")
	set.BoolVar(&r.noProgress, "no-progress", false, "")
	set.Func("key-file", "", func(file string) error {
		r.repository.PrevKeyFiles = append(r.repository.PrevKeyFiles, file)
		return nil
	})
	define := func(texts map[string]*string) {
		for name, value := range texts {
			set.Func(name, "", func(text string) error {
				*value = text
				if text == "" {
					return errors.New("it is empty: is a variable not set?")
				}
				return nil
			})
		}
	}
	define(texts)
	switch r.verb {
	case "list", "full":
		define(map[string]*string{"account": &r.selection.Account, "stream": &r.selection.Stream})
	case "adopt":
		set.Func("owner", "", func(text string) (err error) {
			if r.owner, err = strconv.ParseUint(text, 16, 64); err != nil || len(text) != 16 || r.owner == 0 {
				return errors.New("it must be an id of 16 hexadecimal digits, as in the server's log")
			}
			return nil
		})
	case "check":
		set.Func("max-age", "", func(text string) error {
			age, ok := config.ParsePeriod(text)
			if !ok || age == 0 {
				return errors.New("it must be a duration such as 10m")
			}
			r.maxAge = age
			return nil
		})
	}
	t := &r.target
	if r.verb == "restore" {
		define(map[string]*string{"into": &r.into, "to": &t.URL, "at": &r.at, "account": &r.selection.Account, "stream": &r.selection.Stream,
			"as": &t.As, "creds": &t.Credentials, "nkey": &t.NKey, "tlscert": &t.Certificate, "tlskey": &t.Key, "tlsca": &t.Authority,
			"inbox-prefix": &t.InboxPrefix})
		set.BoolVar(&t.TLSFirst, "tlsfirst", false, "")
		set.BoolVar(&r.selection.NoExpiry, "no-expiry", false, "")
		set.BoolVar(&r.selection.AcceptLoss, "accept-loss", false, "")
		set.BoolVar(&r.selection.NoRollback, "no-rollback", false, "")
		set.BoolVar(&t.NoPlacement, "no-placement", false, "")
		set.Func("part", "", r.parsePart)
		set.IntVar(&t.Replicas, "replicas", 0, "")
	}
	return set
}

func (r *backupRun) parse(args []string) error {
	if len(args) > 0 && slices.Contains([]string{"help", "-h", "-help", "--help"}, args[0]) {
		return flag.ErrHelp
	}
	if len(args) == 0 || !slices.Contains([]string{"list", "check", "restore", "full", "adopt"}, args[0]) {
		return errors.New("begin with list, check, restore or adopt, or with full for a full backup")
	}
	r.verb = args[0]
	for set, rest := r.flags(), args[1:]; len(rest) > 0; rest = set.Args()[1:] {
		if err := set.Parse(rest); err != nil {
			return err
		}
		if set.NArg() == 0 {
			break
		}
		if r.repository.To != "" || set.Arg(0) == "" {
			return errors.New("name one repository")
		}
		r.repository.To = set.Arg(0)
	}
	switch t := &r.target; {
	case r.repository.To+r.config == "":
		return errors.New("name the repository, or a configuration with -c")
	case r.repository.Credentials != "" && r.repository.Credentials != "instance":
		return errors.New("--credentials can only be instance")
	case r.verb != "restore":
		return nil
	case (r.into == "") == (t.URL == ""):
		return errors.New("restore needs either --into or --to")
	case r.into != "" && *t != backups.Target{}:
		return errors.New("--as, --replicas, --no-placement and the options of a connection are for --to")
	case t.URL != "" && r.selection.Stream == "":
		return errors.New("--to needs --stream")
	case r.selection.Part.Of > 0 && (r.into == "" || !isFixedMoment(r.at)):
		return errors.New("--part needs --into, and --at with a fixed time, so that all parts choose the same restore points")
	case t.Replicas < 0 || t.Replicas > 5:
		return errors.New("--replicas must be from 1 to 5")
	}
	return r.parseTime()
}

func (r *backupRun) parsePart(text string) error {
	before, after, _ := strings.Cut(text, "/")
	number, _ := strconv.Atoi(before) // an error gives a number out of range
	of, _ := strconv.Atoi(after)
	if number < 1 || number > of || of > 1000 {
		return errors.New("it must be like 1/3, with at most 1000 parts")
	}
	r.selection.Part = backups.Part{Number: number, Of: of}
	return nil
}

// isFixedMoment reports whether the value of --at means the same time a second later. parseTime reports an invalid one.
func isFixedMoment(text string) bool {
	now := time.Now()
	first, err := parseMoment(text, now)
	second, _ := parseMoment(text, now.Add(time.Second))
	return text != "" && (err != nil || first.Equal(second))
}

func (r *backupRun) parseTime() (err error) {
	s := &r.selection
	s.Now = time.Now()
	if r.at != "" {
		s.At, err = parseMoment(r.at, s.Now)
	}
	return err
}

// settings returns the block of the configuration, with the options of the command line on top.
func (r *backupRun) settings() (*config.Backup, error) {
	b, own := new(config.Backup), &r.repository
	if r.config != "" {
		c, err := loadComplete(r.config)
		if err != nil {
			return nil, err
		}
		b = cmp.Or(c.Peregrine.Backup, b)
		r.server = cmp.Or(assembly.JetStreamOptions(c), r.server)
	}
	if b.To = cmp.Or(own.To, b.To); b.To == "" {
		return nil, fmt.Errorf("%s has no block backup: name the repository on the command line", r.config)
	}
	b.Endpoint = cmp.Or(own.Endpoint, b.Endpoint)
	b.Region = cmp.Or(own.Region, b.Region)
	b.Addressing = cmp.Or(own.Addressing, b.Addressing)
	if own.Credentials+own.CredentialsFile != "" {
		b.Credentials = own.Credentials
		b.CredentialsFile = own.CredentialsFile
	}
	if own.CAFile != "" {
		content, err := os.ReadFile(own.CAFile)
		b.Authorities = string(content)
		if err != nil {
			return nil, err
		}
	}
	for _, file := range own.PrevKeyFiles {
		content, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		key, _ := config.BackupKey(content) // a short key opens nothing
		b.PrevKeys = append(b.PrevKeys, key)
	}
	return b, nil
}

// adoption is the result of backup adopt.
type adoption struct {
	Former string `json:"former_owner,omitempty"`
	Freed  bool   `json:"freed"`
}

// fullRequest is the result of backup full.
type fullRequest struct {
	Streams int `json:"streams"`
}

func (r *backupRun) run(ctx context.Context, progress *progress) (result any, err error) {
	block, err := r.settings()
	if err != nil {
		return nil, err
	}
	settings, err := assembly.Backup(block)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex // guards progress and retriedAt
	var retriedAt time.Time
	if strings.HasPrefix(block.To, "s3://") {
		var done func() error
		settings.Store, done = backups.Remote(settings.Store, &r.selection, func(err error, pause time.Duration) {
			mu.Lock()
			defer mu.Unlock()
			if time.Since(retriedAt) >= 10*time.Second {
				retriedAt = time.Now()
				progress.end()
				fmt.Fprintf(progress.w, "peregrine backup %s: %s; retrying in %v\n", r.verb, printable(err.Error()), pause)
			}
		})
		defer done()
	}
	reader, err := backups.NewReader(settings)
	if err != nil {
		return nil, err
	}
	reader.Progress = func(done, total int64, doing string) {
		mu.Lock()
		defer mu.Unlock()
		progress.show(done, total, printable(doing))
	}
	if result, err = r.perform(ctx, reader); err != nil {
		return nil, fmt.Errorf("%s: %w", settings.Repository, err)
	}
	return result, nil
}

func (r *backupRun) perform(ctx context.Context, reader *backups.Reader) (result any, err error) {
	now := time.Now()
	switch {
	case r.verb == "list":
		return reader.ListOf(ctx, r.selection)
	case r.verb == "check":
		listing, err := reader.Check(ctx)
		if err == nil && r.maxAge > 0 {
			listing.DemandAge(r.maxAge, now)
		}
		return listing, err
	case r.verb == "full":
		streams, err := reader.Repository.RequestFull(ctx, r.selection.Wanted, now.UnixNano(), rand.Uint64())
		if err == nil && streams == 0 {
			err = errors.New("there is no backup of such a stream")
		}
		return fullRequest{streams}, err
	case r.verb == "adopt":
		var former uint64
		result = adoption{}
		if former, err = reader.Repository.AdoptFor(ctx, r.owner, rand.Uint64()); former != 0 {
			result = adoption{Former: fmt.Sprintf("%016x", former), Freed: true}
		}
		return result, err
	case r.into != "":
		return reader.Into(ctx, r.selection, r.into, r.server)
	}
	return reader.Send(ctx, r.selection, r.target)
}

// shownTime rounds up to a millisecond, so that --at with the text chooses the same point.
func shownTime(t time.Time) string {
	return t.Add(time.Millisecond - 1).Format("2006-01-02T15:04:05.000Z07:00")
}

func (r *backupRun) print(w io.Writer, result any) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	switch result := result.(type) {
	case adoption:
		if r.owner != 0 {
			fmt.Fprintf(w, "The repository is free for the server or cluster %016x.\n", r.owner)
		} else if result.Freed {
			fmt.Fprintf(w, "The repository is free for a server that was restored from it. Its former owner, %s, now refuses.\n", result.Former)
		} else {
			fmt.Fprintln(w, "The repository is free already.")
		}
	case fullRequest:
		fmt.Fprintf(w, "Requested a full backup of %d streams. A busy server begins it in its next interval, an idle one within ten minutes.\n",
			result.Streams)
	case *backups.Listing:
		fmt.Fprintln(table, "ACCOUNT\tSTREAM\tPOINTS\tFIRST\tLAST\tMESSAGES\tSIZE\tSTORED\t")
		for _, s := range result.Streams {
			note := ""
			if s.Deleted != nil {
				note = "deleted " + shownTime(*s.Deleted)
			}
			fmt.Fprintf(table, "%s\t%s\t%d\t%s\t%s\t%d\t%s\t%s\t%s\n", printable(s.Account), printable(s.Stream), s.Points, shownTime(s.First),
				shownTime(s.Last), s.Messages, bytesText(int64(s.Bytes)), bytesText(int64(s.StoredBytes)), note)
		}
		table.Flush()
		for _, s := range result.Streams {
			printHistory(table, &s)
		}
		if r.verb == "list" {
			fmt.Fprintf(w, "Owner: %s\n", cmp.Or(result.Owner, "none"))
		}
		for _, text := range result.Warnings {
			fmt.Fprintf(w, "warning: %s\n", printable(text))
		}
		for _, text := range result.Damage {
			fmt.Fprintf(w, "DAMAGE: %s\n", printable(text))
		}
		if result.Outdated != "" {
			fmt.Fprintf(w, "OUTDATED: %s\n", result.Outdated)
		} else if r.verb == "check" && len(result.Damage) == 0 {
			fmt.Fprintln(w, "Every point can be restored.")
		}
	case *backups.Result:
		fmt.Fprintln(table, "ACCOUNT\tSTREAM\tPOINT\tMESSAGES\tSIZE\tLAST SEQUENCE\tCONSUMERS")
		for _, s := range result.Streams {
			fmt.Fprintf(table, "%s\t%s\t%s\t%d\t%s\t%d\t%d\n", printable(s.Account), printable(s.Stream), shownTime(s.Time), s.Messages,
				bytesText(int64(s.Bytes)), s.Last, s.Consumers)
		}
		table.Flush()
		for _, text := range result.Warnings {
			fmt.Fprintf(w, "warning: %s\n", printable(text))
		}
		for _, name := range result.Recovered {
			fmt.Fprintf(w, "DAMAGE: %s is unreadable, so its copy was used\n", name)
		}
		for _, text := range slices.Concat(result.Losses, result.Omissions) {
			fmt.Fprintf(w, "LOSS: %s\n", printable(text))
		}
		if result.Resumed {
			fmt.Fprintln(w, "Resumed an interrupted restore.")
		}
		if len(result.Losses)+len(result.Omissions) > 0 {
			fmt.Fprintf(w, "Restored only a part of the state of %s.\n", shownTime(result.Time))
		} else {
			fmt.Fprintf(w, "Restored the state of %s.\n", shownTime(result.Time))
		}
		if result.Data != "" {
			fmt.Fprintf(w, "The data for a single server is in %s.\n", result.Data)
		}
	}
}

func printHistory(table *tabwriter.Writer, s *backups.Listed) {
	if len(s.History) == 0 {
		return
	}
	fmt.Fprintf(table, "\nRestore points of %s > %s:\nTIME\tMESSAGES\tSIZE\tLAST SEQUENCE\t\n", printable(s.Account), printable(s.Stream))
	for _, p := range s.History {
		note := ""
		if p.Damaged {
			note = "damaged"
		} else if p.Full {
			note = "full"
		}
		fmt.Fprintf(table, "%s\t%d\t%s\t%d\t%s\n", shownTime(p.Time), p.Messages, bytesText(int64(p.Bytes)), p.Last, note)
	}
	table.Flush()
}
