package main

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"peregrine/internal/base/version"
	"peregrine/internal/config"
	"peregrine/server"
)

const manualHead = `.TH PEREGRINE 1 "" "Peregrine %s" "User Commands"
.nh
.ad l
.SH NAME
peregrine \- a NATS server
.SH SYNOPSIS
.B peregrine
.RI [ options ]
.br
.B peregrine
.I command
.RI [ arguments ]
.SH DESCRIPTION
Peregrine is a server for the NATS messaging system.
It works with the clients, tools, options and configuration files of nats\-server %s.
By default it listens on port 4222 on all interfaces, without authentication.
.SH OPTIONS
Options take one or two dashes.
They override the configuration file, even after a reload.
`

const manualTail = `.SH SIGNALS
.TP
.BR INT ", " TERM
Stop gracefully. TERM is ignored in lame duck mode.
.TP
.B USR2
Enter lame duck mode: notify clients, disconnect them gradually, then shut down.
.TP
.B USR1
Reopen the log file.
.TP
.B HUP
Reload the configuration file.
.SH EXIT STATUS
.TP
.B 0
The server shut down cleanly, the configuration is valid, the signal was sent, or an option is unknown.
.TP
.B 1
The server failed to start, hit a fatal error or did not shut down cleanly, or the configuration is invalid.
.TP
.B 3
\fB\-\-test_reload\fP found a change that requires a restart.
.SH FILES
.TP
.I /etc/peregrine/peregrine.conf
The configuration of the packaged service. The server reads it only if you pass it with \fB\-c\fP.
.TP
.I /var/lib/peregrine
The data directory of the packaged service.
.SH SEE ALSO
The other pages of the manual are in
.IR share/doc/peregrine ,
usually below
.I /usr
or
.IR /usr/local .
`

// printManual prints the manual page in the roff language. The options, the
// commands and the keys come from the tables that the program itself uses.
func printManual(w io.Writer) int {
	var b strings.Builder
	fmt.Fprintf(&b, manualHead, version.String(), server.Version)
	manualOptions(&b)
	manualCommands(&b)
	manualKeys(&b)
	b.WriteString(manualTail)
	io.WriteString(w, b.String())
	return 0
}

func manualOptions(b *strings.Builder) {
	ordered := orderedOptions()
	for _, section := range sections {
		heading := ".SS " + roff(string(section)) + "\n"
		for _, o := range ordered {
			if o.Section != section || o.Part != "" {
				continue
			}
			b.WriteString(heading)
			heading = ""
			fmt.Fprintf(b, ".TP\n\\fB%s\\fP", roff(spellings(o.Names)))
			if o.Arg != "" {
				fmt.Fprintf(b, " \\fI%s\\fP", roff(o.Arg))
			}
			fmt.Fprintf(b, "\n%s\n", roff(o.Help))
		}
	}
}

func manualCommands(b *strings.Builder) {
	b.WriteString(".SH COMMANDS\n")
	for _, name := range commandNames() {
		command, ok := commands[name]
		if !ok {
			continue
		}
		var usage strings.Builder
		command([]string{"--help"}, &usage, &usage)
		text := strings.ReplaceAll(strings.TrimSpace(usage.String()), "\t", "  ")
		fmt.Fprintf(b, ".SS %s\n.nf\n%s\n.fi\n", name, roff(text))
	}
}

// manualKeys writes the keys of the configuration file, block by block. A block with
// the same keys as an earlier one only refers to it.
func manualKeys(b *strings.Builder) {
	b.WriteString(
		".SH CONFIGURATION\nThe file has the language of nats\\-server. In the name of a block, [] stands for each item of a list.\n")
	var blocks []string
	keys := make(map[string]string) // the text of each block, by its path
	for _, o := range config.Table() {
		block := strings.TrimSuffix(strings.TrimSuffix(o.Path, o.Name()), ".")
		if keys[block] == "" {
			blocks = append(blocks, block)
		}
		keys[block] += manualKey(o)
	}
	for i, block := range blocks {
		fmt.Fprintf(b, ".SS %s\n", roff(cmp.Or(block, "Top level")))
		if first := slices.IndexFunc(blocks, func(other string) bool { return keys[other] == keys[block] }); first < i {
			fmt.Fprintf(b, "The keys of \\fB%s\\fP.\n", roff(blocks[first]))
		} else {
			b.WriteString(keys[block])
		}
	}
}

var markdownLink = regexp.MustCompile(`\[([^\]]+)\]\([^)]+\)`)

func manualKey(o config.Option) string {
	meaning := o.Doc
	switch {
	case o.Part.Missing():
		meaning += " Needs " + string(o.Part) + ", which this version does not have."
	case o.Ignored != "":
		meaning += " Unused: " + o.Ignored + "."
	}
	facts := "Values: " + cmp.Or(o.Range, o.Type) + "."
	if value := cmp.Or(o.Default, o.Standard, o.Unset); value != "" {
		facts += " Default: " + value + "."
	}
	facts += " Reload: " + cmp.Or(o.ReloadNote, o.Reload.String()) + "."
	plain := func(markdown string) string {
		return roff(strings.ReplaceAll(markdownLink.ReplaceAllString(markdown, "$1"), "`", ""))
	}
	names := strings.Join(append([]string{o.Name()}, o.Aliases...), ", ")
	return fmt.Sprintf(".TP\n\\fB%s\\fP (%s)\n%s\n.br\n%s\n", roff(names), roff(o.Type), plain(meaning), plain(facts))
}

// roff escapes text, so that a formatter shows every character as it is.
func roff(text string) string {
	var b strings.Builder
	lineStart := true
	for _, r := range text {
		switch {
		case r == '\\':
			b.WriteString(`\e`)
		case r == '-':
			b.WriteString(`\-`)
		case r == '\'':
			b.WriteString(`\(aq`)
		case r == '.' && lineStart:
			b.WriteString(`\&.`)
		case r > '~':
			fmt.Fprintf(&b, `\[u%04X]`, r)
		default:
			b.WriteRune(r)
		}
		lineStart = r == '\n'
	}
	return b.String()
}
