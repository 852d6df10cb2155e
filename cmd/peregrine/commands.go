package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"peregrine/internal/commands/bench"
	"peregrine/internal/commands/status"
)

// commands are the sub-commands by name. A sub-command is the first argument.
var commands = map[string]func(args []string, stdout, stderr io.Writer) int{
	"backup":      backupCommand,
	"bench":       bench.Main,
	"config":      configCommand,
	"healthcheck": healthcheck,
	"migrate":     migrateCommand,
	"passwd":      passwd,
	"selftest":    selftest,
	"status":      status.Main,
	"store":       storeCommand,
}

// misused reports why a sub-command cannot run and prints its usage. It returns status.
func misused(stderr io.Writer, command, usage string, why error, status int) int {
	fmt.Fprintf(stderr, "%s: %s: %v\n%s", programName, command, why, usage)
	return status
}

// only returns the one argument that a sub-command takes. kind says what it is. Errors
// repeat no argument but the name of an option: others may contain a password, and
// stderr may be a log.
func only(args []string, kind string) (string, error) {
	for _, arg := range args {
		if name, _, _ := strings.Cut(arg, "="); strings.HasPrefix(name, "-") {
			return "", fmt.Errorf("unknown option %s", name)
		}
	}
	switch {
	case len(args) == 0:
		return "", fmt.Errorf("%s is missing", kind)
	case len(args) > 1:
		return "", fmt.Errorf("%s is one argument, not %d", kind, len(args))
	case strings.TrimSpace(args[0]) == "":
		return "", fmt.Errorf("%s is empty: is a variable not set?", kind)
	}
	return args[0], nil
}

func commandNames() []string {
	names := slices.AppendSeq([]string{"help", "version"}, maps.Keys(commands))
	slices.Sort(names)
	return names
}
