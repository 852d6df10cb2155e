package queues

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"peregrine/jetstream/api"
	"peregrine/jetstream/consumer"
	"peregrine/sublist"
)

func TestKeysOfTheShortForm(t *testing.T) {
	s, err := Parse(&api.ConsumerConfig{AckPolicy: api.AckExplicit, MaxAckPending: 9,
		Metadata: map[string]string{OrderBy: "a.*.x.*.>, b.>,c.*"}})
	want := []consumer.KeyLimit{{Filter: "a.*.x.*.>", Tokens: []int{1, 3}, Max: 1}, {Filter: "b.>", Max: 1}, {Filter: "c.*", Max: 1}}
	if err != nil || !reflect.DeepEqual(s.Keys, want) {
		t.Errorf("got %+v and %v, want %+v", s.Keys, err, want)
	}
}

func TestStrongReads(t *testing.T) {
	f := func(c api.StreamConfig, want bool) {
		t.Helper()
		if got := StrongReads(&c); got != want {
			t.Errorf("got %t", got)
		}
	}
	f(api.StreamConfig{Name: "$MQTT_own", Subjects: []string{"own"}}, false)
	f(api.StreamConfig{Metadata: map[string]string{Reads: "strong"}}, true)
	f(api.StreamConfig{Metadata: map[string]string{"peregrine.mqtt.layout": "1"}}, true)
	f(api.StreamConfig{Subjects: []string{"$MQTT.rmsgs.>"}}, true)
}

// The rules of consumers rely on what Parse accepts, and an error is short for any input.
func FuzzParse(f *testing.F) {
	f.Add("a.*.>,b.*", "5s", `[]`)
	f.Add("", "backoff", `[{"filter_subject": "a.*.*", "wildcards": [2], "max_ack_pending": 2}]`)
	f.Add(strings.Repeat("a,", 1000), strings.Repeat("9", 1000), `[]`)
	f.Fuzz(func(t *testing.T, orderBy, nakDelay, field string) {
		c := api.ConsumerConfig{AckPolicy: api.AckExplicit, MaxAckPending: 9, Metadata: map[string]string{NakDelay: nakDelay}}
		if json.Unmarshal([]byte(field), &c.MaxAckPendingPerSubject) != nil || len(c.MaxAckPendingPerSubject) == 0 {
			c.Metadata[OrderBy] = orderBy
		}
		s, err := Parse(&c)
		if (err != nil && (len(err.Description) > 2048 || s.Feature() != "")) || s.NakDelay < 0 {
			t.Fatalf("got %+v and %v", s, err)
		}
		for _, k := range s.Keys {
			for i, at := range k.Tokens {
				if sublist.Token(k.Filter, at+1) != "*" || (i > 0 && at <= k.Tokens[i-1]) {
					t.Errorf("%+v has a bad token", k)
				}
			}
			if k.Max < 1 || !sublist.IsValidSubject(k.Filter) {
				t.Errorf("%+v is accepted", k)
			}
		}
	})
}
