package httpapi

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"peregrine/codec"
)

// headerPrefix marks the headers of messages in HTTP, in the spelling that net/http gives it.
const headerPrefix = "Natsh-"

// spellings are the headers of NATS that differ from the spelling of net/http. HTTP ignores case and NATS does not.
var spellings = map[string]string{
	"Nats-Ttl": "Nats-TTL", "Nats-Schedule-Ttl": "Nats-Schedule-TTL", "Kv-Operation": "KV-Operation",
	"Traceparent": "traceparent", "Tracestate": "tracestate",
}

const (
	idempotencyKey = "Idempotency-Key"
	msgID          = "Nats-Msg-Id"
)

// messageHeader returns the header block for the message of a request; nil if it has no headers. The headers in pass need no
// prefix, and get the spelling that they have there.
func messageHeader(r *http.Request, pass []string) ([]byte, error) {
	var lines map[string][]string
	h := r.Header
	for field, values := range h {
		name, ok := strings.CutPrefix(field, headerPrefix)
		if !ok {
			continue
		}
		if !isFieldName(name) {
			return nil, failf(http.StatusBadRequest, "the header NatsH-%.100s has no valid name behind its prefix", name)
		}
		if known := spellings[name]; known != "" {
			name = known
		}
		if lines == nil {
			lines = make(map[string][]string)
		}
		lines[name] = values
	}
	for _, name := range pass {
		values := h.Values(name)
		if strings.EqualFold(name, "Host") { // net/http keeps it apart
			values = []string{r.Host}
		}
		if values == nil {
			continue
		} else if lines == nil {
			lines = make(map[string][]string)
		}
		// A proxy may have set the header, so the sender's twin with the prefix must not stand beside it.
		maps.DeleteFunc(lines, func(other string, _ []string) bool { return strings.EqualFold(other, name) })
		lines[name] = values
	}
	if lines == nil {
		return nil, nil
	}
	block := codec.AppendHeaderStart(nil)
	for _, name := range slices.Sorted(maps.Keys(lines)) {
		for _, value := range lines[name] {
			block = codec.AppendHeaderLine(block, name, value)
		}
	}
	return codec.AppendHeaderEnd(block), nil
}

// identify gives m an id if the request has an idempotency key. The id also depends on the write, so a stream takes only a retry for
// a duplicate, whoever else uses that key. Passed headers and trace context do not count, because a retry may have new ones.
func (x *exchange) identify(m *message) {
	key := x.r.Header.Get(idempotencyKey)
	if key == "" || len(codec.HeaderGet(m.header, msgID)) > 0 {
		return
	}
	sum := sha256.New()
	fmt.Fprintf(sum, "%s %s ", m.subject, operationOf(m.header))
	for _, name := range slices.Sorted(maps.Keys(x.r.Header)) {
		if strings.HasPrefix(name, headerPrefix) && !strings.HasPrefix(name, headerPrefix+"Trace") {
			fmt.Fprintf(sum, "%s %q\n", name, x.r.Header[name])
		}
	}
	sum.Write([]byte{0})
	sum.Write(m.data)
	m.header = codec.AppendHeaderSet(nil, m.header, msgID, key+"."+base64.RawURLEncoding.EncodeToString(sum.Sum(nil)[:16]))
}

// headerMap returns the lines of a header block; nil if it has none.
func headerMap(block []byte) (lines map[string][]string) {
	for it := codec.Headers(block); ; {
		key, value, ok := it.Next()
		if !ok {
			return lines
		}
		if lines == nil {
			lines = make(map[string][]string)
		}
		lines[string(key)] = append(lines[string(key)], string(value))
	}
}

// addHeaders adds the lines of a header block to a response (I3). It leaves out the names that HTTP cannot carry.
func addHeaders(h http.Header, block []byte) {
	blank := func(r rune) rune {
		if (r < ' ' && r != '\t') || r == 0x7f {
			return ' '
		}
		return r
	}
	for name, values := range headerMap(block) {
		if isFieldName(name) {
			for _, value := range values {
				h["NatsH-"+name] = append(h["NatsH-"+name], strings.Map(blank, value))
			}
		}
	}
}
