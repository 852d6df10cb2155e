package status

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"

	"peregrine/internal/seams/survey"
)

// printable removes the characters with which a name that a client has chosen could control the terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsGraphic(r) {
			return r
		}
		return unicode.ReplacementChar
	}, text)
}

// when formats a time for people.
func when(t time.Time) string { return t.Local().Format(time.DateTime) }

func printJSON(w io.Writer, body any) {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	_ = e.Encode(body) // the program reports lost output
}

var stateTexts = map[survey.MemberState]string{
	survey.Connected: "connected, cannot report", survey.Silent: "does not answer",
}

func printStatus(w io.Writer, s *survey.Status) {
	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintln(table, "SERVER\tSTATE\tRELEASE\tSTARTED\tLAST RELOAD")
	for _, m := range s.Members {
		started, reload := "-", "-"
		if !m.Start.IsZero() {
			started = when(m.Start)
		}
		if m.Reload.Failed {
			reload = when(m.Reload.Time) + ", failed"
		} else if !m.Reload.Time.IsZero() {
			reload = when(m.Reload.Time)
		}
		state := cmp.Or(stateTexts[m.State], string(m.State))
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", printable(m.Name), printable(state), printable(cmp.Or(m.Version, "-")), started, reload)
	}
	table.Flush()

	if len(s.Findings) == 0 {
		fmt.Fprintln(w, "\nNo findings.")
	}
	for _, f := range s.Findings {
		var reporter survey.MemberStatus
		if i := slices.IndexFunc(s.Members, func(m survey.MemberStatus) bool { return m.Name == f.Server }); i >= 0 {
			reporter = s.Members[i]
		}
		printFinding(w, &f, &reporter)
	}

	for _, m := range s.Members {
		if len(m.SlowEvents) > 0 {
			fmt.Fprintf(w, "\nSlow events on %s:\n", printable(m.Name))
		}
		for _, e := range m.SlowEvents {
			fmt.Fprintf(w, "  %s  %s\n", when(e.Start), printable(e.Text))
		}
	}
}

func printFinding(w io.Writer, f *survey.Finding, reporter *survey.MemberStatus) {
	head := "WARNING"
	if f.Critical {
		head = "CRITICAL"
	}
	if f.Server != "" {
		head += " from " + f.Server
	}
	if reporter.Address != "" {
		head += " (" + reporter.Address + ")"
	}
	fmt.Fprintf(w, "\n%s: %s\n  %s\n", printable(head), printable(f.Title), printable(f.Advice))
	for _, a := range f.Affected {
		name := a.Account + " > " + a.Stream
		if a.Consumer != "" {
			name += " > " + a.Consumer
		}
		fmt.Fprintf(w, "  * %s: %s\n", printable(name), printable(a.Problem))
	}
	if reporter.Dashboard != "" && f.Link != "" {
		fmt.Fprintf(w, "  Details: %s\n", printable(reporter.Dashboard+f.Link))
	}
}

var stopVerdicts = map[int]string{
	fine:     "%s can stop: each stream keeps a quorum.\n",
	found:    "%s cannot stop now:\n",
	noAnswer: "It is unknown whether %s can stop:\n",
}

func printStop(w io.Writer, c *survey.StopCheck, code int) {
	fmt.Fprintf(w, stopVerdicts[code], printable(c.Server))
	for _, o := range c.Obstacles {
		if o.Stream == "" {
			fmt.Fprintf(w, "  %s\n", printable(o.Reason))
		} else {
			fmt.Fprintf(w, "  stream %s > %s: %s\n", printable(o.Account), printable(o.Stream), printable(o.Reason))
		}
	}
}
