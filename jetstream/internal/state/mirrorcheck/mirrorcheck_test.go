package mirrorcheck

import (
	"encoding/json"
	"testing"

	"peregrine/jetstream/api"
)

func TestOnlyACompleteCopyAnswers(t *testing.T) {
	config := func(fields string) (c *api.StreamConfig) {
		if err := json.Unmarshal([]byte("{"+fields+"}"), &c); err != nil {
			t.Fatal(err)
		}
		return c
	}
	f := func(origin, selection, limits string, want bool) {
		t.Helper()
		mirror := config(`"mirror":{"name":"O"` + selection + "}" + limits)
		o, ok := Parse(Describe(config(origin)).String() + " later")
		if got := SelectsAll(mirror) && o.Allows(mirror); !ok || got != want {
			t.Errorf("answers: %v, parsed: %v", got, ok)
		}
	}
	f(``, ``, ``, true)
	f(``, `,"filter_subject":">","opt_start_seq":1`, ``, true)
	f(``, `,"filter_subject":"a.>"`, ``, false)
	f(``, `,"subject_transforms":[{"src":"a.>"}]`, ``, false)
	f(``, `,"subject_transforms":[{"src":">","dest":"b.>"}]`, ``, false)
	f(``, `,"opt_start_seq":2`, ``, false)
	f(``, `,"opt_start_time":"2020-01-01T00:00:00Z"`, ``, false)
	f(``, ``, `,"retention":"interest"`, false)
	f(`"metadata":{"peregrine.reads":"strong"}`, ``, ``, false)
	f(`"max_msgs":5`, ``, `,"max_msgs":5,"discard":"new"`, false)
	f(`"max_msgs":5,"discard":"new"`, ``, `,"max_msgs":5,"discard":"new"`, true)
	for _, key := range []string{`"max_msgs":`, `"max_bytes":`, `"max_msgs_per_subject":`, `"max_msg_size":`, `"max_age":`} {
		f(key+"5", ``, ","+key+"4", false)
		f(key+"5", ``, ","+key+"5", true)
		f(key+"5", ``, ","+key+"-1", true)
		f(key+"-1", ``, ","+key+"5", false)
	}
}

func TestCountsAreComparedAtTheSameSequence(t *testing.T) {
	f := func(o Origin, msgs, last uint64, wantLacks, wantKnown bool) {
		t.Helper()
		if lacks, known := o.Lacks(msgs, last); lacks != wantLacks || known != wantKnown {
			t.Errorf("lacks: %v, known: %v", lacks, known)
		}
	}
	f(Origin{Msgs: 5, LastSeq: 9}, 4, 9, true, true)
	f(Origin{Msgs: 5, LastSeq: 9}, 6, 9, false, true)
	f(Origin{Msgs: 5, LastSeq: 9}, 4, 8, false, false)
	f(Origin{Msgs: 5, LastSeq: 9, Expires: true}, 4, 9, false, false)
}
