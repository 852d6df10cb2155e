package monitor

import (
	"strings"
	"testing"
)

// fakeStreams has one account with one stream and one consumer.
type fakeStreams struct {
	trouble string
	asked   JetStreamQuery
}

func (f *fakeStreams) Totals() (t JetStreamTotals) {
	t.Storage, t.Accounts, t.Streams, t.Consumers, t.Messages, t.Bytes = 70, 1, 1, 1, 2, 70
	t.API.Level = 5
	return t
}

func (f *fakeStreams) Stats() JetStreamStats { return f.Totals().JetStreamStats }
func (f *fakeStreams) Config(bool) any       { return map[string]any{"max_memory": 10} }
func (f *fakeStreams) Limits() any           { return map[string]any{"max_request_batch": 5} }

func (f *fakeStreams) Accounts(q JetStreamQuery) []any {
	f.asked = q
	if (q.Account == "" && !q.Accounts) || (q.Account != "" && q.Account != "A") {
		return nil
	}
	return []any{map[string]any{"name": "A"}}
}

func (f *fakeStreams) Troubles(account, stream, consumer string) []Trouble {
	missing := Trouble{Missing: true, Account: account, Stream: stream, Consumer: consumer}
	switch {
	case account != "" && account != "A":
		missing.Text = "no such account"
	case stream != "" && stream != "S":
		missing.Text = "no such stream"
	case consumer != "" && consumer != "C":
		missing.Text = "no such consumer"
	case f.trouble != "":
		return []Trouble{{Text: f.trouble}, {Stream: "S", Text: "and more"}}
	default:
		return nil
	}
	return []Trouble{missing}
}

func TestJsz(t *testing.T) {
	streams := &fakeStreams{}
	m, _ := startMonitor(t, &fakeServer{streams: streams})
	for path, want := range map[string][]string{
		"/jsz": {`"storage": 70`, `"streams": 1`, `"messages": 2`, `"total": 1`, `"max_memory": 10`,
			`"max_request_batch": 5`},
		"/jsz?accounts=1":                                  {`"name": "A"`},
		"/jsz?acc=A&consumers=1&config=1":                  {`"name": "A"`},
		"/varz":                                            {`"storage": 70`, `"max_memory": 10`},
		"/healthz?account=A&stream=S":                      {`{"status":"ok"}`},
		"/healthz?account=B":                               {`"unavailable"`, "no such account"},
		"/healthz?account=A&stream=T":                      {"no such stream"},
		"/healthz?account=A&details=1&stream=S&consumer=D": {`"type":"CONSUMER"`, `"consumer":"D"`},
	} {
		_, body, _ := get(t, m, path)
		for _, part := range want {
			if !strings.Contains(body, part) {
				t.Errorf("%s lacks %s:\n%s", path, part, body)
			}
		}
	}
	get(t, m, "/jsz?acc=A&consumers=1")
	if q := streams.asked; !q.Consumers || !q.Streams || q.Account != "A" {
		t.Errorf("consumers were asked for without their streams: %+v", q)
	}
	if _, body, _ := get(t, m, "/jsz"); strings.Contains(body, "account_details") {
		t.Errorf("details that nobody asked for:\n%s", body)
	}
	streams.trouble = "disk is gone"
	if _, body, _ := get(t, m, "/healthz"); !strings.Contains(body, "disk is gone") {
		t.Error(body)
	}
	if _, body, _ := get(t, m, "/healthz?js-server-only=1"); body != `{"status":"ok"}` {
		t.Error(body)
	}
}
