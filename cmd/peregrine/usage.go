package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"peregrine/internal/config"
)

// helpColumn is the column in which the explanations begin.
const helpColumn = 37

// sections are the sections of the help text, in order.
var sections = []config.FlagSection{
	config.ServerFlags, config.LoopFlags, config.LogFlags, config.JetStreamFlags, config.AccessFlags, config.TLSFlags,
	config.ClusterFlags, config.ProfilingFlags, sectionCommon,
}

// first are the options that come first in their section of the help text, in
// order.
var first = strings.Fields("a p n P m ms c t test_reload sl l T logtime_utc s r D V VV DV DVV tls tlscert tlskey tlsverify tlscacert js sd routes cluster")

// printUsage prints the help text, which is generated from the option table.
func printUsage(w io.Writer) int {
	ordered := orderedOptions()
	var b strings.Builder
	b.WriteString("\nUsage: peregrine [options]\n       peregrine " + strings.Join(commandNames(), "|") + " ...\n")
	var refused []string
	for _, section := range sections {
		heading := fmt.Sprintf("\n%s:\n", section)
		for _, o := range ordered {
			switch {
			case o.Section != section:
			case o.Part != "":
				refused = append(refused, spelling(o.Names[0]))
			default:
				b.WriteString(heading)
				heading = ""
				writeOption(&b, o)
			}
		}
	}
	if len(refused) > 0 {
		fmt.Fprintf(&b, "\nOptions of nats-server that are refused until their part exists:\n    %s\n", wrap(refused, 76))
	}
	b.WriteString("\n")
	io.WriteString(w, b.String())
	return 0
}

// orderedOptions returns the options in the order of the help text.
func orderedOptions() []option {
	ordered := slices.Clone(options)
	slices.SortStableFunc(ordered, func(a, b option) int { return cmp.Compare(rank(a), rank(b)) })
	return ordered
}

// rank returns the position of an option in first, or len(first) if it is not
// there.
func rank(o option) int {
	if i := slices.Index(first, o.Names[0]); i >= 0 {
		return i
	}
	return len(first)
}

// spellings returns the names of an option with their dashes, separated by commas.
func spellings(names []string) string {
	all := make([]string, len(names))
	for i, name := range names {
		all[i] = spelling(name)
	}
	return strings.Join(all, ", ")
}

func writeOption(b *strings.Builder, o option) {
	left := spellings(o.Names)
	if !strings.HasPrefix(left, "--") {
		left = "    " + left
	} else {
		left = "        " + left
	}
	if o.Arg != "" {
		left += " " + o.Arg
	}
	if len(left) >= helpColumn {
		fmt.Fprintf(b, "%s\n%*s%s\n", left, helpColumn, "", o.Help)
		return
	}
	fmt.Fprintf(b, "%-*s%s\n", helpColumn, left, o.Help)
}

// wrap joins words into lines of at most width bytes, indented by four.
func wrap(words []string, width int) string {
	var b strings.Builder
	column := 0
	for _, word := range words {
		switch {
		case column == 0:
		case column+1+len(word) > width:
			b.WriteString("\n    ")
			column = 0
		default:
			b.WriteByte(' ')
			column++
		}
		b.WriteString(word)
		column += len(word)
	}
	return b.String()
}
