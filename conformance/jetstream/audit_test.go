package jetstream

import (
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// A stream that records the API also gets the request for its own deletion. Only the API answers that request.
func TestDeletionOfAnAuditStream(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		nc := harness.Connect(t, harness.Start(t, seat, "-js", "-sd", t.TempDir()))
		answers := harness.Subscribe(t, nc, "answers", "")
		ask := func(subject, body, want string) {
			t.Helper()
			if err := nc.PublishRequest("$JS.API."+subject, answers.Subject, []byte(body)); err != nil {
				t.Fatal(err)
			}
			if m, err := answers.NextMsg(harness.Patience); err != nil || !strings.Contains(string(m.Data), want) {
				t.Fatalf("%s: got %v, %v; want %s", subject, m, err, want)
			}
		}
		for range 20 { // the deletion has to overtake the message
			ask("STREAM.CREATE.AUDIT", `{"name":"AUDIT","subjects":["$JS.API.>"],"no_ack":true,"storage":"memory"}`, `"did_create":true`)
			ask("STREAM.DELETE.AUDIT", "", `"success":true`)
		}
	})
}
