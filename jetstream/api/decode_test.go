package api

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

// TestDecodeTexts has the texts of nats-server 2.15.3, as observed.
func TestDecodeTexts(t *testing.T) {
	test := func(v any, body, want string) {
		t.Helper()
		got := ""
		if err := Decode([]byte(body), v, true); err != nil {
			got = strings.TrimPrefix(err.Description, "invalid JSON: ")
		}
		if got != want {
			t.Errorf("%.200s:\n%s, not\n%s", body, got, want)
		}
	}
	stream := func(body, want string) { t.Helper(); test(new(StreamConfigRequest), body, want) }
	stream("", "")
	stream("null", "")
	stream(`{"name":"a"} {"max_age":3}`, "")
	stream(`{"foo":1}`, `json: unknown field "foo"`)
	stream(`{"name":"a"} x`, "invalid character 'x' looking for beginning of value at offset 14")
	stream(`{"name":"a",}`, "invalid character '}' looking for beginning of object key string at offset 13")
	stream(`{"name":"a"`, "unexpected EOF")
	stream(`{"name":3}`, "json: cannot unmarshal number into Go struct field StreamConfigRequest.name of type string")
	stream(`{"placement":3}`, "json: cannot unmarshal number into Go struct field StreamConfigRequest.placement of type server.Placement")
	stream(`{"sources":3}`, "json: cannot unmarshal number into Go struct field StreamConfigRequest.sources of type []*server.StreamSource")
	stream(`{"consumer_limits":{"max_ack_pending":"x"}}`, "json: cannot unmarshal string into Go struct field StreamConfigRequest.consumer_limits.max_ack_pending of type int")
	stream(`{"mirror":{"subject_transforms":[3]}}`, "json: cannot unmarshal number into StreamConfigRequest.mirror.subject_transforms.0 of type server.SubjectTransformConfig")
	stream(`{"republish":[]}`, "json: cannot unmarshal array into Go struct field StreamConfigRequest.republish of type server.RePublish")
	stream(`{"first_seq":-1}`, "json: cannot unmarshal number -1 into Go struct field StreamConfigRequest.first_seq of type uint64")
	stream(`{"max_age":"1s"}`, "json: cannot unmarshal string into Go struct field StreamConfigRequest.max_age of type time.Duration")
	stream(`[]`, "json: cannot unmarshal array into Go value of type server.StreamConfigRequest")
	stream(`{"retention":3}`, `can not unmarshal "3"`)
	stream(`{"retention":"x"}`, `can not unmarshal "\"x\""`)
	stream(`{"discard":"NEW","persist_mode":""}`, "")
	stream(`{"compression":""}`, "unknown compression algorithm")
	stream(`{"compression":3}`, "json: cannot unmarshal number into Go value of type string")
	stream(`{"mirror":{"opt_start_time":"x"}}`, `parsing time "x" as "2006-01-02T15:04:05Z07:00": cannot parse "x" as "2006"`)
	stream(strings.Repeat(`{"mirror":`, 20000), "exceeded max depth at offset 100001")
	consumer := func(body, want string) { t.Helper(); test(new(CreateConsumerRequest), body, want) }
	consumer(`{"config":{"name":3}}`, "json: cannot unmarshal number into Go struct field CreateConsumerRequest.config.name of type string")
	consumer(`{"action":"x"}`, `unknown consumer action: "x"`)
	consumer(`{"config":{"priority_policy":"x"}}`, `unknown priority policy: "x"`)
	consumer(`{"config":{"deliver_policy":"undefined"}}`, "")
	test(new(StreamNamesRequest), `{"offset":"x"}`, "json: cannot unmarshal string into Go struct field JSApiStreamNamesRequest.offset of type int")
	test(new(StreamListRequest), `{"offset":"x"}`, "json: cannot unmarshal string into Go struct field JSApiStreamListRequest.offset of type int")
	test(new(StreamRestoreRequest), `{"state":{"lost":3}}`, "json: cannot unmarshal number into Go struct field JSApiStreamRestoreRequest.state.lost of type server.LostStreamData")
}

func TestDecodeQuotesKeysUnchangedAndBriefly(t *testing.T) {
	describe := func(body string) string { return Decode([]byte(body), new(StreamConfigRequest), true).Description }
	if got := describe(`{"metadata":{"api":1}}`); !strings.Contains(got, ".metadata.api ") {
		t.Error(got)
	}
	long := strings.Repeat("<", 1<<20)
	for _, body := range []string{`{"metadata":{"` + long + `":1}}`, `{"` + long + `":1}`} {
		if got := describe(body); len(got) > 2000 {
			t.Errorf("%.20s: the error has %d bytes", body, len(got))
		}
	}
}

func TestDecodeLoose(t *testing.T) {
	var r StreamConfigRequest
	if err := Decode([]byte(`{"foo":1,"name":"a"}`), &r, false); err != nil || r.Name != "a" {
		t.Error(err, r.Name)
	}
	if err := Decode([]byte(`{"name":3}`), &r, false); err == nil {
		t.Error("a number became a name")
	}
	if err := Decode(make([]byte, MaxRequestSize+1), &r, false); err == nil || !strings.Contains(err.Description, "exceeds the maximum") {
		t.Error(err)
	}
}

