package republish

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// push creates a push consumer of a stream.
func (s *site) push(stream, to string) {
	s.Helper()
	s.api("CONSUMER.CREATE."+stream+".C",
		fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":"C","ack_policy":"none","deliver_subject":%q}}`, stream, to))
}

// refuses checks that a request fails with a text.
func (s *site) refuses(endpoint, body, text string) {
	s.Helper()
	if err := s.request(message("$JS.API."+endpoint, body)).Error; err == nil || !strings.Contains(err.Description, text) {
		s.Errorf("%s: got %v, want %q", endpoint, err, text)
	}
}

// endsWith waits until a stream has dropped a message, and checks the last sequences of streams.
func (s *site) endsWith(last map[string]int) {
	s.Helper()
	harness.Poll(s.T, "the message is dropped, or stored too often", func() bool {
		for name, want := range last {
			if s.last(name) > want {
				return true
			}
		}
		return s.dropped(s.servers...) > 0
	})
	for name, want := range last {
		if got := s.last(name); got != want {
			s.Errorf("stream %s has %d messages, want %d", name, got, want)
		}
	}
}

func TestUpdateMustNotCoverADeliverSubject(t *testing.T) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " servers"), func(t *testing.T) {
			s := start(t, size, "")
			s.createReplicated("A", 0)
			s.push("A", "out.x")
			const config = `{"name":"A","num_replicas":%d,"subjects":["A.>",%q]}`
			s.refuses("STREAM.UPDATE.A", fmt.Sprintf(config, size, "out.>"), "consumer deliver subject forms a cycle")
			s.api("STREAM.UPDATE.A", fmt.Sprintf(config, size, "out.y"))
			s.api("CONSUMER.DELETE.A.C", "")
			s.api("STREAM.UPDATE.A", fmt.Sprintf(config, size, "out.>"))
		})
	}
}

func TestLoopsOfStreamsAreRefused(t *testing.T) {
	s := start(t, 1, "")
	const source = `{"name":%q,"subjects":["%[1]s.>"],"sources":[{"name":%q,"filter_subject":%q}]}`
	s.run("republish", func(s *site) {
		s.create("A", 0, republish("A.*.in", "B.{{wildcard(1)}}"))
		s.refuses("STREAM.CREATE.B", `{"name":"B","subjects":["B.>"],`+republish("B.*", "A.{{wildcard(1)}}.in")+`}`, "cycle")
		s.create("B", 0, republish("B.*", "A.{{wildcard(1)}}.done"))
	})
	s.run("republish and a source", func(s *site) {
		s.api("STREAM.CREATE.A", `{"name":"A","subjects":["A.>"],"sources":[{"name":"B"}],`+republish("*.*", "B.{{wildcard(2)}}")+`}`)
		s.refuses("STREAM.CREATE.B", `{"name":"B","subjects":["B.>"]}`, "cycle")
	})
	s.run("a subject that grows", func(s *site) {
		s.create("A", 0)
		s.refuses("STREAM.CREATE.M", `{"name":"M","mirror":{"name":"A"},`+republish("A.>", "A.m.>")+`}`, "cycle")
		s.refuses("STREAM.CREATE.M", `{"name":"M","sources":[{"name":"A"}],`+republish("A.>", "A.m.>")+`}`, "cycle")
		s.api("STREAM.CREATE.M", `{"name":"M","mirror":{"name":"A"},`+republish("A.*", "A.m.{{wildcard(1)}}")+`}`)
	})
	s.run("sources", func(s *site) {
		s.create("A", 0)
		s.api("STREAM.CREATE.B", fmt.Sprintf(source, "B", "A", "A.>"))
		s.refuses("STREAM.UPDATE.A", fmt.Sprintf(source, "A", "B", "A.x"), "cycle")
		s.api("STREAM.UPDATE.A", fmt.Sprintf(source, "A", "B", "B.>"))
	})
}

func TestDeliveryDoesNotReturnToItsStream(t *testing.T) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " servers"), func(t *testing.T) {
			s := start(t, size, "")
			s.api("STREAM.CREATE.A", fmt.Sprintf(`{"name":"A","subjects":["a"],"num_replicas":%d}`, size))
			s.api("STREAM.CREATE.B", `{"name":"B","subjects":["b"],"max_msg_size":3}`)
			s.push("A", "b")
			s.push("B", "a")
			s.settle()
			s.publish("a", "job")
			s.endsWith(map[string]int{"A": 1, "B": 1})
		})
	}
	t.Run("through a source", func(t *testing.T) {
		s := start(t, 1, "")
		s.api("STREAM.CREATE.B", `{"name":"B","subjects":["b"]}`)
		s.api("STREAM.CREATE.A", `{"name":"A","subjects":["a"],"sources":[{"name":"B"}]}`)
		s.push("A", "b")
		s.push("B", "nowhere")
		s.publish("a", "job")
		s.endsWith(map[string]int{"A": 1, "B": 1})
	})
}

// startAccounts starts a server with the accounts X and Y, and returns a site for each.
func startAccounts(t *testing.T, x, y string) (_, _ *site) {
	server := harness.Start(t, harness.Peregrine, "-js", "-sd", t.TempDir(), "-m", "-1", "-c", harness.File(t, "server.conf", fmt.Sprintf(
		`accounts { X { jetstream: on, users: [{user: x, password: p}], %s }, Y { jetstream: on, users: [{user: y, password: p}], %s } }`, x, y)))
	as := func(user string) *site {
		return &site{T: t, servers: []*harness.Server{server}, nc: harness.Connect(t, server, nats.UserInfo(user, "p"))}
	}
	return as("x"), as("y")
}

