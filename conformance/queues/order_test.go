package queues

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// Ack, term and the end of max_deliver free a key. A nak, progress and a timeout do not.
func TestWhatFreesAKey(t *testing.T) {
	everywhere(t, func(s *site) {
		s.stream("")
		s.consumer(byKey + `,"max_deliver":2`)
		s.publish("a1 a2 b1 a3 b2 c1 a4 c2")
		got := s.take("a1 b1 c1")
		s.same("state", s.consumerState(), "pending 5, deferred 5, unacknowledged 3, floor 0")
		s.reply(got["a1"], "+WPI")
		s.reply(got["a1"], "-NAK")
		s.reply(s.take("a1")["a1"], "-NAK")
		s.reply(got["b1"], "+TERM")
		s.ack(got["c1"])
		s.same("state", s.consumerState(), "pending 5, deferred 5, unacknowledged 0, floor 1")
		got = s.take("a2 b2 c2")
		s.ack(got["b2"], got["c2"])
		s.consumer(byKey + `,"ack_wait":1000000`)
		s.fill("a2")
		s.same("state", s.consumerState(), "pending 2, deferred 2, unacknowledged 1, floor 1")
	})
}

func TestKeysOfTheField(t *testing.T) {
	everywhere(t, func(s *site) {
		s.stream("")
		const field = `[{"filter_subject":"s.x.*.*","wildcards":[2],"max_ack_pending":2},{"filter_subject":"s.y.*","max_ack_pending":1}]`
		s.consumer(`"max_ack_pending_per_subject":` + field)
		s.publish("x.a.k1 x.b.k1 x.c.k1 x.a.l1 y.k1 y.k2 y.l1 z1 z2")
		s.ack(s.take("x.a.k1 x.b.k1 x.a.l1 y.k1 y.l1 z1 z2")["x.b.k1"])
		s.take("x.c.k1")
		if info := harness.Value(s.nc.Request("$JS.API.CONSUMER.INFO.S.C", nil, harness.Patience)); !strings.Contains(string(info.Data), field) {
			s.Errorf("the info lacks the field: %s", info.Data)
		}
		for name, c := range map[string][2]string{
			"ALL":   {`"max_ack_pending_per_subject":[{"max_ack_pending":1}]`, "x.a.k1 x.b.k1 x.c.k1 x.a.l1 y.k1 y.l1 z1"},
			"SHORT": {`"metadata":{"peregrine.order_by":"s.*.*.>, s.y.k"}`, "x.a.k1 x.b.k1 x.c.k1 y.k1 y.l1 z1 z2"},
			"LAST":  {`"deliver_policy":"last_per_subject","filter_subject":"s.>","metadata":{"peregrine.order_by":"s.*.>"}`, "x.a.k1 y.k2 z2"},
		} {
			s.same("error", s.tryConsumer("S."+name, c[0]).Error, "<nil>")
			s.pull("S."+name, "", c[1])
		}
	})
}

func TestBadSettings(t *testing.T) {
	everywhere(t, func(s *site) {
		s.stream("")
		s.consumer(byKey)
		bad := func(more string, code jetstream.ErrorCode, parts ...string) {
			s.Helper()
			s.refused(s.tryConsumer("S.NEW", more), code, parts...)
			if !strings.Contains(more, "ack_policy") {
				s.refused(s.tryConsumer("S.C", more), code, parts...)
			}
		}
		field := func(entries, reason string) {
			s.Helper()
			bad(`"max_ack_pending_per_subject":[`+entries+`]`, 10230, "consumer max ack pending per subject is invalid: ", reason,
				`"wildcards": [1]`)
		}
		bad(byKey+`,"ack_policy":"all"`, 10229, "consumer max ack pending per subject requires explicit ack policy")
		field(`{"filter_subject":"s.*","max_ack_pending":1},{"filter_subject":"*.a","max_ack_pending":1}`, "overlaps")
		field(`{"filter_subject":"s..a","max_ack_pending":1}`, "not a valid subject")
		field(`{"filter_subject":"s.*.*","wildcards":[1,1],"max_ack_pending":1}`, "twice")
		field(`{"filter_subject":"s.*.>","wildcards":[2],"max_ack_pending":1}`, "no wildcard 2")
		field(`{"filter_subject":"s.*","wildcards":[0],"max_ack_pending":1}`, "no wildcard 0")
		field(`{"filter_subject":"s.*"}`, "at least 1")
		bad(byKey+`,"max_ack_pending":-1`, 10230, "positive max_ack_pending")
		bad(byKey+`,"max_ack_pending_per_subject":[{"max_ack_pending":1}]`, 10230, "either")
		bad(`"metadata":{"peregrine.order_by":"s.a,"}`, 10230, `"orders.*.>"`)
		bad(`"metadata":{"peregrine.order_by":"`+strings.Repeat("a,", 50_000)+`a"}`, 10230, "more than 256")
		bad(`"metadata":{"peregrine.dead_letters":"yes"}`, 10012, `must be "true" or "false"`)
		bad(letters+`,"ack_policy":"all"`, 10012, `"ack_policy": "explicit"`)
		bad(letters, 10012, "no stream takes the subject $DLQ.S.", "nats stream add DLQ --subjects '$DLQ.>'")
		bad(`"metadata":{"peregrine.nak_delay":"5"}`, 10012, `such as "5s"`)
		bad(`"metadata":{"peregrine.nak_delay":"backoff"}`, 10012, "no backoff list")
		s.target(`"retention":"interest"`)
		bad(letters, 10012, "drops messages")
		s.refused(s.ask("STREAM.UPDATE.S", s.streamConfig("S", "s.>", `"metadata":{"peregrine.reads":"Strong"}`)), 10052, `must be "strong"`)
		s.refused(s.ask("CONSUMER.REDRIVE.S.C", ""), 10051, "peregrine.dead_letters")
		s.refused(s.ask("CONSUMER.REDRIVE.S.NEW", ""), 10014)
		s.publish("a1 a2")
		s.take("a1") // nothing has changed

		bad(`"metadata":{"peregrine.order":"s.*"}`, 10012, `"peregrine.order" is unknown`, "peregrine.order_by")
		bad(`"metadata":{"Peregrine.Order_By":"s.*"}`, 10012, "is unknown")
		for _, key := range []string{"peregrine.read", "peregrine.dead_letters"} {
			s.refused(s.ask("STREAM.UPDATE.S", s.streamConfig("S", "s.>", `"metadata":{"`+key+`":"true"}`)), 10052, key, "is unknown")
			s.refused(s.ask("STREAM.CREATE.T", s.streamConfig("T", "t", `"metadata":{"`+key+`":"true"}`)), 10052, key, "is unknown")
		}
		s.same("level", s.api("CONSUMER.INFO.S.C", "").Config.Metadata["_nats.level"], "5")
	})
}

