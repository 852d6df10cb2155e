package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"testing"

	"peregrine/internal/testworld/seeds"
)

func TestErrors(t *testing.T) {
	if len(errorTable) != int(ErrConsumerSubjectLimitInvalid-codeFirst)+1 {
		t.Fatal(len(errorTable), "entries")
	}
	for i, e := range errorTable {
		if e.status == 0 || e.text == "" {
			t.Errorf("code %d has no entry", codeFirst+i)
		}
	}
	err := error(ErrStreamExternalApiOverlap.With("a", "b"))
	if got := err.Error(); got != "stream external api prefix a must not overlap with b (10021)" {
		t.Error(got)
	}
	if !errors.Is(err, ErrStreamExternalApiOverlap) || errors.Is(err, ErrStreamNotFound) {
		t.Error("errors.Is does not go by the code")
	}
	if got := ErrStreamInvalidConfig.With("use {braces}").Description; got != "use {braces}" {
		t.Error(got)
	}
	if e := ErrStreamUpdate.WithError(ErrStreamNotFound.Err()); e.Code != ErrStreamNotFound {
		t.Error("a code is lost:", e)
	}
	if n := testing.AllocsPerRun(10, func() { _ = ErrStreamNotFound.Err() }); n != 0 {
		t.Error("errors without placeholders are made each time")
	}
}

// TestAppendJSON compares with encoding/json.
func TestAppendJSON(t *testing.T) {
	// Since Go 1.27, the character that replaces invalid UTF-8 is not escaped.
	marshal := func(v any) []byte {
		text, _ := json.Marshal(v)
		return bytes.ReplaceAll(text, []byte("\ufffd"), []byte(`\ufffd`))
	}
	for _, text := range []string{"", "plain", "<a> & \"b\" \\ \b\f\n\r\t\x01\x7f", "ü€\u2028\u2029😀", "\xff\xc3", "a\xe2\x82"} {
		want := marshal(text)
		if got := appendString(nil, text); string(got) != string(want) {
			t.Errorf("%q: %s, not %s", text, got, want)
		}
		e := &Error{Status: 400, Code: 10025, Description: text}
		want = marshal(e)
		if got := e.AppendJSON(nil); string(got) != string(want) {
			t.Errorf("%s, not %s", got, want)
		}
	}
}

func TestPubAck(t *testing.T) {
	test := func(a PubAck, want string) {
		t.Helper()
		if got := AppendPubAck(nil, &a); string(got) != want {
			t.Errorf("%s, not %s", got, want)
		}
	}
	test(PubAck{Stream: "S", Seq: 7}, `{"stream":"S","seq":7}`)
	test(PubAck{Stream: "S", Seq: 7, Domain: "D", Duplicate: true}, `{"stream":"S","domain":"D","seq":7,"duplicate": true}`)
	test(PubAck{Stream: "S", Seq: 7, Value: "-12"}, `{"stream":"S","seq":7,"val":"-12"}`)
	test(PubAck{Stream: "S", Seq: 7, Batch: "b", Count: 3}, `{"stream":"S","seq":7,"batch":"b","count":3}`)
	test(PubAck{Stream: "S", Error: ErrStreamSealed.Err()},
		`{"error":{"code":400,"err_code":10109,"description":"invalid operation on sealed stream"},"stream":"S","seq":0}`)
	test(PubAck{Error: ErrNotEnabledForAccount.Err()},
		`{"error":{"code":503,"err_code":10039,"description":"JetStream not enabled for account"}}`)
}

func TestAckSubject(t *testing.T) {
	want := Ack{Stream: []byte("S"), Consumer: []byte("C"), Deliveries: 1, StreamSeq: 22, ConsumerSeq: 3, Time: 1700000000000000004, Pending: 5}
	for _, prefix := range [][]byte{
		AppendAckPrefix(nil, "", "", "S", "C"),
		AppendAckPrefix(nil, "", Hash("$G"), "S", "C"),
		AppendAckPrefix(nil, "HUB", Hash("$G"), "S", "C"),
	} {
		subject := AppendAck(nil, prefix, &want)
		if got, ok := ParseAck(subject); !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v %v", subject, got, ok)
		}
	}
	if s := string(AppendAck(nil, AppendAckPrefix(nil, "", "", "S", "C"), &want)); s != "$JS.ACK.S.C.1.22.3.1700000000000000004.5" {
		t.Error(s)
	}
	if s := string(AppendAckPrefix(nil, "", Hash("EXP"), "S", "C")); s != "$JS.ACK._.6bnb23H0.S.C." {
		t.Error(s)
	}
	if got, ok := ParseAck([]byte("$JS.ACK._.h.S.C.1.22.3.1700000000000000004.5.more.tokens")); !ok || !reflect.DeepEqual(got, want) {
		t.Error("more tokens of the second form:", got, ok)
	}
	for _, bad := range []string{"", "$JS.ACK.", "$JS.ACK.S.C.1.2.3.4", "$JS.ACK.x.S.C.1.2.3.4.5", "$JS.ACK.S.C.1.x.3.4.5",
		"$JS.ACK.S.C.1..3.4.5", "$JS.ACK.S.C.-1.2.3.4.5", "$JS.ACK.S.C.1.2.3.9223372036854775808.5", "$js.ACK.S.C.1.2.3.4.5"} {
		if a, ok := ParseAck([]byte(bad)); ok {
			t.Errorf("%q: %+v", bad, a)
		}
	}
	if s := string(AppendFlowControlPrefix(nil, "", "", "S", "C")); s != "$JS.FC.S.C." {
		t.Error(s)
	}
}

