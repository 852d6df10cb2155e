package config

import (
	"fmt"
	"strings"

	"peregrine/internal/config/grammar"
)

// Problem is an error or warning with its place in a file.
type Problem struct {
	Pos  grammar.Pos // Line is 0 if the problem has no single place
	Text string
}

// String returns "file:line:column: text" without secrets.
func (p Problem) String() string {
	text := withoutSecrets(p.Text)
	if p.Pos.Line == 0 {
		return text
	}
	return p.Pos.String() + ": " + text
}

var (
	seedInText     = pattern(`\bS[A-Z][A-Z2-7]{50,}`)
	passwordInText = pattern(`://([^:/@\s"]*):[^\s"]*@`)
)

// withoutSecrets removes what must not reach a log from a message that repeats a value of
// the file: a seed where a public key belongs, and the password of a URL.
func withoutSecrets(text string) string {
	return passwordInText().ReplaceAllString(seedInText().ReplaceAllString(text, "[REDACTED]"), "://$1:xxxxx@")
}

// Problems are all errors and warnings about a configuration. The text of this error has
// one line for each of them, warnings first, like nats-server's.
type Problems struct {
	Warnings []Problem
	Errors   []Problem
}

func (p *Problems) Error() string {
	var b strings.Builder
	for _, list := range [][]Problem{p.Warnings, p.Errors} {
		for _, one := range list {
			b.WriteString(one.String())
			b.WriteByte('\n')
		}
	}
	return b.String()
}

// reader holds the state of converting a tree into options.
type reader struct {
	Problems
	env   Env
	opts  *Options
	where map[string]grammar.Pos
	key   string // the innermost key that is being read, as written
	// blame is the place for errors about wrong types, nil for the place of the
	// value. In some blocks, nats-server reports such errors at the key of the
	// block.
	blame *grammar.Pos
	// later has the checks that need all accounts; they run at the end.
	later []func()
}

func (r *reader) errorAt(pos grammar.Pos, format string, args ...any) {
	r.Errors = append(r.Errors, Problem{pos, fmt.Sprintf(format, args...)})
}

func (r *reader) errorf(v *grammar.Value, format string, args ...any) {
	r.errorAt(v.Pos, format, args...)
}

func (r *reader) warnf(v *grammar.Value, format string, args ...any) {
	r.Warnings = append(r.Warnings, Problem{v.Pos, fmt.Sprintf(format, args...)})
}

// misuse warns of a value that is accepted for now, but should have another
// form.
func (r *reader) misuse(v *grammar.Value, field, reason string) {
	r.warnf(v, "invalid use of field %q: %s", field, reason)
}

// notBlock is the message for another type in place of a block, with a verb for that type.
const notBlock = "expected block, got %s"

// mismatch reports a value of the wrong type.
func (r *reader) mismatch(v *grammar.Value, want grammar.Kind) {
	pos := v.Pos
	if r.blame != nil {
		pos = *r.blame
	}
	r.errorAt(pos, "%s: expected %s, got %s%s", r.key, want, v.Kind, help(v, want))
}

// help returns advice about a value of the wrong type. It does not contain the
// value, which may be a password.
func help(v *grammar.Value, want grammar.Kind) string {
	scalar := v.Kind != grammar.List && v.Kind != grammar.Map
	switch {
	case want == grammar.String && scalar && v.Variable != "":
		return fmt.Sprintf(`: put quotes into the environment's %s: %[1]s='"…"'`, v.Variable)
	case want == grammar.String && scalar:
		return ": put it in quotes"
	case v.Kind == grammar.String && kindWithoutQuotes(v.Str) == want:
		return ": leave the quotes out"
	}
	return ""
}

var (
	integerText = pattern(`(?i)^-?\d+([kmgtpe](b|i|ib)?)?$`)
	booleanText = pattern(`(?i)^(true|false|yes|no|on|off)$`)
)

// kindWithoutQuotes returns the kind that a quoted text would have without its quotes.
func kindWithoutQuotes(text string) grammar.Kind {
	switch {
	case integerText().MatchString(text):
		return grammar.Int
	case booleanText().MatchString(text):
		return grammar.Bool
	}
	return grammar.String
}

// blaming runs f. Errors about wrong types in f are reported at v.
func (r *reader) blaming(v *grammar.Value, f func()) {
	old := r.blame
	r.blame = &v.Pos
	f()
	r.blame = old
}

func (r *reader) str(v *grammar.Value) (string, bool) {
	if v.Kind != grammar.String {
		r.mismatch(v, grammar.String)
		return "", false
	}
	return v.Str, true
}

func (r *reader) boolean(v *grammar.Value) (bool, bool) {
	if v.Kind != grammar.Bool {
		r.mismatch(v, grammar.Bool)
		return false, false
	}
	return v.Bool, true
}

func (r *reader) integer(v *grammar.Value) (int64, bool) {
	if v.Kind != grammar.Int {
		r.mismatch(v, grammar.Int)
		return 0, false
	}
	return v.Int, true
}

func (r *reader) list(v *grammar.Value) ([]*grammar.Value, bool) {
	if v.Kind != grammar.List {
		r.mismatch(v, grammar.List)
		return nil, false
	}
	return v.List, true
}

func (r *reader) table(v *grammar.Value) (*grammar.Table, bool) {
	if v.Kind != grammar.Map {
		r.mismatch(v, grammar.Map)
		return nil, false
	}
	return v.Map, true
}