// Streams of one name in two accounts are different streams.
func TestDeliveryDoesNotReturnThroughImports(t *testing.T) {
	x, y := startAccounts(t,
		`exports: [{stream: there}], imports: [{stream: {account: Y, subject: back}}]`,
		`exports: [{stream: back}], imports: [{stream: {account: X, subject: there}}]`)
	x.api("STREAM.CREATE.S", `{"name":"S","subjects":["job","back"]}`)
	y.api("STREAM.CREATE.S", `{"name":"S","subjects":["there"]}`)
	x.push("S", "there")
	y.push("S", "back")
	x.publish("job", "")
	x.endsWith(map[string]int{"S": 1})
	y.endsWith(map[string]int{"S": 1})
}

// Only mirrors republish, and each round doubles the messages. No check of a configuration sees both accounts.
func TestCycleThatBranchesEnds(t *testing.T) {
	x, y := startAccounts(t,
		`exports: [{stream: "B.>"}], imports: [{stream: {account: Y, subject: "A.>"}}]`,
		`exports: [{stream: "A.>"}], imports: [{stream: {account: X, subject: "B.>"}}]`)
	const mirror = `{"name":%q,"mirror":{"name":%q},"republish":{"src":"%[2]s.>","dest":"%[3]s.%[1]s.>"}}`
	x.api("STREAM.CREATE.A", `{"name":"A","subjects":["A.>"]}`)
	y.api("STREAM.CREATE.B", `{"name":"B","subjects":["B.>"]}`)
	x.api("STREAM.CREATE.M", fmt.Sprintf(mirror, "M", "A", "B"))
	y.api("STREAM.CREATE.N", fmt.Sprintf(mirror, "N", "B", "A"))
	y.api("STREAM.CREATE.O", fmt.Sprintf(mirror, "O", "B", "A"))
	x.publish("A.x", "")
	const stored, branches = 1 + 2 + 4 + 8, 14
	harness.Poll(t, "each branch ends", func() bool { return x.last("A") > stored || x.dropped(x.servers...) == branches })
	if got := x.last("A"); got != stored {
		t.Fatalf("stream A has %d messages, want %d", got, stored)
	}
	x.servers[0].Await(`> A' dropped a message.* republished too often`)
}

func TestOwnDeadLettersComeToRest(t *testing.T) {
	s := start(t, 1, "")
	s.api("STREAM.CREATE.DLQ", `{"name":"DLQ","subjects":["$DLQ.>"],"discard":"new"}`)
	s.api("STREAM.CREATE.A", `{"name":"A","subjects":["a"],"sources":[{"name":"DLQ","subject_transforms":[{"src":"$DLQ.A.C.>","dest":">"}]}]}`)
	harness.Value(s.nc.Subscribe("work", func(m *nats.Msg) { _ = m.Term() }))
	s.api("CONSUMER.CREATE.A.C", `{"stream_name":"A","config":{"durable_name":"C","ack_policy":"explicit","deliver_subject":"work",
		"metadata":{"peregrine.dead_letters":"true"}}}`)
	s.publish("a", "job")
	s.endsWith(map[string]int{"A": 17, "DLQ": 17})
}

// No server knows both sources. A direct copy carries no path, so the first stream stores the message once more.
func TestSourcesOfTwoAccountsComeToRest(t *testing.T) {
	const exchange = `exports: [{service: "$JS.API.>", response_type: stream}, {service: "$JS.FC.>"}, {stream: "from%s.>"}],
		imports: [{service: {account: %s, subject: "$JS.API.>"}, to: "other.API.>"}, {stream: {account: %[2]s, subject: "from%[2]s.>"}}]`
	const config = `{"name":"S","subjects":["job"],"sources":[{"name":"S","external":{"api":"other.API","deliver":"from%s"}}]}`
	x, y := startAccounts(t, fmt.Sprintf(exchange, "X", "Y"), fmt.Sprintf(exchange, "Y", "X"))
	y.api("STREAM.CREATE.S", `{"name":"S"}`)
	x.api("STREAM.CREATE.S", fmt.Sprintf(config, "Y"))
	y.api("STREAM.UPDATE.S", fmt.Sprintf(config, "X"))
	x.publish("job", "")
	x.endsWith(map[string]int{"S": 2})
	y.endsWith(map[string]int{"S": 1})
}

// A worker retries a job by publishing it again, with the path that it has received.
func TestRetriesOfADeliveryAreNoCycle(t *testing.T) {
	s := start(t, 1, "")
	s.api("STREAM.CREATE.A", `{"name":"A","subjects":["a"]}`)
	s.api("STREAM.CREATE.B", `{"name":"B","subjects":["b"]}`)
	jobs := s.listen(s.nc, "work")
	s.push("A", "b")
	s.push("B", "work")
	s.publish("a", "job")
	for range 20 {
		m := s.next(jobs)
		s.request(&nats.Msg{Subject: "a", Header: m.Header, Data: m.Data})
	}
	s.next(jobs)
}
