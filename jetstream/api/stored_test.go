package api

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"
)

func TestReadStored(t *testing.T) {
	at := time.Date(2026, 5, 1, 2, 3, 4, 5, time.UTC)
	want := &StreamConfig{Name: "S", Subjects: []string{"s.>"}, AllowMsgTTL: true, Mirror: &StreamSource{Name: "O", OptStartTime: &at},
		Metadata: map[string]string{metadataRequired: "5"}}
	text, err := json.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	if got, offline, err := ReadStored[StreamConfig](text); err != nil || offline != "" || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v became %+v, %q, %v", want, got, offline, err)
	}
}

func TestReadStoredByLaterVersion(t *testing.T) {
	check := func(text, offline string) {
		t.Helper()
		c, reason, err := ReadStored[StreamConfig]([]byte(text))
		if err != nil || reason != offline || c.Name != "S" {
			t.Errorf("%s: %+v, offline %q, not %q, %v", text, c, reason, offline, err)
		}
	}
	check(`{"name":"S"}`, "")
	check(`{"name":"S","metadata":{"_nats.req.level":"6"}}`, "unsupported - required API level: 6, current API level: 5")
	check(`{"name":"S","metadata":{"_nats.req.level":"x"}}`, "unsupported - required API level: x, current API level: 5")
	check(`{"name":"S","warp":1}`, `unsupported - config error: json: unknown field "warp"`)
	check(`{"retention":"eternal","name":"S","warp":1}`, `unsupported - config error: invalid value "eternal" for field "retention"`)
	check(`{"name":"S","sources":{"a":1},"metadata":{"_nats.req.level":"9"}}`, "unsupported - required API level: 9, current API level: 5")
	if c, reason, err := ReadStored[ConsumerConfig]([]byte(`{"name":"C","ack_policy":"maybe"}`)); err != nil || c.Name != "C" ||
		reason != `unsupported - config error: invalid value "maybe" for field "ack_policy"` {
		t.Errorf("consumer: %+v, %q, %v", c, reason, err)
	}
	if _, _, err := ReadStored[StreamConfig]([]byte("x")); err == nil {
		t.Error("anything is a configuration")
	}
}
