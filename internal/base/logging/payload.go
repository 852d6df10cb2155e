package logging

import (
	"fmt"
	"strconv"
)

// cutPayloads replaces payloads in args that are longer than limit. args is
// borrowed. If there are no such payloads, it returns args itself.
func cutPayloads(args []any, limit int) []any {
	cut := args
	for i, arg := range args {
		b, ok := arg.([]byte)
		if !ok || len(b) <= limit {
			continue
		}
		if &cut[0] == &args[0] {
			cut = append([]any(nil), args...)
		}
		cut[i] = cutPayload{b, limit}
	}
	return cut
}

// cutPayload is a payload that is cut after limit bytes when it is formatted
// with quotes.
type cutPayload struct {
	bytes []byte
	limit int
}

// Format implements fmt.Formatter.
func (p cutPayload) Format(f fmt.State, verb rune) {
	if verb != 'q' {
		_, _ = fmt.Fprintf(f, fmt.FormatString(f, verb), p.bytes)
		return
	}
	quoted := strconv.AppendQuote(nil, string(p.bytes[:p.limit]))
	_, _ = f.Write(append(quoted[:len(quoted)-1], `..."`...))
}
