package main

import (
	"fmt"
	"io"
	"os"
	"strings"
)

// programName begins every message that is not a log line. Scripts look for it.
const programName = "nats-server"

func main() { os.Exit(runTold(os.Args[1:], os.Stdout, os.Stderr)) }

// runTold is run, but it fails if output was lost, for instance on a full disk. Otherwise a
// script would go on with half a file.
func runTold(args []string, stdout, stderr io.Writer) int {
	out := &output{Writer: stdout}
	status := run(args, out, stderr)
	if status == 0 && out.err != nil {
		return refuse(stderr, out.err)
	}
	return status
}

// output remembers the first error of writing.
type output struct {
	io.Writer
	err error
}

func (o *output) Write(p []byte) (int, error) {
	n, err := o.Writer.Write(p)
	if o.err == nil {
		o.err = err
	}
	return n, err
}

// run runs the program with the arguments args and returns the exit status. It
// overwrites secrets in args, because debugging pages show the program's
// arguments.
func run(args []string, stdout, stderr io.Writer) int {
	if len(args) > 0 {
		if command, ok := commands[args[0]]; ok {
			return command(args[1:], stdout, stderr)
		}
	}
	s, rest, err := parse(args)
	if err != nil {
		fmt.Fprintln(stderr, err)
		printUsage(stdout)
		return 0
	}
	redactArguments(args)
	switch {
	case s.version:
		return printVersion(stdout)
	case s.help:
		return printUsage(stdout)
	case s.helpTLS:
		return printTLSHelp(stdout)
	}
	if len(rest) > 0 {
		switch strings.ToLower(rest[0]) {
		case "version":
			return printVersion(stdout)
		case "help":
			if len(rest) > 1 {
				if command, ok := commands[rest[1]]; ok {
					return command([]string{"--help"}, stdout, stderr)
				}
				if rest[1] == "man" {
					return printManual(stdout)
				}
			}
			return printUsage(stdout)
		}
		return refuse(stderr, fmt.Errorf("unrecognized command: %q", rest[0]))
	}
	if err := s.check(); err != nil {
		return refuse(stderr, err)
	}
	switch {
	case s.signal != "":
		if err := sendSignal(s.signal); err != nil {
			return refuse(stderr, err)
		}
		return 0
	case s.checkOnly:
		return s.checkFile(stderr)
	case s.reloadFile != "":
		return refuse(stderr, errNotWithCheck)
	}
	return launch(s, stderr)
}

// refuse reports why the program does not start.
func refuse(stderr io.Writer, err error) int {
	fmt.Fprintf(stderr, "%s: %v\n", programName, err)
	return 1
}