func FuzzParseAck(f *testing.F) {
	f.Add([]byte("$JS.ACK.S.C.1.2.3.4.5"))
	f.Add([]byte("$JS.ACK._.hash.S.C.1.2.3.4.5.x"))
	f.Fuzz(func(t *testing.T, subject []byte) {
		a, ok := ParseAck(subject)
		if !ok {
			return
		}
		again, ok := ParseAck(AppendAck(nil, AppendAckPrefix(nil, "", "", string(a.Stream), string(a.Consumer)), &a))
		if !ok || fmt.Sprint(a) != fmt.Sprint(again) {
			t.Fatalf("%q: %+v, then %+v", subject, a, again)
		}
	})
}

func TestNoAllocations(t *testing.T) {
	b := block("Nats-Msg-Id: 1", "Nats-Expected-Last-Sequence: 4", "X: y")
	buf := make([]byte, 0, 512)
	prefix := AppendAckPrefix(nil, "", "", "ORDERS", "worker")
	ack := PubAck{Stream: "ORDERS", Seq: 12345, Domain: "hub", Value: "3"}
	refusal := PubAck{Stream: "ORDERS", Error: ErrStreamSealed.Err()}
	subject := AppendAck(nil, prefix, &Ack{Deliveries: 1, StreamSeq: 1, ConsumerSeq: 1})
	pull := []byte(`{"expires":5000000000,"batch":100,"no_wait":false,"idle_heartbeat":500000000,"group":"A"}`)
	naks := [][]byte{[]byte("-NAK 5s"), []byte(`-NAK {"delay":5000}`)}
	origin := &Origin{Stream: "ORDERS", Subject: []byte("orders.1"), Seq: 7, Time: 1700000000120000000}
	var h Headers
	for name, f := range map[string]func(){
		"headers": func() { h.Parse(b); h.Uint(b, HeaderExpectedLastSeq); AppendStored(buf, b, 0) },
		"puback":  func() { AppendPubAck(buf, &ack); AppendPubAck(buf, &refusal) },
		"pull": func() {
			if _, err := ParsePull(pull); err != nil {
				t.Error(err)
			}
			ParsePull(nil)
			ParsePull(b[:0])
		},
		"reply": func() {
			ParseReply(nil)
			ParseReply(naks[0])
			ParseReply(naks[1])
		},
		"ttl": func() { ParseTTL([]byte("1h30m")); ParseTTL([]byte("3600")) },
		"status": func() {
			AppendHeartbeat(buf, 1, 2, nil)
			AppendDirectBatch(buf, b, origin, 1, 2)
		},
		"ack": func() {
			a, _ := ParseAck(subject)
			AppendAck(buf, prefix, &a)
		},
	} {
		if n := testing.AllocsPerRun(100, f); n != 0 {
			t.Errorf("%s: %v allocations", name, n)
		}
	}
}

func BenchmarkPubAck(b *testing.B) {
	buf := make([]byte, 0, 256)
	ack := PubAck{Stream: "ORDERS", Seq: 1234567}
	for b.Loop() {
		AppendPubAck(buf, &ack)
	}
}

func BenchmarkConsumer(b *testing.B) {
	buf := make([]byte, 0, 256)
	prefix := AppendAckPrefix(nil, "", "", "ORDERS", "worker")
	a := Ack{Deliveries: 1, StreamSeq: 1234567, ConsumerSeq: 1234567, Time: 1700000000000000004, Pending: 1000}
	b.Run("append", func(b *testing.B) {
		for b.Loop() {
			AppendAck(buf, prefix, &a)
		}
	})
	subject := AppendAck(nil, prefix, &a)
	pull := []byte(`{"expires":5000000000,"batch":100,"idle_heartbeat":500000000}`)
	b.Run("pull", func(b *testing.B) {
		for b.Loop() {
			ParsePull(pull)
		}
	})
	b.Run("parse", func(b *testing.B) {
		for b.Loop() {
			ParseAck(subject)
		}
	})
}

// TestAckWriter: the same text as AppendAck, whatever came before.
func TestAckWriter(t *testing.T) {
	r := seeds.Rand(t, 1)
	prefix := AppendAckPrefix(nil, "", "", "S", "C")
	var w AckWriter
	a := Ack{Deliveries: 1}
	step := func(n uint64) uint64 {
		switch r.IntN(12) {
		case 0:
			return r.Uint64() >> r.IntN(64)
		case 1, 2:
			return n
		case 3, 4, 5:
			return n - 1
		}
		return n + 1
	}
	for range 100_000 {
		a.StreamSeq, a.ConsumerSeq, a.Time, a.Pending = step(a.StreamSeq), step(a.ConsumerSeq), int64(step(uint64(a.Time))), step(a.Pending)
		if got, want := w.Append(nil, prefix, &a), AppendAck(nil, prefix, &a); !bytes.Equal(got, want) {
			t.Fatalf("%s, want %s", got, want)
		}
	}
}
