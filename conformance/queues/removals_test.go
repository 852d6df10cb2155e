package queues

import (
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// A worker has the message a1 when the stream removes it in each way. It keeps its key, and its term counts as a lost dead letter.
func TestRemovedMessageKeepsItsKey(t *testing.T) {
	t.Parallel()
	const allowed = `"allow_rollup_hdrs":true,"allow_msg_ttl":true`
	limit := func(limit string) func(*site) {
		return func(s *site) {
			s.api("STREAM.UPDATE.S", s.streamConfig("S", "s.>", allowed+","+limit))
			s.publish("a2")
		}
	}
	then := func(remove func(*site)) func(*site) {
		return func(s *site) {
			remove(s)
			s.becomes("messages", s.streamState("S"), "messages 0, last 1")
			s.api("STREAM.UPDATE.S", s.streamConfig("S", "s.>", allowed))
			s.publish("a2")
		}
	}
	for name, replace := range map[string]func(*site){
		"max_msgs_per_subject": limit(`"max_msgs_per_subject":1`),
		"max_msgs":             limit(`"max_msgs":1`),
		"max_bytes":            limit(`"max_bytes":60`),
		"max_age": then(func(s *site) {
			s.api("STREAM.UPDATE.S", s.streamConfig("S", "s.>", allowed+`,"max_age":100000000,"duplicate_window":100000000`))
		}),
		"ttl":                 then(func(*site) {}),
		"delete":              then(request("STREAM.MSG.DELETE.S", `{"seq":1}`)),
		"purge":               then(request("STREAM.PURGE.S", "")),
		"purge of a subject":  then(request("STREAM.PURGE.S", `{"filter":"s.a"}`)),
		"purge up to the end": then(request("STREAM.PURGE.S", `{"seq":2}`)),
		"purge and kill": then(func(s *site) {
			s.api("STREAM.PURGE.S", "")
			s.single.Kill()
			*s = *aloneIn(s.T, s.dir)
		}),
		"rollup": func(s *site) {
			harness.Value(s.js.PublishMsg(s.Context(), &nats.Msg{Subject: "s.a", Header: nats.Header{"Nats-Rollup": {"sub"}}, Data: []byte("a2")}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := alone(t)
			s.stream(allowed)
			s.target("")
			s.consumer(both)
			inbox := harness.Value(s.nc.SubscribeSync(s.nc.NewInbox())) // the request waits, so the message cannot expire before its delivery
			harness.Must(s, s.nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.S.C", inbox.Subject, nil))
			first := nats.NewMsg("s.a")
			if name == "ttl" {
				first.Header.Set("Nats-TTL", "1s")
			}
			harness.Value(s.js.PublishMsg(s.Context(), first))
			held := harness.Value(inbox.NextMsgWithContext(s.Context()))
			replace(s)
			s.same("messages", s.streamState("S")(), "messages 1, last 2")
			s.take("")
			s.reply(held, "+TERM")
			s.take("a2")
			s.logs(`\[WRN\].*has lost 1 dead letters`)
			s.becomes("metric", s.metric("dead_letters_lost_total"), "1")
		})
	}
}
