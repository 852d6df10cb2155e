package delivery

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/internal/delivery/internal/tracing"
)

// The trace of an answer must not overtake that of its request, which belongs to another account.
func TestTracesOfAccountsKeepTheirOrder(t *testing.T) {
	const accounts, traces = 32, 1000
	defs := []*account.Definition{account.NewDefinition("W")}
	for n := range accounts {
		def := account.NewDefinition(fmt.Sprint("A", n))
		def.Exports = []account.Export{{Subject: "t"}}
		defs[0].Imports = append(defs[0].Imports, account.Import{Account: def.Name, Subject: "t"})
		defs = append(defs, def)
	}
	s := newHouse(t, defs...)
	c := s.connect("W")
	c.send("SUB t 1\r\n")
	c.sync()
	for n := range traces {
		s.hub.newTrace(tracing.Request{Dest: "t"}, s.accounts[fmt.Sprint("A", n%accounts)], &codec.Frame{Size: n + 1}, tracing.Peer{}).Send()
	}
	for n := range traces {
		c.line() // MSG
		if text := c.line(); !strings.Contains(text, fmt.Sprintf(`"msgsize":%d}`, n+1)) {
			t.Fatalf("trace %d is %s", n+1, text)
		}
	}
}

func FuzzTraceHeaders(f *testing.F) {
	for _, text := range []string{
		"", "Nats-Trace-Dest: a\r\n", "Nats-Trace-Dest:a\r\n", "Nats-Trace-Dest:\r\n", "Nats-Trace-Dest: \t a \t\r\n",
		"x\r\nNats-Trace-Dest: a\r\n",
		"Nats-Trace-Dest : a\r\n", "nats-trace-Dest: a\r\n", "Nats-Trace-Dest: trace disabled\r\n",
		"a: b\r\nNats-Trace-Dest: a\r\nNats-Trace-Dest: b\r\n",
		"traceparent: a-b-c-01\r\n", "TRACEPARENT:a-b-c-01\r\n", "traceparent: a-b-c-00\r\n", "traceparent: 01\r\n",
		"traceparent: a-b-c-00\r\ntraceparent: a-b-c-0B \r\n", "traceparent: a0\n-b-c-01\r\n",
		"a: b\nNats-Trace-Dest: a\r\n",
		": a\r\nNats-Trace-Dest: a\r\n", "Nats-Trace-Dest: a", "Nats-Trace-Dest: a\n", "Nats-Trace-Only: 1\r\n",
	} {
		f.Add([]byte("NATS/1.0\r\n" + text + "\r\n"))
		f.Add([]byte("NATS/1.0\r\n" + text))
		f.Add([]byte("NATS/1.0 503\r\n" + text + "\r\n"))
	}
	f.Fuzz(func(t *testing.T, block []byte) {
		lines, external := TraceHeaders(block)
		if lines == nil {
			return
		}
		if !tracing.Asks(block, external) {
			t.Fatalf("%q asks for a trace, but nobody looks", block)
		}
		if _, asked := lines[tracing.DestHeader]; asked == external {
			t.Fatalf("%q has a destination: %v, external: %v", block, asked, external)
		}
		// A message that was changed for its receivers does not request a trace.
		frame := &codec.Frame{Payload: block, HeaderLen: len(block)}
		off := withHeader(frame, tracing.DestHeader, tracing.Off)
		if codec.HeaderCheck(block) == nil {
			if again, _ := TraceHeaders(off.Header()); again != nil {
				t.Fatalf("%q with the trace turned off is %q", block, off.Header())
			}
		}
	})
}
