package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"peregrine/internal/commands/migrate"
	"peregrine/internal/config/grammar"
)

// migrateOptions are the arguments of the sub-command migrate.
type migrateOptions struct {
	migrate.Cutover
	closeCommand, openCommand, undoCommand string
	rehearse, noProgress                   bool
}

func parseMigrate(args []string) (*migrateOptions, error) {
	o := new(migrateOptions)
	var common migrate.Options
	common.From.URL = os.Getenv("PEREGRINE_MIGRATE_FROM")
	common.To.URL = os.Getenv("PEREGRINE_MIGRATE_TO")
	o.System.URL = os.Getenv("PEREGRINE_MIGRATE_SYSTEM")
	o.TargetSystem.URL = os.Getenv("PEREGRINE_MIGRATE_TO_SYSTEM")
	set := accountFlags(&common)
	endpointFlags(set, "system", &o.System)
	endpointFlags(set, "to-system", &o.TargetSystem)
	file := set.String("accounts", "", "")
	set.DurationVar(&common.Quiet, "quiet", 10*time.Second, "")
	set.BoolVar(&o.noProgress, "no-progress", false, "")
	set.BoolVar(&o.rehearse, "rehearse", false, "")
	set.StringVar(&o.closeCommand, "close", "", "")
	set.StringVar(&o.openCommand, "open", "", "")
	set.StringVar(&o.undoCommand, "undo", "", "")
	set.StringVar(&o.State, "state", "peregrine-migrate.json", "")
	set.DurationVar(&o.MaxPause, "max-pause", 4*time.Second, "")
	if err := set.Parse(args); err != nil {
		return nil, err
	}
	given := map[string]bool{}
	set.Visit(func(f *flag.Flag) { given[f.Name] = true })
	cutover := given["close"] || given["open"] || given["undo"]
	switch {
	case set.Arg(0) == "help":
		return nil, flag.ErrHelp
	case set.NArg() > 0:
		return nil, errors.New("each URL needs its option, --from or --to")
	case common.Quiet <= 0:
		return nil, errors.New("--quiet must be more than 0")
	case o.MaxPause <= 0:
		return nil, errors.New("--max-pause must be more than 0")
	case cutover && slices.ContainsFunc([]string{o.closeCommand, o.openCommand, o.undoCommand}, isBlank):
		return nil, errors.New("a cutover needs a command for each of --close, --open and --undo")
	case !cutover && !o.rehearse && (given["max-pause"] || given["state"] || given["system"]):
		return nil, errors.New("--max-pause, --state and --system need --close or --rehearse")
	case o.State == "" || (isBlank(o.System.URL) && (given["system"] || o.System != migrate.Endpoint{})):
		return nil, errors.New("--state or --system is empty: is a variable not set?")
	case given["to-system"] && (isBlank(o.TargetSystem.URL) || o.System.URL == ""):
		return nil, errors.New("--to-system needs a URL, and --system")
	case !given["accounts"]:
		o.Accounts = []migrate.Options{common}
		return o, checkAccount(&common)
	}
	var err error
	o.Accounts, err = readAccounts(*file, common)
	return o, err
}

func isBlank(text string) bool { return strings.Trim(text, " \t\n,") == "" }

// accountFlags returns the options that can differ between accounts. The present values of o are their defaults.
func accountFlags(o *migrate.Options) *flag.FlagSet {
	set := flag.NewFlagSet("migrate", flag.ContinueOnError)
	set.SetOutput(io.Discard)
	endpointFlags(set, "from", &o.From)
	endpointFlags(set, "to", &o.To)
	for name, list := range map[string]*[]string{"stream": &o.Streams, "exclude": &o.Exclude} {
		set.Func(name, "", func(stream string) error {
			*list = append(slices.Clip(*list), stream)
			return nil
		})
	}
	set.IntVar(&o.Replicas, "replicas", o.Replicas, "")
	set.BoolVar(&o.NoPlacement, "no-placement", o.NoPlacement, "")
	set.BoolVar(&o.Replace, "replace", o.Replace, "")
	set.BoolVar(&o.CompareAll, "compare-all", o.CompareAll, "")
	set.BoolVar(&o.AcceptLoss, "accept-loss", o.AcceptLoss, "")
	return set
}

func endpointFlags(set *flag.FlagSet, name string, e *migrate.Endpoint) {
	set.StringVar(&e.URL, name, e.URL, "")
	set.StringVar(&e.Credentials, name+"-creds", e.Credentials, "")
	set.StringVar(&e.NKey, name+"-nkey", e.NKey, "")
	set.StringVar(&e.Certificate, name+"-tlscert", e.Certificate, "")
	set.StringVar(&e.Key, name+"-tlskey", e.Key, "")
	set.StringVar(&e.Authority, name+"-tlsca", e.Authority, "")
	set.BoolVar(&e.TLSFirst, name+"-tlsfirst", e.TLSFirst, "")
	set.StringVar(&e.InboxPrefix, name+"-inbox-prefix", e.InboxPrefix, "")
}

func checkAccount(o *migrate.Options) error {
	switch {
	case isBlank(o.From.URL) || isBlank(o.To.URL): // the client would choose a server
		return errors.New("say --from and --to")
	case o.Replicas < 0 || o.Replicas > 5:
		return errors.New("--replicas must be between 1 and 5")
	}
	return nil
}

// readAccounts reads a file in the syntax of a configuration, with a block of options for each account.
func readAccounts(path string, common migrate.Options) (accounts []migrate.Options, err error) {
	tree, err := grammar.ParseFile(path, grammar.Options{})
	if err != nil {
		return nil, fmt.Errorf("--accounts: %w", err)
	}
	for name, block := range tree.All() {
		if block.Used && block.Kind != grammar.Map { // a variable
			continue
		}
		o := common
		o.Account = name
		if err := readAccount(&o, block); err != nil {
			return nil, fmt.Errorf("%s: account %q: %w", block.Pos, name, err)
		}
		if slices.ContainsFunc(accounts, func(other migrate.Options) bool { return other.From == o.From || other.To == o.To }) {
			return nil, fmt.Errorf("%s: account %q has the credentials of another account", block.Pos, name)
		}
		accounts = append(accounts, o)
	}
	if len(accounts) == 0 {
		return nil, fmt.Errorf("%s has no accounts", path)
	}
	return accounts, nil
}

func readAccount(o *migrate.Options, block *grammar.Value) error {
	if block.Kind != grammar.Map {
		return errors.New(`expected a block such as { from: "URL", to: "URL" }`)
	}
	set := accountFlags(o)
	for key, value := range block.Map.All() {
		values := []*grammar.Value{value}
		if value.Kind == grammar.List && (key == "stream" || key == "exclude") {
			values = value.List
		}
		for _, v := range values {
			if v.Kind == grammar.List || v.Kind == grammar.Map {
				return fmt.Errorf("%s: expected a single value", key)
			}
			if err := set.Set(strings.ReplaceAll(key, "_", "-"), v.String()); err != nil {
				return fmt.Errorf("%s: %w", key, err)
			}
		}
	}
	return checkAccount(o)
}