func TestDeferredMessagesStayInTheirStream(t *testing.T) {
	everywhere(t, func(s *site) {
		for _, retention := range []string{"workqueue", "interest"} {
			s.stream(`"retention":"` + retention + `"`)
			s.consumer(byKey)
			s.publish("a1 a2 a3 a4 b1 b2")
			got := s.take("a1 b1")
			if retention == "interest" { // its end makes the stream look at every message
				s.tryConsumer("S.OTHER", "")
				s.api("CONSUMER.DELETE.S.OTHER", "")
			}
			s.ack(got["b1"], got["a1"])
			s.same("messages", s.streamState("S")(), "messages 4, last 6")
			s.api("STREAM.MSG.DELETE.S", `{"seq":2}`)
			s.same("state", s.consumerState(), "pending 3, deferred 3, unacknowledged 0, floor 1")
			s.api("STREAM.PURGE.S", `{"filter":"s.b"}`)
			s.same("state", s.consumerStateBefore("unacknowledged"), "pending 2, deferred 2")
			s.ack(s.take("a3")["a3"])
			s.ack(s.take("a4")["a4"])
			s.same("state", s.consumerStateBefore("floor"), "pending 0, deferred 0, unacknowledged 0")
			s.same("messages", s.streamState("S")(), "messages 0, last 6")
			s.api("STREAM.DELETE.S", "")
		}
	})
}

func TestUpdateAndReset(t *testing.T) {
	everywhere(t, func(s *site) {
		s.stream("")
		s.consumer(`"metadata":{"peregrine.order_by":"s.*.>"}`)
		s.publish("a.x1 a.y1 b.x1 a.x2 b.y1 a.z1")
		got := s.take("a.x1 b.x1")
		s.consumer(`"max_ack_pending_per_subject":[{"filter_subject":"s.*.*","wildcards":[2],"max_ack_pending":1}]`)
		s.take("a.y1 a.z1")
		s.ack(got["a.x1"])
		s.take("") // b.x1 still has the key x
		s.consumer(`"metadata":{"peregrine.order_by":""}`)
		s.take("a.x2 b.y1")
		s.consumer(`"metadata":{"peregrine.order_by":"s.*.>"}`)
		s.publish("a.x3")
		s.same("state", s.consumerState(), "pending 1, deferred 1, unacknowledged 5, floor 1")
		s.api("CONSUMER.RESET.S.C", `{"seq":5}`)
		s.take("b.y1 a.z1")
		s.same("state", s.consumerState(), "pending 1, deferred 1, unacknowledged 2, floor 4")
	})
}

func TestPushAndPriorities(t *testing.T) {
	everywhere(t, func(s *site) {
		s.stream("")
		s.publish("a1 a2 a3 b1")
		sub := harness.Subscribe(s.T, s.nc, "push", "")
		defer sub.Unsubscribe()
		s.tryConsumer("S.PUSH", byKey+`,"deliver_subject":"push"`)
		first := harness.Value(sub.NextMsg(harness.Patience))
		s.same("push", string(harness.Value(sub.NextMsg(harness.Patience)).Data), "b1")
		s.ack(first)
		s.same("push", string(harness.Value(sub.NextMsg(harness.Patience)).Data), "a2")
		for _, policy := range []string{"overflow", "pinned_client", "prioritized"} {
			s.tryConsumer("S."+policy, byKey+`,"priority_groups":["G"],"priority_policy":"`+policy+`"`)
			s.pull("S."+policy, `,"group":"G"`, "a1 b1")
		}
		s.publish("c1")
		s.pull("S.overflow", `,"group":"G","min_pending":2`, "") // the deferred ones do not count
		s.pull("S.overflow", `,"group":"G","min_pending":1`, "c1")
	})
}