func TestEmptyAndJSON(t *testing.T) {
	for body, want := range map[string][2]bool{
		"": {true, false}, "{}": {true, true}, " { }\n": {true, true}, " ": {false, false}, "null": {false, false},
		"[]": {false, true}, `{"a":1}`: {false, true}, "x{}": {false, false}, "{": {false, true}, "}": {false, false},
	} {
		if got := [2]bool{IsEmpty([]byte(body)), IsJSON([]byte(body))}; got != want {
			t.Errorf("%q: empty, JSON: %v, not %v", body, got, want)
		}
	}
}

func TestTTL(t *testing.T) {
	test := func(text string, ttl TTL, ok bool) {
		t.Helper()
		if got, good := ParseTTL([]byte(text)); got != ttl && ok || good != ok {
			t.Errorf("%q: %d %v, not %d %v", text, got, good, ttl, ok)
		}
	}
	test("", 0, true)
	test("3", 3, true)
	test("1s", 1, true)
	test("1m30s", 90, true)
	test("1.5h", 5400, true)
	test("1999ms", 1, true)
	test("never", TTLNever, true)
	test("NeVer", TTLNever, true)
	test("0", 0, false)
	test("00", 0, true)
	test("500ms", 0, false)
	test("-1", 0, false)
	test("-1s", 0, false)
	test("x", 0, false)
	test("99999999999999999999", 0, false)
	test("9999999999999h", 0, false)
}

func TestParseReply(t *testing.T) {
	test := func(body string, want Reply) {
		t.Helper()
		if got := ParseReply([]byte(body)); !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v, not %+v", body, got, want)
		}
	}
	test("", Reply{Verb: VerbAck})
	test("+ACK", Reply{Verb: VerbAck})
	test("+OK", Reply{Verb: VerbAck})
	test("+ACK ", Reply{})
	test("+WPI", Reply{Verb: VerbProgress})
	test("-NAK", Reply{Verb: VerbNak})
	test("-NAK 3s", Reply{Verb: VerbNak, Delay: 3 * time.Second, Delayed: true})
	test(`-NAK {"delay": 5}`, Reply{Verb: VerbNak, Delay: 5, Delayed: true})
	test(`-NAK {"Delay": 5, "x": []}`, Reply{Verb: VerbNak, Delay: 5, Delayed: true})
	test("-NAK x", Reply{Verb: VerbNak, BadDelay: true})
	test("-NAK {", Reply{Verb: VerbNak, BadDelay: true})
	test("+TERM no good ", Reply{Verb: VerbTerm, Rest: []byte("no good")})
	test("+NXT 5", Reply{Verb: VerbNext, Rest: []byte(" 5")})
	test("hello", Reply{})
}

func TestParsePull(t *testing.T) {
	test := func(body string, want PullRequest) {
		t.Helper()
		if got, err := ParsePull([]byte(body)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v %v, not %+v", body, got, err, want)
		}
	}
	test("", PullRequest{Batch: 1})
	test(" 25 ", PullRequest{Batch: 25})
	test("-3", PullRequest{Batch: -3})
	test("x", PullRequest{Batch: 1})
	test("[1]", PullRequest{Batch: 1})
	test("{}", PullRequest{Options: true})
	test(`{"expires":2000,"batch":10,"no_wait":true, "max_bytes" : 5 ,"idle_heartbeat":1000}`,
		PullRequest{Expires: 2000, Batch: 10, NoWait: true, MaxBytes: 5, Heartbeat: 1000, Options: true})
	test(`{"group":"A","id":"x","priority":2,"min_pending":-3,"min_ack_pending":4}`,
		PullRequest{Group: []byte("A"), ID: []byte("x"), Priority: 2, MinPending: -3, MinAckPending: 4, Options: true})
	test(`{"Batch":10,"other":[{}],"group":"\u0041"}`, PullRequest{Batch: 10, Options: true, Group: []byte("A"), ID: []byte{}})
	for body, want := range map[string]string{
		`{"batch":"x"}`:                        "json: cannot unmarshal string into Go struct field .batch of type int",
		`{"group":3}`:                          "json: cannot unmarshal number into Go struct field .group of type string",
		`{"batch":1.5}`:                        "json: cannot unmarshal number 1.5 into Go struct field .batch of type int",
		`{"batch":01}`:                         "invalid character '1' after object key:value pair",
		`{"batch":1`:                           "unexpected end of JSON input",
		`{"expires":19,"idle_heartbeat":10}`:   "heartbeat value too large",
		"{" + strings.Repeat(" ", 1<<20) + "x": "request too large",
	} {
		if r, err := ParsePull([]byte(body)); err == nil || err.Error() != want {
			t.Errorf("%.50q: %+v %v, not %s", body, r, err, want)
		}
	}
}

