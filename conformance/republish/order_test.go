package republish

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

func TestOrderWith16Loops(t *testing.T) {
	for _, size := range []int{1, 3} {
		// Loops share a thread only if GOMAXPROCS is above their number, as it is by default.
		for _, threads := range []struct{ name, processors string }{{"shared thread", ""}, {"own threads", "16"}} {
			t.Run(fmt.Sprint(size, " servers, ", threads.name), func(t *testing.T) {
				t.Setenv("GOMAXPROCS", threads.processors)
				s := start(t, size, "loops: 16, shards: 4")
				s.run("copies and acknowledgements", orderOfCopies)
				s.run("consumers", orderOfConsumers)
				s.run("batches", orderOfBatches)
			})
		}
	}
}

const rounds = 60

// clients returns connections to different loops of all servers.
func (s *site) clients() (all []*nats.Conn) {
	for i := range 6 {
		all = append(all, harness.Connect(s.T, s.servers[i%len(s.servers)]))
	}
	return all
}

// Clients, a source and schedules write at once. Each writer also reads the copies, and a second stream stores them.
func orderOfCopies(s *site) {
	s.create("ORIGIN", 0)
	s.createReplicated("B", 1, republish("B.>", "stored.>"))
	for _, feed := range []struct {
		setting string
		message func(round int) *nats.Msg
		copies  int
	}{
		{`"sources":[{"name":"ORIGIN"}]`, func(int) *nats.Msg { return message("ORIGIN.x", "") }, 1},
		{`"allow_msg_schedules":true`, func(round int) *nats.Msg {
			return message(fmt.Sprint("A.plan.", round), "", "Nats-Schedule: @at 2020-01-01T00:00:00Z", "Nats-Schedule-Target: A.x")
		}, 2},
	} {
		s.createReplicated("A", 0, republish(">", "B.>"), feed.setting)
		stored := s.listen(s.nc, "stored.>")
		writers := s.clients()
		var heard []<-chan *nats.Msg
		for i, nc := range writers {
			heard = append(heard, s.listen(nc, "B.>", fmt.Sprint("ack.", i)))
		}
		perRound := 2*len(writers) + feed.copies
		for round := range rounds {
			harness.Must(s, s.nc.PublishMsg(feed.message(round)))
			for i := range 2 * len(writers) {
				harness.Must(s, writers[i/2].PublishRequest("A.x", fmt.Sprint("ack.", i/2), nil))
			}
			for _, messages := range heard {
				s.expectRound(messages, round*perRound, perRound+2)
			}
		}
		s.expectRound(stored, 0, rounds*perRound)
		s.api("STREAM.DELETE.A", "")
		for _, nc := range writers {
			nc.Close()
		}
	}
}

// expectRound reads n messages. The copies must continue at lastCopy, and each acknowledgement must follow its copy. On a single
// server it does so directly.
func (s *site) expectRound(messages <-chan *nats.Msg, lastCopy, n int) {
	s.Helper()
	for range n {
		m := s.next(messages)
		if strings.HasPrefix(m.Subject, "ack.") {
			var ack answer
			harness.Must(s, json.Unmarshal(m.Data, &ack))
			if ack.Seq > lastCopy || (ack.Seq < lastCopy && len(s.servers) == 1) {
				s.Fatalf("%s follows copy %d", m.Data, lastCopy)
			}
			continue
		}
		if sequence(m) != lastCopy+1 {
			s.Fatalf("copy %d follows copy %d on %s", sequence(m), lastCopy, m.Subject)
		}
		lastCopy++
	}
}

// Clients on many loops publish, and terminate the deliveries. Advisories and dead letters must show the same order of these events.
func orderOfConsumers(s *site) {
	s.createReplicated("A", 1)
	s.api("STREAM.CREATE.LETTERS", `{"name":"LETTERS","subjects":["$DLQ.>"]}`)
	deliveries := s.listen(s.nc, "push")
	advisories := s.listen(s.nc, "$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.>")
	letters := s.listen(s.nc, "$DLQ.>")
	s.api("CONSUMER.CREATE.A.C", `{"stream_name":"A","config":{"durable_name":"C","deliver_subject":"push","ack_policy":"explicit",
		"ack_wait":600000000000,"metadata":{"peregrine.dead_letters":"true"}}}`)
	clients := s.clients()
	for i := range rounds {
		harness.Must(s, clients[i%len(clients)].Publish("A.x", nil))
	}
	for seq := 1; seq <= rounds; seq++ {
		m := s.next(deliveries)
		meta, err := m.Metadata()
		harness.Must(s, err)
		if meta.Sequence.Stream != uint64(seq) {
			s.Fatalf("delivery %d is message %d", seq, meta.Sequence.Stream)
		}
		_, err = clients[seq%len(clients)].Request(m.Reply, []byte("+TERM"), harness.Patience)
		harness.Must(s, err)
	}
	for seq := 1; seq <= rounds; seq++ {
		if text := string(s.next(advisories).Data); !strings.Contains(text, fmt.Sprintf(`"stream_seq":%d,`, seq)) {
			s.Fatalf("advisory %d is %s", seq, text)
		}
	}
	for last := 0; last < rounds; {
		seq := sequence(s.next(letters))
		if seq > last+1 { // a dead letter is sent again if its acknowledgement is late
			s.Fatalf("letter %d follows letter %d", seq, last)
		}
		last = max(last, seq)
	}
}

// The answers to a fast batch and to a direct get of many messages end with a message of another kind.
func orderOfBatches(s *site) {
	s.createReplicated("A", 1, `"allow_batched":true,"allow_direct":true`)
	for i, nc := range s.clients() {
		inbox := fmt.Sprint("inbox.", i)
		answers := s.listen(nc, inbox+".>")
		for seq := 1; seq <= rounds; seq++ {
			operation := min(seq-1, 1) + seq/rounds // start, append or commit
			harness.Must(s, nc.PublishRequest("A.x", fmt.Sprintf("%s.batch.1.fail.%d.%d.$FI", inbox, seq, operation), nil))
		}
		for seq := range rounds {
			if text := string(s.next(answers).Data); !strings.HasPrefix(text, fmt.Sprintf(`{"type":"ack","seq":%d,`, seq)) {
				s.Fatalf("answer %d is %s", seq, text)
			}
		}
		if text := string(s.next(answers).Data); !strings.Contains(text, fmt.Sprint(`"count":`, rounds)) {
			s.Fatalf("the batch ends with %s", text)
		}
		harness.Must(s, nc.PublishRequest("$JS.API.DIRECT.GET.A", inbox+".get", fmt.Appendf(nil, `{"seq":1,"batch":%d}`, rounds)))
		s.expectRound(answers, 0, rounds)
		if end := s.next(answers); end.Header.Get("Status") != "204" {
			s.Fatalf("the get ends with %v", end.Header)
		}
	}
}
