package queues

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// The headers of a dead letter push these messages over the limits for clients.
func TestLargestMessagesBecomeDeadLettersAndReturn(t *testing.T) {
	t.Parallel()
	s := alone(t)
	s.stream("")
	s.target("")
	s.api("STREAM.CREATE.MIRROR", `{"name":"MIRROR","mirror":{"name":"DLQ"}}`)
	s.api("STREAM.CREATE.ALL", `{"name":"ALL","sources":[{"name":"DLQ"}]}`)
	s.consumer(both)
	msgs := []*nats.Msg{
		{Subject: "s.a", Data: make([]byte, s.nc.MaxPayload())},
		{Subject: "s.a", Header: nats.Header{"X": {strings.Repeat("y", 65480)}, "Nats-Msg-Id": {"id"}}},
	}
	deliveries := func(verb string) {
		for _, m := range msgs {
			got := harness.Value(s.nc.Request("$JS.API.CONSUMER.MSG.NEXT.S.C", nil, harness.Patience))
			s.same("the message is unchanged", len(got.Data) == len(m.Data) && got.Header.Get("X") == m.Header.Get("X"), "true")
			s.reply(got, verb)
		}
	}
	for _, m := range msgs {
		harness.Value(s.js.PublishMsg(t.Context(), m))
	}
	deliveries("+TERM")
	for _, name := range []string{"DLQ", "MIRROR", "ALL"} {
		s.becomes(name, s.streamState(name), "messages 2, last 2")
	}

	backup := filepath.Join(t.TempDir(), "backup")
	harness.Nats(t, s.single, "stream", "backup", "DLQ", backup, "--no-progress")
	s.api("STREAM.DELETE.DLQ", "")
	harness.Nats(t, s.single, "stream", "restore", backup, "--no-progress")
	s.same("redrive", s.redrive(""), "2 0")
	deliveries("+ACK")
}

// Each dead letter fills a list of its own, and the worker waits already.
func TestDeadLettersOfAKeyReturnInTheOrderOfTheStream(t *testing.T) {
	t.Parallel()
	s := alone(t)
	s.stream("")
	s.target("")
	s.consumer(both)
	next := func(want, verb string) {
		t.Helper()
		m := harness.Value(s.nc.Request("$JS.API.CONSUMER.MSG.NEXT.S.C", nil, harness.Patience))
		s.same("delivery", string(m.Data[:1]), want)
		s.reply(m, verb)
	}
	for _, n := range []string{"1", "2"} {
		harness.Value(s.js.Publish(t.Context(), "s.a", []byte(strings.Repeat(n, 400<<10))))
		next(n, "+TERM")
	}
	s.becomes("letters", s.streamState("DLQ"), "messages 2, last 2")
	s.same("redrive", s.redrive(`{"limit":1}`), "1 1")
	next("1", "+TERM")
	s.becomes("letters", s.streamState("DLQ"), "messages 2, last 3")

	worker := harness.Value(s.nc.SubscribeSync(s.nc.NewInbox()))
	harness.Must(s, s.nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.S.C", worker.Subject, nil))
	s.same("redrive", s.redrive(""), "2 0")
	first := harness.Value(worker.NextMsg(harness.Patience))
	s.same("delivery", string(first.Data[:1]), "1")
	s.ack(first)
	next("2", "+ACK")
}
