package delivery

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/account"
	"peregrine/codec"
)

// A flood of traces costs no more memory than the queue's bounds.
func TestTraceQueueIsBounded(t *testing.T) {
	s := newHouse(t)
	q := &traceQueue{hub: s.hub, in: make(chan *Trace, 4)}
	small := &Trace{Dest: "d", events: make([]any, 1)}
	for range 10 {
		q.send(small)
	}
	if len(q.in) != 4 || q.dropped.Load() != 6 || q.events.Load() != 4 {
		t.Errorf("%d wait, %d lost, %d events", len(q.in), q.dropped.Load(), q.events.Load())
	}
	if !s.log.has("Too many message traces are waiting, 4 lost so far") {
		t.Error("the log does not say so")
	}
	// One that is larger than all may be goes alone.
	q = &traceQueue{hub: s.hub, in: make(chan *Trace, 4)}
	large := &Trace{Dest: "d", events: make([]any, traceEventsMax+1)}
	q.send(large)
	q.send(large)
	q.send(small)
	if len(q.in) != 1 || q.dropped.Load() != 2 || q.events.Load() != traceEventsMax+1 {
		t.Errorf("%d wait, %d lost, %d events", len(q.in), q.dropped.Load(), q.events.Load())
	}
}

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
		s.hub.traces.send(&Trace{acc: s.accounts[fmt.Sprint("A", n%accounts)], Dest: "t", size: n + 1})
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
		"", "Nats-Trace-Dest: a\r\n", "Nats-Trace-Dest:a\r\n", "Nats-Trace-Dest:\r\n", "Nats-Trace-Dest: \t a \t\r\n", "x\r\nNats-Trace-Dest: a\r\n",
		"Nats-Trace-Dest : a\r\n", "nats-trace-Dest: a\r\n", "Nats-Trace-Dest: trace disabled\r\n", "a: b\r\nNats-Trace-Dest: a\r\nNats-Trace-Dest: b\r\n",
		"traceparent: a-b-c-01\r\n", "TRACEPARENT:a-b-c-01\r\n", "traceparent: a-b-c-00\r\n", "traceparent: 01\r\n", "a: b\nNats-Trace-Dest: a\r\n",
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
		if !AsksForTrace(block) {
			t.Fatalf("%q asks for a trace, but nobody looks", block)
		}
		if _, asked := lines[traceDestHeader]; asked == external {
			t.Fatalf("%q has a destination: %v, external: %v", block, asked, external)
		}
		// A message that was changed for its receivers does not request a trace.
		frame := &codec.Frame{Payload: block, HeaderLen: len(block)}
		if off := withHeader(frame, traceDestHeader, traceOff); codec.HeaderCheck(block) == nil {
			if again, _ := TraceHeaders(off.Header()); again != nil {
				t.Fatalf("%q with the trace turned off is %q", block, off.Header())
			}
		}
	})
}
