package transform

import (
	"math"
	"regexp"
	"strconv"
	"strings"
	"sync"
)

// kind is the kind of a destination token.
type kind uint8

const (
	kindText kind = iota
	kindWildcard
	kindPartition
	kindSplitFromLeft
	kindSplitFromRight
	kindSliceFromLeft
	kindSliceFromRight
	kindLeft
	kindRight
	kindSplit
	kindRandom
)

// piece is a parsed destination token.
type piece struct {
	kind  kind
	text  string // kindText: the token; kindSplit: the delimiter
	args  []int  // numbers of wildcards, from 1; New replaces them by token indexes
	count int32  // position, size or number of buckets
}

// function is a function that a token may contain between braces.
type function struct {
	kind  kind
	call  func() *regexp.Regexp // matches a call and captures its arguments
	parse func(f *function, token string, args []string) (piece, error)
}

// functions are in the order in which they are tried.
var functions = []function{
	{kindWildcard, calls("wildcard"), parseWildcard},
	{kindPartition, calls("partition"), parsePartition},
	{kindSplitFromLeft, calls("split", "from", "left"), parseSized},
	{kindSplitFromRight, calls("split", "from", "right"), parseSized},
	{kindSliceFromLeft, calls("slice", "from", "left"), parseSized},
	{kindSliceFromRight, calls("slice", "from", "right"), parseSized},
	{kindRight, calls("right"), parseSized},
	{kindLeft, calls("left"), parseSized},
	{kindSplit, calls("split"), parseSplit},
	{kindRandom, calls("random"), parseRandom},
}

// calls returns an expression for a call of the function whose name consists of
// words. Each word may begin with a capital, and blanks may surround the name and
// the arguments.
func calls(words ...string) func() *regexp.Regexp {
	var name strings.Builder
	for _, w := range words {
		name.WriteString("[" + w[:1] + strings.ToUpper(w[:1]) + "]" + w[1:])
	}
	return pattern(`\{\{\s*` + name.String() + `\s*\((.*)\)\s*\}\}`)
}

// pattern compiles a regular expression at its first use, because most servers need none.
func pattern(expression string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expression) })
}

var commas = pattern(`,\s*`)

// braced reports whether a token looks like a function call.
func braced(token string) bool {
	return len(token) > 4 && strings.HasPrefix(token, "{{") && strings.HasSuffix(token, "}}")
}

// known reports whether a braced token calls an existing function.
func known(token string) bool {
	for i := range functions {
		if functions[i].call().MatchString(token) {
			return true
		}
	}
	return false
}

// parseToken parses one destination token. A text that only resembles a
// placeholder, such as `$JS`, is an ordinary token.
func parseToken(token string) (piece, error) {
	if len(token) > 1 && token[0] == '$' {
		if n, err := strconv.Atoi(token[1:]); err == nil {
			return piece{kind: kindWildcard, args: []int{n}}, nil
		}
	}
	if !braced(token) {
		return piece{kind: kindText, text: token}, nil
	}
	for i := range functions {
		f := &functions[i]
		if m := f.call().FindStringSubmatch(token); m != nil {
			return f.parse(f, token, commas().Split(m[1], -1))
		}
	}
	return piece{}, unknown(token)
}

// accountFunctions matches functions for the hash of an account. Accounts.Fill replaces
// them before a transform is made.
var accountFunctions = pattern(`^\{\{\s*[aA]ccount-[hH]ash(-[iI]mport|-[lL]eaf-[rR]emote)?\s*\((.*)\)\s*\}\}$`)

// unknown returns the error for a braced token that calls no function of the
// table.
func unknown(token string) error {
	if accountFunctions().MatchString(token) {
		return &DestinationError{token, ErrNotAvailable}
	}
	return &DestinationError{token, ErrUnknownFunction}
}

func parseWildcard(f *function, token string, args []string) (piece, error) {
	if len(args) > 1 {
		return piece{}, &DestinationError{token, ErrTooManyArgs}
	}
	if args[0] == "" {
		return piece{}, &DestinationError{token, ErrNotEnoughArgs}
	}
	n, err := number(token, args[0])
	return piece{kind: f.kind, args: []int{n}}, err
}

func parsePartition(f *function, token string, args []string) (piece, error) {
	buckets, err := count(token, args[0])
	if err != nil {
		return piece{}, err
	}
	p := piece{kind: f.kind, count: buckets}
	for _, arg := range args[1:] {
		n, err := number(token, arg)
		if err != nil {
			return piece{}, err
		}
		p.args = append(p.args, n)
	}
	return p, nil
}

func parseRandom(f *function, token string, args []string) (piece, error) {
	if len(args) != 1 {
		return piece{}, &DestinationError{token, ErrNotEnoughArgs}
	}
	n, err := count(token, args[0])
	return piece{kind: f.kind, count: n}, err
}

// parseSized parses the arguments of functions with a wildcard and a position
// or size.
func parseSized(f *function, token string, args []string) (piece, error) {
	if err := two(token, args); err != nil {
		return piece{}, err
	}
	n, err := number(token, args[0])
	if err != nil {
		return piece{}, err
	}
	size, err := strconv.ParseInt(strings.Trim(args[1], " "), 10, 32)
	if err != nil {
		return piece{}, &DestinationError{token, ErrInvalidArg}
	}
	return piece{kind: f.kind, args: []int{n}, count: int32(size)}, nil
}

func parseSplit(f *function, token string, args []string) (piece, error) {
	if err := two(token, args); err != nil {
		return piece{}, err
	}
	n, err := number(token, args[0])
	if err != nil {
		return piece{}, err
	}
	if strings.ContainsAny(args[1], " .") {
		return piece{}, &DestinationError{token, ErrInvalidArg}
	}
	return piece{kind: f.kind, text: args[1], args: []int{n}}, nil
}

func two(token string, args []string) error {
	switch {
	case len(args) < 2:
		return &DestinationError{token, ErrNotEnoughArgs}
	case len(args) > 2:
		return &DestinationError{token, ErrTooManyArgs}
	}
	return nil
}

func number(token, arg string) (int, error) {
	n, err := strconv.Atoi(strings.Trim(arg, " "))
	if err != nil {
		return 0, &DestinationError{token, ErrInvalidArg}
	}
	return n, nil
}

// count parses the number of buckets. It checks only the upper limit. Below the
// lower limit the low 32 bits count, as in nats-server.
func count(token, arg string) (int32, error) {
	n, err := number(token, arg)
	if err != nil || n > math.MaxInt32 {
		return 0, &DestinationError{token, ErrInvalidArg}
	}
	return int32(n), nil
}
