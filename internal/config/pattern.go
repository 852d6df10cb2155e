package config

import (
	"regexp"
	"sync"
)

// pattern compiles a regular expression at its first use, because most starts need none.
func pattern(expression string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expression) })
}
