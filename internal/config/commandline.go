package config

import (
	"slices"
	"strings"
)

// FlagSection is a heading of the help text.
type FlagSection string

// The sections for flags that set options.
const (
	ServerFlags    FlagSection = "Server Options"
	LoopFlags      FlagSection = "Event Loop Options"
	LogFlags       FlagSection = "Logging Options"
	JetStreamFlags FlagSection = "JetStream Options"
	AccessFlags    FlagSection = "Authorization Options"
	TLSFlags       FlagSection = "TLS Options"
	ClusterFlags   FlagSection = "Cluster Options"
	ProfilingFlags FlagSection = "Profiling Options"
)

// CommandFlag describes the command line flag of an option.
type CommandFlag struct {
	Names   []string // spellings without dashes; messages use the first
	Arg     string   // the word for the value in the help text, empty for a switch
	Word    string   // a value that a switch takes besides true and false
	Section FlagSection
	Help    string // %s stands for the option's default
	Number  bool   // the value is an integer
	Several bool   // the switch sets several options
	Part    Part   // the missing part of the server that the flag needs, or ""
}

// commandFlag makes the CommandFlag of an option. Names are separated by blanks.
func commandFlag(section FlagSection, names, arg, help string) CommandFlag {
	return CommandFlag{Names: strings.Fields(names), Arg: arg, Section: section, Help: help}
}

// moreFlags set more than one option, or replace the TLS block.
var moreFlags = []CommandFlag{
	{Names: []string{"VV"}, Section: LogFlags, Several: true, Help: "Verbose trace (traces system account as well)"},
	{Names: []string{"DV"}, Section: LogFlags, Several: true, Help: "Debug and trace"},
	{Names: []string{"DVV"}, Section: LogFlags, Several: true, Help: "Debug and verbose trace (traces system account as well)"},

	commandFlag(TLSFlags, "tls", "", "Enable TLS, do not verify clients (default: false)"),
	commandFlag(TLSFlags, "tlscert", "<file>", "Server certificate file"),
	commandFlag(TLSFlags, "tlskey", "<file>", "Private key for server certificate"),
	{Names: []string{"tlsverify"}, Word: "optional", Section: TLSFlags, Help: "Enable TLS, verify client certificates (or =optional)"},
	commandFlag(TLSFlags, "tlscacert", "<file>", "Client certificate CA for verification"),
}

// CommandFlags returns all flags that set options: first those of the table in
// its order, then those that set several options.
func CommandFlags() []CommandFlag {
	var all []CommandFlag
	for _, row := range Table() {
		if len(row.Flag.Names) == 0 {
			continue
		}
		f := row.Flag
		f.Help = strings.Replace(f.Help, "%s", strings.Trim(row.Default, `"`), 1)
		if row.Part.Missing() {
			f.Part = row.Part
		} else {
			f.Number = row.Type == kindInt || row.Type == kindSize
		}
		all = append(all, f)
	}
	return slices.Concat(all, moreFlags)
}
