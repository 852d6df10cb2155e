package main

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"peregrine/internal/config"
)

// settings are the result of parsing the command line.
type settings struct {
	configFile string
	checkOnly  bool
	reloadFile string // with checkOnly: the file that a server with configFile would reload
	signal     string

	version, help, helpTLS bool

	flags   []config.Flag // options of the configuration, in the order in which they apply
	refused []string      // messages about options that the program refuses

	service serviceManager // nil: the process is no service of Windows
}

// option is one command line option. It belongs either to this program alone or
// to the configuration.
type option struct {
	config.CommandFlag
	own func(s *settings, value string) // sets the option; nil for an option of the configuration
	// needed refuses an empty value, which is probably an unset shell variable. Without
	// the option, the program would do something else.
	needed bool
}

func (o option) filled() option {
	o.needed = true
	return o
}

// sectionCommon is the help section of the options that a configuration cannot
// have.
const sectionCommon config.FlagSection = "Common Options"

// ownOptions are the options that a configuration cannot have.
var ownOptions = []option{
	own("c config", "<file>", config.ServerFlags, "Configuration file", func(s *settings, value string) { s.configFile = value }).filled(),
	own("t", "", config.ServerFlags, "Test configuration and exit", func(s *settings, value string) { s.checkOnly = value == "true" }),
	own("test_reload", "<file>", config.ServerFlags, "With -t, test whether this file can be reloaded", func(s *settings, value string) { s.reloadFile = value }).filled(),
	own("sl signal", "<signal>[=<pid>]", config.ServerFlags, "Send ldm, stop, quit, term, reopen or reload to a server",
		func(s *settings, value string) { s.signal = value }).filled(),
	own("help_tls", "", config.TLSFlags, "TLS help", func(s *settings, value string) { s.helpTLS = value == "true" }),
	own("h help", "", sectionCommon, "Show this message", func(s *settings, value string) { s.help = value == "true" }),
	own("v version", "", sectionCommon, "Show version", func(s *settings, value string) { s.version = value == "true" }),
}

// own makes an option that belongs to this program alone. names are separated
// by blanks.
func own(names, arg string, section config.FlagSection, help string, set func(*settings, string)) option {
	return option{CommandFlag: config.CommandFlag{Names: strings.Fields(names), Arg: arg, Section: section, Help: help}, own: set}
}

// options are all options of the program.
var options = func() []option {
	all := slices.Clone(ownOptions)
	for _, f := range config.CommandFlags() {
		all = append(all, option{CommandFlag: f, needed: slices.Contains([]string{"user", "pass", "auth"}, f.Names[0])})
	}
	return all
}()

// spelling returns the name of an option with its dashes, as the help text
// writes it: short names have one dash.
func spelling(name string) string {
	if len(name) <= 3 && name != "net" && name != "log" && name != "pid" && name != "tls" {
		return "-" + name
	}
	return "--" + name
}

// given implements flag.Value for one name of an option. It stores values in s.
type given struct {
	*option
	name string
	s    *settings
}

// String and IsBoolFlag are needed by package flag.
func (given) String() string     { return "" }
func (g given) IsBoolFlag() bool { return g.Arg == "" }

// Set checks the syntax of a value and stores it. Errors have the texts of
// package flag.
func (g given) Set(value string) error {
	switch {
	case g.Word != "" && strings.EqualFold(value, g.Word):
	case g.Arg == "":
		on, err := strconv.ParseBool(value)
		if err != nil {
			return errors.New("parse error")
		}
		value = strconv.FormatBool(on)
	case g.Number:
		if _, err := strconv.ParseInt(value, 0, strconv.IntSize); errors.Is(err, strconv.ErrRange) {
			return errors.New("value out of range")
		} else if err != nil {
			return errors.New("parse error")
		}
	}
	switch {
	case g.needed && value == "":
		g.s.refused = append(g.s.refused, fmt.Sprintf("option %s is empty: is a variable not set?", spelling(g.name)))
	case g.own != nil:
		g.own(g.s, value)
	case g.Part == "":
		g.s.flags = append(g.s.flags, config.Flag{Name: g.name, Value: value})
	case g.Arg != "" || value == "true":
		// A switch that is turned off does not need the missing part.
		g.s.refused = append(g.s.refused, fmt.Sprintf("option %s needs %s, which this version does not have yet", spelling(g.name), g.Part))
	}
	return nil
}

// parse reads args into settings and returns the words after the options. The
// error is about the syntax of the command line, with the texts of package
// flag.
func parse(args []string) (s *settings, rest []string, err error) {
	s = new(settings)
	f := flag.NewFlagSet(programName, flag.ContinueOnError)
	f.SetOutput(discard{})
	f.Usage = func() {}
	for i := range options {
		for _, name := range options[i].Names {
			f.Var(given{&options[i], name, s}, name, "")
		}
	}
	if err := f.Parse(args); err != nil {
		return nil, nil, err
	}
	s.orderFlags()
	return s, f.Args(), nil
}

// orderFlags moves switches that set several options behind all others, in
// alphabetical order. So they override the others, even when they turn
// something off.
func (s *settings) orderFlags() {
	rank := func(f config.Flag) string {
		for _, o := range options {
			if o.Several && o.Names[0] == f.Name {
				return f.Name
			}
		}
		return ""
	}
	slices.SortStableFunc(s.flags, func(a, b config.Flag) int { return strings.Compare(rank(a), rank(b)) })
}

// redactArguments overwrites secrets in args. parse must have accepted args.
func redactArguments(args []string) {
	for i := 0; i < len(args); i++ {
		name, isOption := strings.CutPrefix(args[i], "-")
		name, value, inline := strings.Cut(strings.TrimPrefix(name, "-"), "=")
		o := slices.IndexFunc(options, func(o option) bool { return slices.Contains(o.Names, name) })
		switch {
		case !isOption || o < 0: // end of the options
			return
		case inline:
			shown := config.RedactFlag(config.Flag{Name: name, Value: value}).Value
			args[i] = args[i][:len(args[i])-len(value)] + shown
		case options[o].Arg != "":
			if i++; i < len(args) {
				args[i] = config.RedactFlag(config.Flag{Name: name, Value: args[i]}).Value
			}
		}
	}
}

// check returns an error if the command line has options for parts that do not
// exist in this version, or an empty option that needs a value.
func (s *settings) check() error {
	if len(s.refused) > 0 {
		slices.Sort(s.refused)
		return errors.New(joinRefusals(s.refused))
	}
	return nil
}

// discard drops the output of package flag, because run prints the error
// itself.
type discard struct{}

func (discard) Write(p []byte) (int, error) { return len(p), nil }
