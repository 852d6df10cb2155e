package main

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"peregrine/internal/assembly"
	"peregrine/internal/config"
)

// errNoCheckFile is the reference's text for -t without a file.
const errNoCheckFile = "must specify [-c, --config] option to check configuration file syntax"

// readFile reads the configuration file, if there is one. It returns warnings
// apart from the error.
func (s *settings) readFile() (*config.Options, []config.Problem, error) {
	if s.configFile == "" {
		return config.New(), nil, nil
	}
	return config.Load(s.configFile, config.Env{})
}

// loadComplete returns the options of a server with a configuration file and no flags.
func loadComplete(file string) (*config.Options, error) {
	c, _, err := config.Load(file, config.Env{})
	if err != nil {
		return nil, err
	}
	return c, c.Complete()
}

// errNotWithCheck is the reference's text for --test_reload without -t.
var errNotWithCheck = errors.New("--test_reload can only be used together with -t")

// statusRestart is the exit status if a running server could use a file only
// after a restart.
const statusRestart = 3

// checkFile runs -t: it checks the file and the flags as a start does. A warning counts
// as an error. Options for parts that this version does not have are accepted.
func (s *settings) checkFile(stderr io.Writer) int {
	if s.configFile == "" {
		return refuse(stderr, errors.New(errNoCheckFile))
	}
	o, warnings, err := s.merge()
	if err == nil && len(warnings) > 0 {
		err = &config.Problems{Warnings: warnings}
	}
	if err == nil {
		err = assembly.CheckLoops(o)
	}
	if err != nil {
		return refuse(stderr, err)
	}
	if s.reloadFile != "" {
		if code := s.checkReload(o, stderr); code != 0 {
			return code
		}
	}
	fmt.Fprintf(stderr, "%s: configuration file %s is valid (%s)\n", programName, o.File, o.Digest)
	if s.reloadFile != "" {
		fmt.Fprintf(stderr, "%s: configuration file %s can be reloaded\n", programName, s.reloadFile)
	}
	return 0
}

// checkReload returns the exit status that tells whether a server with the
// options o could reload s.reloadFile.
func (s *settings) checkReload(o *config.Options, stderr io.Writer) int {
	with := *s
	with.configFile = s.reloadFile
	next, _, err := with.load()
	if err != nil {
		return refuse(stderr, err)
	}
	// The port that a server with "port: -1" has chosen is unknown here. nats-server
	// compares 0.
	for _, each := range []*config.Options{o, next} {
		each.Port = max(each.Port, 0)
	}
	if _, err := config.Diff(o, next); err != nil {
		refuse(stderr, err)
		return statusRestart
	}
	return 0
}

// load returns the configuration for running a server. It refuses options that this
// version does not have.
func (s *settings) load() (*config.Options, []config.Problem, error) {
	o, warnings, err := s.merge()
	if err != nil {
		return nil, warnings, err
	}
	if lines := o.Missing(); len(lines) > 0 {
		return nil, warnings, errors.New(joinRefusals(lines))
	}
	return o, warnings, nil
}

// merge returns the configuration that results from the file, the flags and the
// defaults. Flags override the file.
func (s *settings) merge() (*config.Options, []config.Problem, error) {
	o, warnings, err := s.readFile()
	if err != nil {
		return nil, warnings, err
	}
	if err := o.ApplyFlags(s.flags, config.Env{}); err != nil {
		return nil, warnings, err
	}
	if err := o.Complete(); err != nil {
		return nil, warnings, err
	}
	return o, warnings, nil
}

// joinRefusals joins several messages into one text, of which each line begins
// with the program's name after refuse has printed it.
func joinRefusals(lines []string) string { return strings.Join(lines, "\n"+programName+": ") }
