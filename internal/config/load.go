package config

import (
	"fmt"
	"os"

	"peregrine/internal/config/grammar"
)

// Env gives access to files and environment variables. Fields that are nil use the
// machine's.
type Env struct {
	ReadFile  func(path string) ([]byte, error)
	LookupEnv func(name string) (string, bool)
	Limits    grammar.Limits
	// Defaults is a configuration whose top-level keys apply unless the parsed one has them.
	Defaults string
	// AbsoluteIncludes is grammar.Options.AbsoluteIncludes. It always holds for Defaults.
	AbsoluteIncludes bool

	disk bool // ReadFile is the machine's
}

func (e *Env) complete() {
	if e.ReadFile == nil {
		e.disk = true
		e.ReadFile = func(path string) ([]byte, error) { return grammar.ReadFile(path, grammar.BytesMax) }
	}
	if e.LookupEnv == nil {
		e.LookupEnv = os.LookupEnv
	}
}

// Load reads the file at path and checks it as far as the -t flag does. The
// options are not complete yet: ApplyFlags and Complete come next.
//
// Warnings alone are no error. Errors: the error of reading the file, a
// *grammar.Error for wrong syntax, or *Problems, which includes the warnings.
func Load(path string, env Env) (*Options, []Problem, error) {
	env.complete()
	o := New()
	tree, err := grammar.ParseFile(path, o.grammarOptions(env))
	if err != nil {
		return nil, nil, err
	}
	return o.fromTree(tree, path, env)
}

// Parse is like Load, for src as the content of a file at path, which need not
// exist.
func Parse(src, path string, env Env) (*Options, []Problem, error) {
	env.complete()
	o := New()
	tree, err := grammar.Parse(src, path, o.grammarOptions(env))
	if err != nil {
		return nil, nil, err
	}
	return o.fromTree(tree, path, env)
}

// New returns options without any value set.
func New() *Options { return &Options{where: make(map[string]grammar.Pos)} }

// Empty reports whether a configuration sets nothing.
func (o *Options) Empty() bool { return len(o.where) == 0 }

// adviceMax bounds the number of pieces of advice.
const adviceMax = 100

func (o *Options) advise(pos grammar.Pos, text string) {
	if len(o.Advice) < adviceMax {
		o.Advice = append(o.Advice, Problem{pos, text})
	}
}

func (o *Options) grammarOptions(env Env) grammar.Options {
	return grammar.Options{
		ReadFile: env.ReadFile, LookupEnv: env.LookupEnv, Limits: env.Limits, Advise: o.advise, AbsoluteIncludes: env.AbsoluteIncludes,
	}
}

func (o *Options) fromTree(tree *grammar.Table, path string, env Env) (*Options, []Problem, error) {
	if env.Defaults != "" {
		env.AbsoluteIncludes = true
		defaults, err := grammar.Parse(env.Defaults, "Defaults", o.grammarOptions(env))
		if err != nil {
			return nil, nil, err
		}
		tree = tree.Over(defaults)
	}
	o.File, o.Digest = path, grammar.Digest(tree)
	r := &reader{env: env, opts: o, where: o.where}
	if tree.Len() == 0 {
		r.Warnings = append(r.Warnings, Problem{Text: fmt.Sprintf("%s: config has no values or is empty", path)})
	}
	for _, key := range []string{"system_account", "system"} {
		if v := tree.Get(key); v != nil && v.Kind != grammar.String {
			r.errorf(v, "system account name must be a string")
			return nil, nil, &r.Problems
		}
	}
	if len(r.Errors) > 0 {
		return nil, nil, &r.Problems
	}
	topBlock.read(r, tree, ".", o)
	for _, f := range r.later {
		f()
	}
	if len(r.Errors) > 0 {
		return nil, nil, &r.Problems
	}
	return o, r.Warnings, nil
}
