package queues

import (
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// dead letter waits for a dead letter.
func (s *site) letter(seq uint64) (m *jetstream.RawStreamMsg) {
	s.Helper()
	target := harness.Value(s.js.Stream(s.Context(), "DLQ"))
	harness.Poll(s.T, fmt.Sprint("letter ", seq), func() bool {
		var err error
		m, err = target.GetMsg(s.Context(), seq)
		return err == nil
	})
	return m
}

func (s *site) reasonOf(seq uint64) string {
	s.Helper()
	m := s.letter(seq)
	return fmt.Sprintln(m.Subject, string(m.Data), m.Header.Get("Peregrine-Reason"), m.Header.Get("Peregrine-Deliveries"),
		m.Header.Get("Peregrine-Detail"))
}

func TestWhenAMessageBecomesADeadLetter(t *testing.T) {
	everywhere(t, func(s *site) {
		s.stream(`"retention":"workqueue"`)
		s.target("")
		s.consumer(`"max_deliver":1`)
		s.publish("spent1")
		s.reply(s.take("spent1")["spent1"], "-NAK")
		s.take("")
		s.consumer(letters + `,"max_deliver":3`)
		s.same("an earlier failure", s.reasonOf(1), "$DLQ.S.C.s.spent spent1 max_deliver 1 \n")

		s.publish("term1 nak1 lowered1 late1")
		got := s.take("term1 nak1 lowered1 late1")
		s.reply(got["term1"], "+TERM no such\r\nNats-Rollup: all\r\n\r\ncustomer")
		s.same("term", s.reasonOf(2), "$DLQ.S.C.s.term term1 terminated 1 no such  Nats-Rollup: all    customer\n")
		for range 2 {
			s.reply(got["nak1"], "-NAK")
			s.reply(got["lowered1"], "-NAK")
			maps.Copy(got, s.take("nak1 lowered1"))
		}
		s.reply(got["nak1"], `-NAK {"delay":3600000000000}`)
		s.same("nak", s.reasonOf(3), "$DLQ.S.C.s.nak nak1 max_deliver 3 \n")
		s.consumer(letters + `,"max_deliver":1`)
		s.same("lowered", s.reasonOf(4), "$DLQ.S.C.s.lowered lowered1 max_deliver 3 \n")
		s.consumer(letters + `,"max_deliver":1,"ack_wait":1000000`)
		s.same("timeout", s.reasonOf(5), "$DLQ.S.C.s.late late1 max_deliver 1 \n")
		s.becomes("the work queue", s.streamState("S"), "messages 0, last 5")
		s.same("state", s.consumerState(), "pending 0, deferred 0, unacknowledged 0, floor 5")
		s.becomes("metric", s.metric("dead_letters_stored_total"), "5")
	})
}

func TestContentThereAndBack(t *testing.T) {
	everywhere(t, func(s *site) {
		s.stream(`"allow_msg_ttl":true,"allow_rollup_hdrs":true`)
		s.target("")
		s.consumer(letters)
		s.tryConsumer("S.OTHER", "")
		header := nats.Header{
			"Nats-Msg-Id": {"id"}, "Nats-Expected-Stream": {"S"}, "Nats-TTL": {"1h"}, "Nats-Rollup": {"all"}, "Nats-Sequence": {"77"},
			"Peregrine-Reason": {"forged"}, "Peregrine-Original-X": {"x"}, "Own": {"1", "2"},
		}
		payload := strings.Repeat("\x00\xff\r\n", (1<<20-300)/4) // with the headers of a dead letter it is above max_payload
		harness.Value(s.js.PublishMsg(s.Context(), &nats.Msg{Subject: "s.a.b", Header: header, Data: []byte(payload)}))
		first := s.take(payload)[payload]
		s.ack(s.pull("S.OTHER", "", payload)[payload])
		s.reply(first, "+TERM")

		m, stored := s.letter(1), harness.Value(first.Metadata()).Timestamp.UTC().Format(time.RFC3339Nano)
		delete(m.Header, "Nats-Msg-Id")
		s.same("letter", fmt.Sprintln(m.Subject, string(m.Data) == payload, m.Header),
			"$DLQ.S.C.s.a.b true map[Nats-Sequence:[1] Nats-Stream:[S] "+
				"Nats-Subject:[s.a.b] Nats-Time-Stamp:["+stored+"] Own:[1 2] Peregrine-Consumer:[C] Peregrine-Deliveries:[1] "+
				"Peregrine-Original-Nats-Expected-Stream:[S] Peregrine-Original-Nats-Msg-Id:[id] Peregrine-Original-Nats-Rollup:[all] "+
				"Peregrine-Original-Nats-Sequence:[77] Peregrine-Original-Nats-TTL:[1h] Peregrine-Original-Peregrine-Original-X:[x] "+
				"Peregrine-Original-Peregrine-Reason:[forged] Peregrine-Reason:[terminated]]\n")

		s.api("STREAM.PURGE.S", "")
		for try := range 2 {
			s.becomes("letters", s.streamState("DLQ"), fmt.Sprintf("messages %d, last %d", 1, try+1))
			s.same("redrive", s.redrive(""), "1 0")
			s.same("letters", s.streamState("DLQ")(), fmt.Sprint("messages 0, last ", try+1))
			again := s.take(payload)[payload]
			meta := harness.Value(again.Metadata())
			s.same("second try", fmt.Sprintln(again.Subject, again.Header, meta.NumDelivered, meta.Sequence.Stream,
				meta.Timestamp.UTC().Format(time.RFC3339Nano)),
				fmt.Sprintln("s.a.b", header, 1, 1, stored))
			s.ack(first) // belongs to the first try
			s.same("state", s.consumerState(), "pending 0, deferred 0, unacknowledged 1, floor 1")
			s.reply(again, []string{"+TERM", "+ACK"}[try])
		}
		s.pull("S.OTHER", "", "")
		s.same("state", s.consumerState(), "pending 0, deferred 0, unacknowledged 0, floor 1")
		s.same("letters", s.streamState("DLQ")(), "messages 0, last 2")
		s.same("messages", s.streamState("S")(), "messages 0, last 1")
	})
}

// A target that is full, too small for a dead letter, or gone loses nothing, and says why it takes nothing.
func TestTargetRefuses(t *testing.T) {
	everywhere(t, func(s *site) {
		s.stream(`"retention":"workqueue"`)
		s.target(`"max_msgs":1,"discard":"new"`)
		s.consumer(both + `,"max_ack_pending":2`)
		s.publish("a1 b1")
		got := s.fill("a1 b1")
		s.reply(got["a1"], "+TERM")
		s.letter(1)
		s.reply(got["b1"], "+TERM")
		s.publish("b2 c1 d1")
		s.reply(s.fill("c1")["c1"], "+TERM")
		s.ack(got["b1"]) // too late
		s.same("state", s.consumerState(), "pending 2, deferred 1, unacknowledged 2, floor 1")
		s.logs(`\[WRN\].*dead letters that wait: stream "DLQ" refuses: maximum messages exceeded`)
		s.becomes("metric", s.metric("dead_letters_waiting"), "2")
		s.becomes("metric", s.metric("dead_letters_refused"), "1")
		reason := s.pages("/dashboard/api/status", `(no stream takes|stream \\"DLQ\\" refuses: [a-z ]+)`)
		s.becomes("finding", reason, `stream \"DLQ\" refuses: maximum messages exceeded`)

		s.api("STREAM.DELETE.DLQ", "")
		s.becomes("finding", reason, "no stream takes")
		s.target(`"max_msg_size":100`)
		s.becomes("finding", reason, `stream \"DLQ\" refuses: message size exceeds maximum allowed`)
		s.same("messages", s.streamState("S")(), "messages 4, last 5")

		s.api("STREAM.MSG.DELETE.S", `{"seq":4}`)
		s.logs(`\[WRN\].*has lost 1 dead letters`)
		s.becomes("metric", s.metric("dead_letters_lost_total"), "1")
		s.api("STREAM.UPDATE.DLQ", s.streamConfig("DLQ", "$DLQ.>", ""))
		s.same("letter", string(s.letter(1).Data), "b1")
		s.becomes("metric", s.metric("dead_letters_refused"), "0")
		s.fill("b2 d1")
	})
}

func TestDeadLettersDoNotCircle(t *testing.T) {
	everywhere(t, func(s *site) {
		s.stream("")
		s.target("")
		s.consumer(letters)
		s.same("error", s.tryConsumer("DLQ.D", letters).Error, "<nil>")
		s.publish("a1")
		s.reply(s.take("a1")["a1"], "+TERM")
		s.letter(1)
		s.reply(s.pull("DLQ.D", "", "a1")["a1"], "+TERM")
		s.same("pending", s.api("CONSUMER.INFO.DLQ.D", "").NumAckPending, "0")
		s.same("letters", s.streamState("DLQ")(), "messages 1, last 1")
	})
}

func TestRedriveSelects(t *testing.T) {
	everywhere(t, func(s *site) {
		s.stream("")
		s.target("")
		s.consumer(both)
		s.tryConsumer("S.OTHER", letters)
		for i, word := range strings.Fields("a1 a2 b1 a3 c1") {
			s.publish(word)
			s.reply(s.take(word)[word], "+TERM")
			s.letter(uint64(i + 1))
		}
		s.reply(s.pull("S.OTHER", "", "a1 a2 b1 a3 c1")["c1"], "+TERM")
		s.letter(6)
		s.refused(s.ask("CONSUMER.REDRIVE.S.C", `{"filter":"s..a"}`), 10003, `{"filter": "orders.*", "limit": 100}`)
		s.same("another consumer's letter", s.redrive(`{"seq":6}`), "0 0")
		s.same("one letter", s.redrive(`{"seq":3}`)+" "+s.redrive(`{"seq":3}`), "1 0 0 0")
		s.same("a filter", s.redrive(`{"filter":"s.a","limit":2}`), "2 1")
		s.publish("a4")
		s.ack(s.take("a1 b1")["a1"]) // keys hold for second tries, too
		s.ack(s.take("a2")["a2"])
		s.take("a4")
		s.api("STREAM.UPDATE.DLQ", s.streamConfig("DLQ", "$DLQ.>", `"deny_delete":true`))
		s.refused(s.ask("CONSUMER.REDRIVE.S.C", ""), 10051, "allows no removal")
		s.same("letters", s.streamState("DLQ")(), "messages 3, last 6")
	})
}

// Dead letters outlive their stream, whose successor uses their sequences for other messages.
func TestRedriveIntoANewStream(t *testing.T) {
	everywhere(t, func(s *site) {
		s.target("")
		for _, word := range []string{"old1", "new1"} {
			s.ask("STREAM.DELETE.S", "")
			s.stream(`"retention":"workqueue"`)
			s.consumer(letters)
			s.publish(word)
			if word == "old1" {
				s.reply(s.take(word)[word], "+TERM")
				s.letter(1)
			}
		}
		s.same("redrive", s.redrive(""), "1 0")
		got := s.take("old1 new1")
		s.ack(got["old1"])
		s.same("state", s.consumerState(), "pending 0, deferred 0, unacknowledged 1, floor 0")
		s.same("messages", s.streamState("S")(), "messages 1, last 1")
		s.ack(got["new1"])
		s.same("state", s.consumerState(), "pending 0, deferred 0, unacknowledged 0, floor 1")
		s.same("messages", s.streamState("S")(), "messages 0, last 1")
	})
}

// Several rounds of dead letters are under way when the target becomes full.
func TestManyDeadLettersMeetAFullTarget(t *testing.T) {
	everywhere(t, func(s *site) {
		const all, room = 1000, 600
		s.stream("")
		s.target(fmt.Sprintf(`"max_msgs":%d,"discard":"new"`, room))
		s.consumer(letters)
		for i := range all {
			harness.Must(s, s.nc.Publish(fmt.Sprint("s.", i+1), nil))
		}
		// the state shows a failure
		worker := harness.Value(harness.Value(s.js.Consumer(s.Context(), "S", "C")).Consume(func(m jetstream.Msg) { _ = m.Term() }))
		defer worker.Stop()
		// The ack floor shows that the dead letters have kept their order.
		s.becomes("state", s.consumerState, fmt.Sprintf("pending 0, deferred 0, unacknowledged %d, floor %d", all-room, room))
		s.api("STREAM.UPDATE.DLQ", s.streamConfig("DLQ", "$DLQ.>", ""))
		s.becomes("state", s.consumerState, fmt.Sprint("pending 0, deferred 0, unacknowledged 0, floor ", all))
		s.same("letters", s.streamState("DLQ")(), fmt.Sprintf("messages %d, last %d", all, all))
		s.same("subjects", harness.Value(s.js.Stream(s.Context(), "DLQ")).CachedInfo().State.NumSubjects, fmt.Sprint(all))
	})
}

// Requests at the same time take each dead letter once. Returned messages take a bounded amount of memory.
func TestRedriveOfMany(t *testing.T) {
	everywhere(t, func(s *site) {
		const small, large = 2500, 36
		s.stream("")
		s.target("")
		s.consumer(letters)
		c := harness.Value(s.js.Consumer(s.Context(), "S", "C"))
		work := func(n int, verb func(jetstream.Msg) error) {
			var got atomic.Int64
			worker := harness.Value(c.Consume(func(m jetstream.Msg) { got.Add(1); _ = verb(m) })) // the state shows a failure
			s.becomes("state", func() string { return fmt.Sprint("received ", got.Load(), ", ", s.consumerStateBefore("floor")) },
				fmt.Sprint("received ", n, ", pending 0, deferred 0, unacknowledged 0"))
			worker.Stop()
			<-worker.Closed()
			s.becomes("requests", func() string { return fmt.Sprint(s.api("CONSUMER.INFO.S.C", "").NumWaiting) }, "0")
		}
		for range small {
			harness.Must(s, s.nc.Publish("s.small", nil))
		}
		work(small, jetstream.Msg.Term)
		s.same("the default limit", s.redrive(""), "1000 1500")
		var requests sync.WaitGroup
		for range 4 {
			requests.Go(func() { s.ask("CONSUMER.REDRIVE.S.C", `{"limit":5000}`) })
		}
		requests.Wait()
		s.same("state", s.consumerState(), "pending 2500, deferred 0, unacknowledged 0, floor 2500")
		s.same("letters", s.streamState("DLQ")(), "messages 0, last 2500")
		work(small, jetstream.Msg.Ack)

		for range large {
			harness.Value(s.js.Publish(s.Context(), "s.large", make([]byte, 512<<10)))
		}
		work(large, jetstream.Msg.Term)
		s.becomes("redrive", func() string { return s.redrive("") }, "0 4")
		work(large-4, jetstream.Msg.Ack)
		s.same("redrive", s.redrive(""), "4 0")
	})
}

func TestNakDelay(t *testing.T) {
	everywhere(t, func(s *site) {
		s.stream("")
		s.publish("a1")
		s.consumer(`"metadata":{"peregrine.nak_delay":"1h"}`)
		m := s.take("a1")["a1"]
		s.reply(m, "-NAK")
		s.take("")
		s.reply(m, `-NAK {"delay":1}`)
		s.fill("a1")

		s.tryConsumer("S.B", `"metadata":{"peregrine.nak_delay":"backoff"},"backoff":[3600000000000]`)
		s.reply(s.pull("S.B", "", "a1")["a1"], "-NAK")
		s.pull("S.B", "", "")
		s.consumer(`"metadata":{"peregrine.nak_delay":"1ms"}`)
		s.reply(m, "-NAK")
		s.fill("a1")
	})
}

// Redriven messages usually have ids from 3<<61 on. The stream's own sequences cross that number, or begin above it.
func TestSequencesAsHighAsTheIDsOfRedrivenMessages(t *testing.T) {
	everywhere(t, func(s *site) {
		for _, first := range []uint64{3<<61 - 1, 9e18} {
			for _, settings := range []string{"", letters, both} {
				s.stream(fmt.Sprintf(`"retention":"workqueue","first_seq":%d`, first))
				s.target("")
				s.consumer(settings)
				s.publish("a1 b1 c1")
				got := s.take("a1 b1 c1")
				s.reply(got["c1"], "+TERM")
				if settings != "" {
					s.letter(1)
					s.becomes("the work queue", s.streamState("S"), fmt.Sprintf("messages %d, last %d", 2, first+2))
					s.same("redrive", s.redrive(""), "1 0")
					s.ack(s.take("c1")["c1"])
				}
				s.ack(got["a1"])
				s.same("state", s.consumerState(), fmt.Sprint("pending 0, deferred 0, unacknowledged 1, floor ", first))
				s.ack(got["b1"])
				s.same("state", s.consumerState(), fmt.Sprint("pending 0, deferred 0, unacknowledged 0, floor ", first+2))
				s.becomes("the work queue", s.streamState("S"), fmt.Sprintf("messages %d, last %d", 0, first+2))
				s.api("STREAM.DELETE.S", "")
				s.api("STREAM.DELETE.DLQ", "")
			}
		}
	})
}
