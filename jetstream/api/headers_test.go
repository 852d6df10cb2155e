package api

import (
	"bytes"
	"strings"
	"testing"

	"peregrine/codec"
)

func TestHeaderNames(t *testing.T) {
	for h := range headerCount {
		if got := headerOf([]byte(headerNames[h])); got != h {
			t.Errorf("%s is found as %d, not %d", h, got, h)
		}
	}
	if headerOf([]byte("Msg-I")) != headerNone || headerOf(nil) != headerNone {
		t.Error("what is no header is found as one")
	}
}

func block(lines ...string) []byte {
	return []byte("NATS/1.0\r\n" + strings.Join(append(lines, "\r\n"), "\r\n"))
}

func TestHeaders(t *testing.T) {
	b := []byte("NATS/1.0 100 Text\r\nOrig-Nats-Msg-Id: 1\r\nNats-Msg-Id:  a b \r\nX: Nats-TTL: 5\r\n" +
		"Nats-Msg-Id: second\r\nNats-Expected-Last-Sequence: 12\r\nNats-Expected-Last-Subject-Sequence: -1\r\n" +
		"Nats-Rollup: SuB\r\nNats-TTL:\r\nNats-Schedule-Target: x\r\nNats-Schedule-Time-Zone:\r\nnats-incr: 3\r\n" +
		"Nats-Incr : 3\r\n\r\n")
	var h Headers
	h.Parse(b)
	want := SetOf(HeaderMsgID, HeaderExpectedLastSeq, HeaderExpectedLastSubjectSeq, HeaderRollup,
		HeaderScheduleTarget, HeaderScheduleTimeZone)
	if h.Set != want || !h.Status {
		t.Errorf("set %b, status %v; want %b, true", h.Set, h.Status, want)
	}
	if v := h.Value(b, HeaderMsgID); string(v) != "a b " {
		t.Errorf("message id %q", v)
	}
	if v := h.Value(b, HeaderScheduleTimeZone); v == nil || len(v) != 0 {
		t.Errorf("an empty time zone is %q, nil: %v", v, v == nil)
	}
	if n, ok := h.Uint(b, HeaderExpectedLastSeq); n != 12 || !ok {
		t.Error(n, ok)
	}
	if n, ok := h.Uint(b, HeaderExpectedLastSubjectSeq); n != 1<<64-1 || !ok {
		t.Error(n, ok)
	}
	if r := h.Rollup(b); r != RollupSubject {
		t.Error(r)
	}
	h.Parse(nil)
	if h.Set != 0 || h.Status || h.Value(nil, HeaderMsgID) != nil {
		t.Error("a parser that is used again remembers")
	}
}

func TestHeadersAboveTheLimitOfClients(t *testing.T) {
	var h Headers
	b := block("A: "+strings.Repeat("x", MaxHeaderSize), "Nats-Msg-Id: b")
	h.Parse(b)
	if got := h.Value(b, HeaderMsgID); string(got) != "b" {
		t.Errorf("the id is %.20q", got)
	}
}

func TestAppendStored(t *testing.T) {
	test := func(in, want string, drop ...Header) {
		t.Helper()
		if got := AppendStored([]byte("x"), []byte(in), SetOf(drop...)); string(got) != "x"+want {
			t.Errorf("%q is stored as %q, not %q", in, got[1:], want)
		}
	}
	test("NATS/1.0 100 Text\r\nA: b\r\n\r\n", "NATS/1.0\r\nA: b\r\n\r\n")
	test("NATS/1.0 100 Text\r\n\r\n", "")
	test("NATS/1.0\r\nNats-Request-Info: {}\r\n\r\n", "")
	test("NATS/1.0\r\nA: 1\r\nNats-Request-Info: {}\r\nNats-Request-Info: {}\r\nB: 2\r\nNats-TTL: 2\r\n\r\n",
		"NATS/1.0\r\nA: 1\r\nB: 2\r\nNats-TTL: 2\r\n\r\n")
	test("NATS/1.0\r\nNats-TTL: 2\r\nA: 1\r\nNats-Msg-Id: 2\r\n\r\n", "NATS/1.0\r\nA: 1\r\n\r\n", HeaderTTL, HeaderMsgID)
	test("no block", "no block")
	test("", "")
}

// FuzzHeaders compares with codec, which looks for one key at a time.
func FuzzHeaders(f *testing.F) {
	f.Add([]byte("NATS/1.0\r\nNats-Msg-Id: 1\r\nNats-TTL:3\r\n\r\n"))
	f.Add([]byte("NATS/1.0 503\r\nNats-Incr: +1\r\n\r\nNats-Rollup: all"))
	f.Add([]byte("NATS/1.0\rNats-Schedule:\r\r\nNats-Schedule:\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		var h Headers
		h.Parse(b)
		for which := range headerCount {
			want := codec.HeaderGet(b, which.String())
			if len(want) == 0 && emptyCounts&(1<<which) == 0 {
				want = nil
			}
			if got := h.Value(b, which); !bytes.Equal(got, want) || (got == nil) != (want == nil) {
				t.Fatalf("%s of %q: %q, not %q", which, b, got, want)
			}
		}
		stored := AppendStored(nil, b, h.Set)
		if len(b) <= MaxHeaderSize && bytes.HasPrefix(b, []byte(headerMagic)) {
			h.Parse(stored)
			if h.Set != 0 || h.Status {
				t.Fatalf("%q keeps what is not stored: %q", b, stored)
			}
		}
		if len(stored) > len(b) {
			t.Fatalf("%q grows to %q", b, stored)
		}
	})
}

func BenchmarkHeaders(b *testing.B) {
	for name, in := range map[string][]byte{
		"none":  nil,
		"id":    block("Nats-Msg-Id: 8a7sdf6asdf"),
		"kv":    block("KV-Operation: PURGE", "Nats-Rollup: sub", "Nats-Expected-Last-Subject-Sequence: 4711"),
		"other": block("Content-Type: application/json", "X-Request-Id: 123456789", "Traceparent: 00-abc-def-01"),
	} {
		b.Run("block="+name, func(b *testing.B) {
			var h Headers
			b.ReportAllocs()
			for b.Loop() {
				h.Parse(in)
			}
		})
	}
}
