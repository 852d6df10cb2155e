package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"peregrine/internal/assembly"
	"peregrine/internal/config"
	"peregrine/server"
)

const configUsage = `
Usage: peregrine config check <file>
       peregrine config show [-all] [server options]
       peregrine config explain <key>

check    Reports everything that would prevent startup and needs no network to see:
         the errors that -t finds, invalid accounts and tokens, conflicting ports,
         missing folders, and data that cannot be opened. Warns about valid settings that are probably
         mistakes. Exits with 0 if a server can start with the file, and 1 if not.
show     Prints the effective configuration for the given server options, and where
         each value is set. -all includes defaults.
explain  Describes a key, its values and default, and whether it can be
         reloaded. A key is a name such as max_payload, or a path such as
         cluster.pool_size.

Exit status 2 indicates a usage error.

`

// statusUsage is the exit status of a command with wrong arguments.
const statusUsage = 2

// configCommand runs the sub-command config.
func configCommand(args []string, stdout, stderr io.Writer) int {
	if len(args) > 0 && (isHelp(args[0]) || args[0] != "show" && slices.ContainsFunc(args, isHelp) || len(args) > 1 && isHelp(args[1])) {
		io.WriteString(stdout, configUsage)
		return 0
	}
	err := errors.New("say check, show or explain")
	if len(args) > 0 {
		var argument string
		rest := args[1:]
		switch args[0] {
		case "check":
			if len(rest) > 1 && (rest[0] == "-c" || rest[0] == "--config") {
				rest = rest[1:] // as the server takes it
			}
			if argument, err = only(rest, "the file to check"); err == nil {
				return configCheck(argument, stdout)
			}
		case "explain":
			if argument, err = only(rest, "the key to explain"); err == nil {
				return configExplain(argument, stdout, stderr)
			}
		case "show":
			return configShow(rest, stdout, stderr)
		default:
			err = fmt.Errorf("unrecognized command: %q", args[0])
		}
	}
	return misused(stderr, "config", configUsage, err, statusUsage)
}

func isHelp(arg string) bool { return slices.Contains([]string{"help", "-h", "-help", "--help"}, arg) }

func configCheck(path string, stdout io.Writer) int {
	v := config.CheckFile(path, config.Env{})
	if v.OK() {
		checkServer(&v)
		checkStoreDir(&v)
	}
	v.Write(stdout)
	switch {
	case !v.OK():
		return 1
	case len(v.Warnings) > 0:
		fmt.Fprintf(stdout, "%s: valid, see the warnings (%s)\n", path, v.Options.Digest)
	default:
		fmt.Fprintf(stdout, "%s: fine (%s)\n", path, v.Options.Digest)
	}
	return 0
}

// checkServer adds to v the errors and warnings that package server finds.
func checkServer(v *config.Verdict) {
	options, err := assembly.ServerOptions(v.Options)
	if err == nil {
		err = assembly.CheckMonitor(v.Options)
	}
	if err == nil {
		err = server.Check(options)
	}
	if err == nil {
		err = cmp.Or(checkPorts(v.Options), checkPaths(v.Options))
	}
	if err != nil {
		v.Errors = append(v.Errors, config.Problem{Text: err.Error()})
	}
	for _, line := range append(options.Warnings(), assembly.CredentialWarnings(v.Options, time.Now())...) {
		v.Warnings = append(v.Warnings, config.Problem{Text: line})
	}
}

func configExplain(key string, stdout, stderr io.Writer) int {
	if err := config.Explain(stdout, key); err != nil {
		return refuse(stderr, err)
	}
	return 0
}

func configShow(args []string, stdout, stderr io.Writer) int {
	isAll := func(arg string) bool { return arg == "-all" || arg == "--all" }
	all := slices.ContainsFunc(args, isAll)
	s, rest, err := parse(slices.DeleteFunc(slices.Clone(args), isAll))
	if err == nil && len(rest) > 0 {
		err = fmt.Errorf("unrecognized command: %q", rest[0])
	}
	if err == nil {
		err = s.check()
	}
	if err != nil {
		return refuse(stderr, err)
	}
	o, _, err := s.merge()
	if err != nil {
		return refuse(stderr, err)
	}
	o.Show(stdout, all)
	// A server does not start with these options.
	if lines := o.Missing(); len(lines) > 0 {
		return refuse(stderr, errors.New(joinRefusals(lines)))
	}
	return 0
}
