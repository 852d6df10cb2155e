package api

import (
	"reflect"
	"testing"
)

var usualGets = []string{
	`{"seq":12}`,
	`{"last_by_subj":"a.b.*","no_hdr":true}`,
	`{"seq":1,"next_by_subj":"a.*.3","batch":100,"max_bytes":4096}`,
	`{"start_time":"2026-01-02T03:04:05.123456789Z"}`,
	`{ "multi_last": ["a.*", "b"], "up_to_seq": 7, "up_to_time": "2026-01-02T03:04:05Z" }`,
}

// A usual get allocates only what the request keeps.
func TestUsualGetsNeedNoReflection(t *testing.T) {
	for i, most := range []float64{0, 1, 1, 1, 5} {
		body, r := []byte(usualGets[i]), new(MsgGetRequest)
		allocations := testing.AllocsPerRun(100, func() {
			if err := Decode(body, r, true); err != nil {
				t.Fatal(err)
			}
		})
		if allocations > most {
			t.Errorf("%s: %v allocations", body, allocations)
		}
	}
}

// What plainGet accepts, encoding/json reads alike.
func FuzzPlainGet(f *testing.F) {
	for _, body := range append([]string{`{}`, `{"seq":-0}`, `{"seq":--1}`, `{"seq":01}`, `{"seq":1.0}`, `{"seq":1}{"seq":2}`, `{"Seq":1}`,
		`{"batch":-1}`, `{"batch":4294967296}`, `{"seq":1,}`, `{"multi_last":[]}`, `{"multi_last":["a",]}`, `{"multi_last":]}`,
		`{"multi_last":["a","b"],"multi_last":["c"]}`, `{"multi_last":null}`, `{"start_time":""}`, `{"start_time":null}`,
		`{"start_time":"2026-01-02T3:04:05Z"}`, `{"start_time":"2026-01-02T03:04:05,1Z"}`, `{"start_time":"2026-01-02T03:04:05+24:00"}`,
		`{"up_to_time":"2026-01-02T03:04:05+01:00"}`, `{"last_by_subj":"\u003e"}`, `{"seq":1,"other":1}`}, usualGets...) {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		var got, want MsgGetRequest
		if plainGet(body, &got) {
			if err := decodeStrict(body, &want); err != nil {
				t.Fatalf("%q is accepted: %v", body, err)
			}
		}
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("%q: got %+v, want %+v", body, got, want)
		}
	})
}
