package readers

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

const (
	allowed = `READER: {subscribe: {deny: ["nothing"]}}`
	denied  = `READER: {subscribe: {deny: ["in.>", "push.>"]}}`

	accounts = allowed + `
accounts {
  A: {
    jetstream: enabled
    users: [{user: admin, password: p}, {user: own, password: p, permissions: $READER}]
    exports: [{service: "$JS.API.CONSUMER.MSG.NEXT.>", response_type: stream}, {service: "$JS.ACK.>"}, {service: "$JS.FC.>"},
      {stream: "push.>"}]
  }
  B: {
    users: [{user: importer, password: p, permissions: $READER}]
    imports: [{service: {account: A, subject: "$JS.API.CONSUMER.MSG.NEXT.>"}, to: "next.>"}, {service: {account: A, subject: "$JS.ACK.>"}},
      {service: {account: A, subject: "$JS.FC.>"}}, {stream: {account: A, subject: "push.>"}}]
  }
}
`
)

// site is one server or a cluster.
type site struct {
	servers []*harness.Server
	streams int // created so far
	// latePulls means that other servers may learn of a consumer's pull subject only after its creation is confirmed.
	latePulls bool
}

func startSingle(t *testing.T, flags ...string) *site {
	flags = append(flags, "-js", "-sd", t.TempDir(), "-c", harness.File(t, "server.conf", accounts))
	return &site{servers: []*harness.Server{harness.Start(t, harness.Peregrine, flags...)}}
}

func startCluster(t *testing.T, seat harness.Seat) *site {
	cluster := harness.StartCluster(t, harness.ClusterOptions{Seat: seat, Size: 3, Config: accounts})
	return &site{servers: cluster.Servers, latePulls: seat == harness.Reference}
}

// queue is a stream with the consumer C and a publisher.
type queue struct {
	name   string
	nc     *nats.Conn
	js     jetstream.JetStream
	leader int // of the consumer
}

// newQueue creates a stream and a consumer, and publishes until the test ends. consumer has members of the consumer's JSON.
func (s *site) newQueue(t *testing.T, retention string, push bool, consumer string) *queue {
	s.streams++
	q := &queue{name: fmt.Sprint("S", s.streams), nc: harness.Connect(t, s.servers[0], nats.UserInfo("admin", "p"))}
	var err error
	if q.js, err = jetstream.New(q.nc, jetstream.WithDefaultTimeout(harness.Patience)); err != nil {
		t.Fatal(err)
	}
	if push {
		consumer += `,"deliver_subject":"push.` + q.name + `"`
	}
	q.request(t, "STREAM.CREATE."+q.name, fmt.Sprintf(`{"name":%q,"retention":%q,"num_replicas":%d}`, q.name, retention, len(s.servers)))
	info := q.request(t, "CONSUMER.CREATE."+q.name+".C", fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":"C",%s}}`, q.name, consumer))
	if _, rest, ok := strings.Cut(info, `"leader":"n`); ok {
		q.leader = number(t, rest[:1])
	}
	if s.latePulls && !push {
		s.awaitPulls(t, q)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		ticker := time.NewTicker(time.Millisecond)
		defer ticker.Stop()
		for t.Context().Err() == nil {
			<-ticker.C
			if err := q.nc.Publish(q.name, []byte("job")); err != nil {
				t.Error(err)
				return
			}
		}
	}()
	t.Cleanup(func() { <-done })
	return q
}

// awaitPulls waits until each server passes pull requests to the consumer. The stream must be empty.
func (s *site) awaitPulls(t *testing.T, q *queue) {
	for _, server := range s.servers {
		nc := harness.Connect(t, server, nats.UserInfo("admin", "p"))
		harness.Poll(t, "an answer to a pull request", func() bool {
			_, err := nc.Request("$JS.API.CONSUMER.MSG.NEXT."+q.name+".C", []byte(`{"batch":1,"no_wait":true}`), harness.Patience)
			return err == nil
		})
		nc.Close()
	}
}

func (q *queue) request(t *testing.T, subject, body string) string {
	t.Helper()
	answer, err := q.nc.Request("$JS.API."+subject, []byte(body), harness.Patience)
	if err != nil {
		t.Fatal(subject, err)
	}
	if strings.Contains(string(answer.Data), `"error"`) {
		t.Fatalf("%s: %s", subject, answer.Data)
	}
	return string(answer.Data)
}
