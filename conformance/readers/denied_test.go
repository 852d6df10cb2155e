package readers

import (
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// The server checks the subject of each message, because the denied patterns overlap the reader's wildcard inbox.
func TestDeniedSubjects(t *testing.T) {
	const before, after = `["*.secret"]`, `["*.secret", "*.job"]`
	server := startSingle(t).servers[0]
	harness.Reload(t, server, `["nothing"]`, before)
	q := &queue{nc: harness.Connect(t, server, nats.UserInfo("admin", "p"))}
	q.request(t, "STREAM.CREATE.S", `{"name":"S","subjects":["s.*"],"retention":"interest"}`)
	q.request(t, "CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"none"}}`)
	publish := func(subjects ...string) {
		for _, subject := range subjects {
			if _, err := q.nc.Request(subject, nil, harness.Patience); err != nil {
				t.Fatal(err)
			}
		}
	}
	var received []delivery
	w := connectWorker(t, server, "own", false, &received)
	want := func(seq int) {
		t.Helper()
		w.awaitMessage("1")
		if got := received[len(received)-1]; got.stream != seq {
			t.Fatalf("got %+v, want message %d", got, seq)
		}
	}
	w.Send("SUB in.* 1\r\nPUB $JS.API.CONSUMER.MSG.NEXT.S.C in.1 3\r\n100\r\n")
	publish("s.secret", "s.job")
	want(2)

	harness.Reload(t, server, before, after)
	w.flush()
	publish("s.secret", "s.other", "s.job", "s.other")
	want(4)
	server.Await("cannot deliver message 5")
	harness.Reload(t, server, after, before)
	want(5)
	want(6)
}