// The limit counts keys, so a key with many messages stops no other one.
func TestLimitOfWaitingKeys(t *testing.T) {
	everywhere(t, func(s *site) {
		sub := harness.Subscribe(s.T, s.nc, "$JS.EVENT.ADVISORY.CONSUMER.DEFERRED_LIMIT_REACHED.S.C", "")
		defer sub.Unsubscribe()
		advised := func(seq int) {
			s.Helper()
			var event map[string]any
			harness.Must(s, json.Unmarshal(harness.Value(sub.NextMsg(harness.Patience)).Data, &event))
			s.same("advisory", fmt.Sprintln(event["type"], event["account"], event["stream"], event["consumer"], event["stream_seq"],
				event["limit"]),
				fmt.Sprintf("io.nats.jetstream.advisory.v1.consumer_deferred_limit_reached $G S C %d 3\n", seq))
		}
		s.stream("")
		s.consumer(byKey + `,"max_ack_pending":3`)
		s.publish(strings.Repeat("a1 ", 20) + "b1 b2 c1 c2")
		got := s.fill("a1 b1 c1")
		advised(24)
		s.ack(got["c1"])
		c2 := s.fill("c2")["c2"]
		s.publish("c3") // at the limit again, but two keys have waited meanwhile
		s.ack(got["b1"], c2)
		s.fill("b2 c3")
		s.publish("b3 c4")
		advised(27)
	})
}

// Stock workers never have two messages of a key at once, and get them in order, while one key is stuck.
func TestWorkers(t *testing.T) {
	everywhere(t, func(s *site) {
		const messages, keys = 3000, 40
		random := rand.New(rand.NewPCG(harness.Seed(s.T), 0))
		s.stream(`"retention":"workqueue"`)
		c := harness.Value(s.js.CreateConsumer(s.Context(), "S",
			jetstream.ConsumerConfig{Durable: "C", AckWait: time.Hour, Metadata: map[string]string{"peregrine.order_by": "s.*"}}))
		var mu sync.Mutex
		due, done := map[string][]string{}, 0
		for range 8 {
			worker := harness.Value(c.Consume(func(m jetstream.Msg) {
				mu.Lock()
				defer mu.Unlock()
				switch next := due[m.Subject()]; {
				case m.Subject() == "s.stuck":
				case len(next) == 0 || next[0] != string(m.Data()):
					s.Errorf("%s has %s, but %.3q are next", m.Subject(), m.Data(), next)
				case random.IntN(20) == 0:
					_ = m.Nak() // a failure shows at the end
				default:
					due[m.Subject()], done = next[1:], done+1
					_ = m.Ack()
				}
			}))
			defer worker.Stop()
		}
		for i := range messages {
			mu.Lock()
			subject := fmt.Sprint("s.", random.IntN(keys))
			due[subject] = append(due[subject], strconv.Itoa(i))
			mu.Unlock()
			harness.Must(s, s.nc.Publish("s.stuck", nil))
			harness.Must(s, s.nc.Publish(subject, []byte(strconv.Itoa(i))))
		}
		s.becomes("state", s.consumerState, "pending 2999, deferred 2999, unacknowledged 1, floor 0")
		s.becomes("metric", s.metric("deferred_messages"), "2999")
		mu.Lock()
		defer mu.Unlock()
		s.same("handled", done, "3000")
	})
}

func TestDashboardNamesTheStuckKey(t *testing.T) {
	t.Parallel()
	s := alone(t)
	s.stream("")
	s.consumer(byKey)
	s.publish("secret1 secret2")
	s.take("secret1")
	s.publish("b1 b2")
	s.take("b1")
	s.becomes("finding", s.pages("/dashboard/api/status", `(Key \S+ is stuck in consumer C of stream S|secret\d)`),
		"Key s.secret is stuck in consumer C of stream S")
	s.same("cause", s.pages("/dashboard/api/status", `(Its message \d+ is not acknowledged)`)(), "Its message 1 is not acknowledged")
	info := harness.Value(s.nc.Request("$JS.API.CONSUMER.INFO.S.C", nil, harness.Patience)).Data
	if !strings.Contains(string(info), `"stuck_key":{"key":"s.secret","stream_seq":1,"since":"`) {
		t.Errorf("the info lacks the key: %s", info)
	}
	if seconds, _ := strconv.ParseFloat(s.metric("key_stuck_seconds")(), 64); seconds <= 0 {
		t.Errorf("the key is stuck for %v s", seconds)
	}
}
