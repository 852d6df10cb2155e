package tracing

import (
	"bytes"
	"strconv"
	"strings"
)

// Headers that ask for a trace or shape it.
const (
	DestHeader     = "Nats-Trace-Dest"
	OriginHeader   = "Nats-Trace-Origin-Account"
	HopHeader      = "Nats-Trace-Hop"
	ParentHeader   = "Traceparent"
	AcceptEncoding = "Accept-Encoding"
	onlyHeader     = "Nats-Trace-Only"

	// Off is a destination that turns tracing off.
	Off = "trace disabled"
)

// The value of ParentHeader has parentFields fields. The last one has the flag parentSampled.
const (
	parentFields  = 4
	parentSampled = 1
)

var crlf = []byte("\r\n")

// Asks reports whether a header block may ask for a trace. It allocates nothing. If it returns false, the block needs no Headers.
// parents says whether a ParentHeader counts, which requires a destination in the account.
func Asks(block []byte, parents bool) bool {
	return namesTrace(block) || (parents && hasSampledParent(block))
}

// namesTrace reports whether a line begins with DestHeader or OriginHeader. Their first letter is rarer than a line end.
func namesTrace(block []byte) bool {
	for at := 1; at < len(block); at++ {
		next := bytes.IndexByte(block[at:], DestHeader[0])
		if next < 0 {
			return false
		}
		at += next
		if block[at-1] == '\n' && (hasPrefix(block[at:], DestHeader) || hasPrefix(block[at:], OriginHeader)) {
			return true
		}
	}
	return false
}

func hasPrefix(b []byte, prefix string) bool {
	return len(b) >= len(prefix) && string(b[:len(prefix)]) == prefix
}

// hasSampledParent reports whether a line begins with ParentHeader and does not end with the flags of a trace that is not sampled.
func hasSampledParent(block []byte) bool {
	for line := range bytes.Lines(block) {
		if len(line) > len(ParentHeader) && line[0]|0x20 == 't' && strings.EqualFold(string(line[:len(ParentHeader)]), ParentHeader) {
			value, ended := bytes.CutSuffix(line, crlf)
			if !ended || strings.IndexByte("02468aceACE", value[len(value)-1]) < 0 {
				return true
			}
		}
	}
	return false
}

// Headers returns the header lines of a block that asks for a trace, and nil for
// other blocks. Keys keep their case. external is set if a traceparent header asks: the
// account's configuration names the destination then.
func Headers(block []byte) (lines map[string][]string, external bool) {
	rest, ok := bytes.CutPrefix(block, []byte("NATS/1.0\r\n"))
	if !ok {
		return nil, false
	}
	lines = make(map[string][]string)
	asked, sampled := false, false
	kept := 0
	for {
		key, after, ok := bytes.Cut(rest, []byte(":"))
		if !ok {
			break
		}
		value, next, ok := bytes.Cut(bytes.TrimLeft(after, " \t"), crlf)
		if !ok {
			break
		}
		rest = next
		value = bytes.TrimRight(value, " \t")
		if len(key) == 0 || len(value) == 0 {
			continue
		}
		k, v := string(key), string(value)
		switch {
		case !sampled && strings.EqualFold(k, ParentHeader):
			sampled = ParentSampled(v)
		case !asked && k == DestHeader:
			if v == Off {
				return nil, false
			}
			asked = true
		}
		if kept < linesMax || (lines[k] == nil && shapesTrace(k)) {
			kept++
			lines[k] = append(lines[k], v)
		}
	}
	if !asked && !sampled {
		return nil, false
	}
	return lines, !asked
}

// linesMax bounds the header lines of a report, because a parsed line takes up to twenty times its length.
const linesMax = 4096

func shapesTrace(key string) bool {
	return key == DestHeader || key == OriginHeader || key == HopHeader || key == onlyHeader || key == AcceptEncoding
}

// ParentSampled checks the flags in "version-trace-parent-flags".
func ParentSampled(v string) bool {
	f := strings.Split(v, "-")
	if len(f) != parentFields || len(f[3]) != 2 {
		return false
	}
	flags, err := strconv.ParseInt(f[3], 16, 8)
	return err == nil && flags&parentSampled != 0
}

// Request is what the headers of a message ask for.
type Request struct {
	Dest   string // subject of the report; the caller sets it for an external request
	Only   bool   // no receiver gets the message
	Origin string // value of OriginHeader, which only servers may set
	Hop    string // the way of the message to this server, see Record.Cross

	lines map[string][]string
}

// NewRequest interprets the results of Headers.
func NewRequest(lines map[string][]string, external bool) Request {
	r := Request{lines: lines}
	r.Dest = r.first(DestHeader)
	r.Origin = r.first(OriginHeader)
	r.Hop = r.first(HopHeader)
	switch strings.ToLower(r.first(onlyHeader)) {
	case "1", "true", "on":
		r.Only = !external
	}
	return r
}

// first returns the first value of a header, or "".
func (r *Request) first(key string) string {
	if all := r.lines[key]; all != nil {
		return all[0]
	}
	return ""
}
