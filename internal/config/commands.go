package config

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"reflect"
	"sort"
	"strings"
	"time"

	"peregrine/internal/config/grammar"
)

// Verdict lists the errors and warnings about a configuration file.
type Verdict struct {
	Options  *Options  // complete; nil if there are errors
	Warnings []Problem // they do not prevent a start
	Errors   []Problem
	Missing  []string // parts that the file needs and this version does not have
}

// CheckFile checks the file at path as -t does and as a start does. It also
// finds parts of the server that the file needs and this version does not have.
func CheckFile(path string, env Env) Verdict {
	o, warnings, err := Load(path, env)
	v := Verdict{Options: o, Warnings: warnings}
	if err == nil {
		err = o.Complete()
	}
	var problems *Problems
	var syntax *grammar.Error
	switch {
	case err == nil:
		v.Warnings = append(v.Warnings, o.Advice...)
		v.Missing = o.Missing()
		return v
	case errors.As(err, &problems):
		v.Warnings, v.Errors = problems.Warnings, problems.Errors
	case errors.As(err, &syntax):
		// The text may contain only the line, so the place is added.
		v.Errors = []Problem{{Pos: syntax.Pos, Text: syntax.Text}}
	default:
		v.Errors = []Problem{{Text: err.Error()}}
	}
	v.Options = nil
	return v
}

// OK reports whether a server would start with this file.
func (v Verdict) OK() bool { return len(v.Errors)+len(v.Missing) == 0 }

// Write writes a line for each warning, error and missing part.
func (v Verdict) Write(w io.Writer) {
	for _, p := range v.Warnings {
		fmt.Fprintf(w, "warning: %s\n", p)
	}
	for _, p := range v.Errors {
		fmt.Fprintf(w, "error: %s\n", p)
	}
	for _, line := range v.Missing {
		fmt.Fprintf(w, "missing: %s\n", line)
	}
}

// Show writes a line for each option: its path, its value, and the place that set it. all
// adds options with their default. Secrets are left out. Call it after Complete.
func (o *Options) Show(w io.Writer, all bool) {
	rows := Table()
	for i := range rows {
		row := &rows[i]
		value, ok := row.Get(o)
		if !ok || told(rows, i) {
			continue
		}
		pos, set := o.where[row.Path]
		if row.Path == "jetstream.enabled" && !set { // the block says so, or the option -js
			pos, set = o.where["jetstream"]
		} else if row.Path == "store_dir" && !set {
			pos, set = o.where["jetstream.store_dir"]
		}
		if !set && !all || !set && isEmpty(value) {
			continue
		}
		source := "default"
		switch {
		case set && pos.Line > 0:
			source = pos.String()
		case set && pos.File != "":
			source = "option " + pos.File
		}
		if row.Secret && !reflect.ValueOf(value).IsZero() {
			value = redacted
		}
		fmt.Fprintf(w, "%s: %s  # %s\n", row.Path, written(value), source)
	}
}

// written returns v in the language of configuration files.
func written(v any) string {
	if limits, ok := v.(JetStreamLimits); ok {
		return limits.String()
	}
	switch v := plainValue(v).(type) {
	case string:
		return fmt.Sprintf("%q", v)
	case time.Duration:
		return fmt.Sprintf("%q", v)
	case WriteTimeout:
		return fmt.Sprintf("%q", v)
	case []string:
		return fmt.Sprintf("%q", v)
	case map[string]string:
		return fmt.Sprintf("%q", v)
	default:
		return fmt.Sprint(v)
	}
}

// ErrUnknownKey is Explain's error for a name that no option has.
var ErrUnknownKey = errors.New("no option has that name")

// Explain writes the table's entry of an option. name is a path such as
// "cluster.pool_size", or the name or alias of one or more options.
func Explain(w io.Writer, name string) error {
	var found []*Option
	rows := Table()
	for i := range rows {
		if explains(&rows[i], strings.ToLower(name)) {
			found = append(found, &rows[i])
		}
	}
	if len(found) == 0 {
		return fmt.Errorf("%q: %w", name, ErrUnknownKey)
	}
	// An entry that several blocks share is explained once.
	told := make(map[string]string)
	for _, o := range found {
		var b strings.Builder
		o.explain(&b)
		if first, same := told[b.String()]; same {
			fmt.Fprintf(w, "%s: as %s\n\n", o.Path, first)
			continue
		}
		told[b.String()] = o.Path
		fmt.Fprintf(w, "%s\n%s\n", o.Path, b.String())
	}
	return nil
}

// explains reports whether name is o's path, name or alias.
func explains(o *Option, name string) bool {
	if o.Path == name || o.Name() == name || strings.ReplaceAll(o.Path, "[]", "") == name {
		return true
	}
	parent := strings.TrimSuffix(o.Path, o.Name())
	for _, alias := range o.Aliases {
		if alias == name || parent+alias == name {
			return true
		}
	}
	return false
}

// explain writes o's entry, a line for each property.
func (o *Option) explain(w io.Writer) {
	line := func(what, text string) {
		if text != "" {
			fmt.Fprintf(w, "  %-8s %s\n", what, text)
		}
	}
	fmt.Fprintf(w, "  %s\n", o.Doc)
	line("type", o.Type)
	line("values", o.Range)
	line("default", o.defaultText())
	line("reload", o.reloadText())
	line("also", strings.Join(o.Aliases, ", "))
	line("flags", strings.Join(o.flagTexts(), ", "))
	line("varz", o.Varz)
	switch {
	case o.Part.Missing():
		line("needs", string(o.Part))
	case o.Ignored != "":
		line("ignored", o.Ignored)
	}
}

func (o *Option) defaultText() string {
	return cmp.Or(o.Default, o.Standard, o.Unset)
}

func (o *Option) reloadText() string {
	if o.ReloadNote != "" {
		return o.ReloadNote
	}
	return o.Reload.String()
}

// flagTexts returns the flags with their dashes: one dash for short flags, else
// two.
func (o *Option) flagTexts() []string {
	var all []string
	for _, f := range o.Flag.Names {
		dashes := "--"
		if len(f) <= 2 {
			dashes = "-"
		}
		all = append(all, dashes+f)
	}
	sort.Slice(all, func(i, j int) bool { return len(all[i]) < len(all[j]) })
	return all
}
