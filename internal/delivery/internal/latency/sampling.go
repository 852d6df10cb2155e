package latency

import (
	"bytes"
	"encoding/hex"
	"net/textproto"
	"strings"

	"peregrine/codec"
	"peregrine/internal/delivery/internal/tracing"
)

// Headers that say whether a request is traced, in order of precedence, and headers
// that belong to them.
const (
	uberTrace     = "Uber-Trace-Id"
	uberContext   = "Uberctx-" // a prefix
	b3Sampled     = "X-B3-Sampled"
	b3TraceID     = "X-B3-Traceid"
	b3ParentSpan  = "X-B3-Parentspanid"
	b3Span        = "X-B3-Spanid"
	b3Single      = "B3"
	traceState    = "Tracestate"
	b3Denied      = "0"
	uberSampled   = 1
	uberFields    = 4
	b3FieldsState = 2
)

// SampledByHeaders decides by the first kind of trace header that the block contains. It returns
// the header lines that ask for the measurement, or nil if the request is not measured.
func SampledByHeaders(block []byte) map[string][]string {
	if v, ok := headerLine(block, uberTrace); ok {
		return sampled(uberAsks(v), block, func(key string) bool {
			return key == uberTrace || strings.HasPrefix(key, uberContext)
		})
	}
	flag, stated := headerLine(block, b3Sampled)
	_, traced := headerLine(block, b3TraceID)
	switch {
	case stated && flag == "0":
		return nil
	case (stated && flag == "1") || traced:
		return sampled(true, block, func(key string) bool {
			return key == b3Sampled || key == b3TraceID || key == b3ParentSpan || key == b3Span
		})
	}
	if v, ok := headerLine(block, b3Single); ok {
		f := strings.Split(v, "-")
		denied := (len(f) > b3FieldsState && f[b3FieldsState] == b3Denied) || (len(f) == 1 && f[0] == b3Denied)
		return sampled(!denied, block, func(key string) bool { return key == b3Single })
	}
	if v, ok := headerLine(block, tracing.ParentHeader); ok {
		return sampled(tracing.ParentSampled(v), block, func(key string) bool {
			return key == tracing.ParentHeader || key == traceState
		})
	}
	return nil
}

// uberAsks checks the flags in "trace:span:parent:flags".
func uberAsks(v string) bool {
	f := strings.Split(v, ":")
	if len(f) != uberFields || len(f[3]) == 0 || len(f[3]) > 2 {
		return false
	}
	flags, err := hex.DecodeString("0"[:2-len(f[3])] + f[3])
	return err == nil && flags[0]&uberSampled != 0
}

// sampled returns the header lines that belong to the trace if on is set, and else nil.
func sampled(on bool, block []byte, belongs func(key string) bool) map[string][]string {
	if !on {
		return nil
	}
	lines := make(map[string][]string)
	for it := codec.Headers(block); ; {
		key, value, ok := it.Next()
		if !ok {
			return lines
		}
		if name := textproto.CanonicalMIMEHeaderKey(string(key)); belongs(name) {
			lines[name] = append(lines[name], string(bytes.TrimSpace(value)))
		}
	}
}

// headerLine returns the value of the first line with that key, ignoring case. ok is
// false if there is none.
func headerLine(block []byte, key string) (value string, ok bool) {
	for it := codec.Headers(block); ; {
		k, v, ok := it.Next()
		if !ok {
			return "", false
		}
		if len(k) == len(key) && strings.EqualFold(string(k), key) {
			return string(bytes.TrimSpace(v)), true
		}
	}
}