// FuzzParsePull compares the fast path with encoding/json.
func FuzzParsePull(f *testing.F) {
	f.Add([]byte(`{"expires":2000,"batch":10,"no_wait":true,"group":"A"}`))
	f.Add([]byte(`{"batch":-0 , "id":""}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		fast, ok := plainPull(body)
		slow, err := anyPull(body)
		if !ok {
			ParsePull(body)
			return
		}
		fast.Group, fast.ID = append([]byte{}, fast.Group...), append([]byte{}, fast.ID...)
		if err != nil || !reflect.DeepEqual(fast, slow) {
			t.Fatalf("%q: %+v, but encoding/json has %+v %v", body, fast, slow, err)
		}
	})
}

func FuzzDurations(f *testing.F) {
	for _, s := range []string{"1s", "1h2m3s4ms", "5", "never", "1.5s", "-3s", "9223372036s"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		ParseTTL([]byte(s))
		ParseReply([]byte("-NAK " + s))
		if got, ok := plainDuration([]byte(s)); ok {
			if want, err := time.ParseDuration(s); err != nil || got != want {
				t.Fatalf("%q: %v, not %v %v", s, got, want, err)
			}
		}
	})
}

func TestStatuses(t *testing.T) {
	test := func(got []byte, want string) {
		t.Helper()
		if string(got) != want {
			t.Errorf("%q, not %q", got, want)
		}
	}
	stored := []byte("NATS/1.0\r\nA: b\r\n\r\n")
	o := &Origin{Stream: "S", Subject: []byte("a.b"), Seq: 7, Time: 1700000000120000000}
	const origin = "Nats-Stream: S\r\nNats-Subject: a.b\r\nNats-Sequence: 7\r\nNats-Time-Stamp: 2023-11-14T22:13:20.12Z\r\n"
	test(AppendStatus(nil, 400, "Bad Request - x\r\ny"), "NATS/1.0 400 Bad Request - x  y\r\n\r\n")
	test(AppendHeartbeat(nil, 1, 2, nil), "NATS/1.0 100 Idle Heartbeat\r\nNats-Last-Consumer: 1\r\nNats-Last-Stream: 2\r\n\r\n")
	test(AppendHeartbeat(nil, 1, 2, []byte("$JS.FC.S.C.1234")),
		"NATS/1.0 100 Idle Heartbeat\r\nNats-Last-Consumer: 1\r\nNats-Last-Stream: 2\r\nNats-Consumer-Stalled: $JS.FC.S.C.1234\r\n\r\n")
	test(AppendDirect(nil, nil, o), "NATS/1.0\r\n"+origin+"\r\n")
	test(AppendDirectBatch(nil, stored, o, 4, 5), "NATS/1.0\r\nA: b\r\n"+origin+"Nats-Num-Pending: 4\r\nNats-Last-Sequence: 5\r\n\r\n")
	copied := []byte("NATS/1.0\r\nNats-Sequence: 1\r\nNats-Stream-Source: O\r\nNats-Last-Sequence: 0\r\n\r\n")
	const renamed = "NATS/1.0\r\nPeregrine-Origin-Sequence: 1\r\nNats-Stream-Source: O\r\nPeregrine-Origin-Last-Sequence: 0\r\n"
	test(AppendDirect(nil, copied, o), renamed+origin+"\r\n")
	test(AppendDirectBatch(nil, copied, o, 4, 5), renamed+origin+"Nats-Num-Pending: 4\r\nNats-Last-Sequence: 5\r\n\r\n")
	test(AppendDirectEnd(nil, 4, 5, 0), "NATS/1.0 204 EOB\r\nNats-Num-Pending: 4\r\nNats-Last-Sequence: 5\r\n\r\n")
	test(AppendDirectEnd(nil, 4, 5, 6), "NATS/1.0 204 EOB\r\nNats-Num-Pending: 4\r\nNats-Last-Sequence: 5\r\nNats-UpTo-Sequence: 6\r\n\r\n")
	test(AppendRepublished(nil, stored, o, 3, -1), "NATS/1.0\r\nA: b\r\n"+origin+"Nats-Last-Sequence: 3\r\n\r\n")
	test(AppendRepublished(nil, nil, o, 3, 0), "NATS/1.0\r\n"+origin+"Nats-Last-Sequence: 3\r\nNats-Msg-Size: 0\r\n\r\n")
	test(AppendMsgSize(nil, nil, 12), "NATS/1.0\r\nNats-Msg-Size: 12\r\n\r\n")
	test(AppendPinID(nil, stored, "x"), "NATS/1.0\r\nA: b\r\nNats-Pin-Id: x\r\n\r\n")
}

func TestValidRequestNeedsNoCopy(t *testing.T) {
	body := []byte(`{"max_msgs":1,` + strings.Repeat(" ", 100_000) + `"max_bytes":2}`)
	var r StreamConfigRequest
	n := testing.AllocsPerRun(50, func() {
		if err := Decode(body, &r, true); err != nil || r.MaxBytes != 2 {
			t.Fatal(err)
		}
	})
	if n > 5 { // the race detector empties pools at random
		t.Errorf("%.0f allocations", n)
	}
}

func TestWordsNeedNoAllocations(t *testing.T) {
	words := make([]Retention, 1000)
	if n := testing.AllocsPerRun(10, func() { encoded(words) }); n > 100 {
		t.Errorf("%.0f allocations", n)
	}
}
