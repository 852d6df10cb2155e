package republish

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// Each message has a header that a plain stream refuses from a client. B gets it by republish, and C from a push consumer.
func TestInstructionsForTheOriginDoNotStopACopy(t *testing.T) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " servers"), func(t *testing.T) { copyInstructions(start(t, size, "")) })
	}
}

func copyInstructions(s *site) {
	f := func(key, setting, subject string, copies int, headers ...string) {
		s.run(key, func(s *site) {
			s.create("ORIGIN", 0)
			s.create("B", 1)
			s.create("C", 2)
			s.create("A", 0, republish(">", "B.>"), setting)
			plain := s.listen(s.nc, "B.>")
			s.publish("B.x", "")
			s.publish("C.x", "")
			s.publish(subject, "", append(headers, "Own: kept")...)
			harness.Poll(s.T, "the copies", func() bool { return s.last("B") == 1+copies })
			s.api("CONSUMER.CREATE.A.P", `{"stream_name":"A","config":{"name":"P","deliver_subject":"C.push","ack_policy":"none"}}`)
			s.listen(s.nc, "C.push") // a push consumer needs a subscription without wildcards
			harness.Poll(s.T, "the delivery", func() bool { return s.last("C") == 2 })
			for _, target := range []string{"B", "C"} {
				header := string(s.api("STREAM.MSG.GET."+target, `{"seq":2}`).Message.Hdrs)
				if strings.Contains(header, key) || !strings.Contains(header, "Own: kept") {
					s.Errorf("%s has stored %q", target, header)
				}
			}
			s.next(plain)
			copied := s.next(plain)
			if copied.Header.Get(key) == "" {
				s.Errorf("a subscriber gets only %v", copied.Header)
			}
			if s.request(copied).Error == nil {
				s.Error("the stream takes the same message from a client")
			}
		})
	}
	f("Nats-Stream-Source", `"sources":[{"name":"ORIGIN"}]`, "ORIGIN.x", 1)
	f("Nats-Expected-Stream", `"max_msgs":5`, "A.x", 1, "Nats-Expected-Stream: A")
	f("Nats-Expected-Last-Sequence", `"max_msgs":5`, "A.x", 1, "Nats-Expected-Last-Sequence: 0", "Nats-Expected-Last-Subject-Sequence: 0")
	f("Nats-TTL", `"allow_msg_ttl":true`, "A.x", 1, "Nats-TTL: 1h")
	f("Nats-Rollup", `"allow_rollup_hdrs":true`, "A.x", 1, "Nats-Rollup: all")
	f("Nats-Incr", `"allow_msg_counter":true`, "A.x", 1, "Nats-Incr: +1")
	f("Nats-Batch-Id", `"allow_atomic":true`, "A.x", 1, "Nats-Batch-Id: b", "Nats-Batch-Sequence: 1", "Nats-Batch-Commit: 1")
	f("Nats-Schedule", `"allow_msg_schedules":true`, "A.x", 2, "Nats-Schedule: @at 2020-01-01T00:00:00Z", "Nats-Schedule-Target: A.y")
}

func TestTargetFollowsTheInstructionsThatItAllows(t *testing.T) {
	s := start(t, 1, "")
	s.run("counter", func(s *site) {
		s.create("B", 0, `"allow_msg_counter":true`)
		s.create("A", 0, `"allow_msg_counter":true`, republish("A.>", "B.>"))
		s.publish("B.x", "", "Nats-Incr: +10")
		s.publish("A.x", "", "Nats-Incr: +2")
		if total := string(s.api("STREAM.MSG.GET.B", `{"last_by_subj":"B.x"}`).Message.Data); total != `{"val":"12"}` {
			s.Errorf("the total is %s", total)
		}
	})
	s.run("rollup and TTL", func(s *site) {
		const allowed = `"allow_rollup_hdrs":true,"allow_msg_ttl":true`
		s.create("B", 0, allowed)
		s.create("A", 0, allowed, republish("A.>", "B.>"))
		s.publish("A.x", "old")
		s.publish("A.x", "new", "Nats-Rollup: sub", "Nats-TTL: 1h")
		first := s.api("STREAM.MSG.GET.B", `{"next_by_subj":"B.x"}`).Message
		if string(first.Data) != "new" || !strings.Contains(string(first.Hdrs), "Nats-TTL: 1h") {
			s.Errorf("the first message is %q", first)
		}
	})
}

// A client library writes headers in any order, so a client's batch of received copies can look like a republished message.
func TestClientKeepsItsInstructionsOnAReceivedCopy(t *testing.T) {
	const header = "NATS/1.0\r\nNats-Batch-Id: b\r\nNats-Batch-Sequence: 1\r\nNats-Stream: A\r\nNats-Subject: A.x\r\nNats-Sequence: 1\r\n" +
		"Nats-Time-Stamp: 2026-12-18T12:00:00Z\r\nNats-Last-Sequence: 0\r\n\r\n"
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " servers"), func(t *testing.T) {
			s := start(t, size, "")
			s.create("B", size-1, `"allow_atomic":true`)
			client := harness.Dial(t, s.servers[0].Addr)
			client.Connect(`"headers":true`)
			client.Send("HPUB B.x %d %[1]d\r\n%s\r\n", len(header), header)
			client.Flush()
			if s.last("B") != 0 {
				s.Error("the message is stored before its commit")
			}
			s.publish("B.x", "", "Nats-Batch-Id: b", "Nats-Batch-Sequence: 2", "Nats-Batch-Commit: 1")
		})
	}
}

// A worker retries a job by publishing its copy again. The headers grow as in a cycle, but each round begins with a client.
func TestRetriesOfAClientAreNoCycle(t *testing.T) {
	const rounds = 20
	s := start(t, 1, "")
	s.create("C", 0)
	s.create("B", 0, republish("B.>", "C.>"))
	s.create("A", 0, republish("A.>", "B.>"))
	copies := s.listen(s.nc, "C.>")
	s.publish("A.x", "job")
	for range rounds - 1 {
		m := s.next(copies)
		m.Subject = "A.x"
		if err := s.request(m).Error; err != nil {
			t.Fatal(err)
		}
	}
	harness.Poll(t, "all copies", func() bool { return s.last("C") == rounds })
}
