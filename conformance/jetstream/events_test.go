package jetstream

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// TestEvents compares what operators hear while clients use a stream.
func TestEvents(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		l := listen(t, seat)
		l.api("STREAM.NAMES", ``, "ADVISORY.API")
		l.done("$JS.EVENT.ADVISORY.API")
		l.api("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, "ADVISORY.STREAM.CREATED.S")
		l.api("STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"max_msgs":9}`, "ADVISORY.STREAM.UPDATED.S")
		for range 3 {
			l.ask("s", "hello")
		}
		l.api("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","sample_freq":"100%",
			"pause_until":"2096-01-01T00:00:00Z","priority_policy":"pinned_client","priority_groups":["g"]}}`,
			"ADVISORY.CONSUMER.CREATED.S.c", "ADVISORY.CONSUMER.PAUSE.S.c")
		l.api("CONSUMER.PAUSE.S.c", ``, "ADVISORY.CONSUMER.PAUSE.S.c")
		m := l.ask("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"batch":1,"group":"g"}`)
		l.await("ADVISORY.CONSUMER.PINNED.S.c")
		next := `{"batch":1,"group":"g","id":"` + m.Header.Get("Nats-Pin-Id") + `"}`
		l.ask(m.Reply, "+TERM of no use")
		l.await("ADVISORY.CONSUMER.MSG_TERMINATED.S.c")
		l.ask(l.ask("$JS.API.CONSUMER.MSG.NEXT.S.c", next).Reply, "-NAK")
		l.await("ADVISORY.CONSUMER.MSG_NAKED.S.c")
		l.ask(l.ask("$JS.API.CONSUMER.MSG.NEXT.S.c", next).Reply, "+ACK")
		l.await("METRIC.CONSUMER.ACK.S.c")
		l.api("CONSUMER.UNPIN.S.c", `{"group":"g"}`, "ADVISORY.CONSUMER.UNPINNED.S.c")
		l.api("CONSUMER.DELETE.S.c", ``, "ADVISORY.CONSUMER.DELETED.S.c")
		l.api("CONSUMER.CREATE.S.m",
			`{"stream_name":"S","config":{"durable_name":"m","ack_policy":"explicit","ack_wait":50000000,"max_deliver":1}}`,
			"ADVISORY.CONSUMER.CREATED.S.m")
		l.ask("$JS.API.CONSUMER.MSG.NEXT.S.m", ``)
		l.await("ADVISORY.CONSUMER.MAX_DELIVERIES.S.m")
		l.api("STREAM.DELETE.S", ``, "ADVISORY.STREAM.DELETED.S", "ADVISORY.CONSUMER.DELETED.S.m")
		return strings.Join(l.heard, "\n")
	})
}

// listener hears all events of an account.
type listener struct {
	t      *testing.T
	nc     *nats.Conn
	events *nats.Subscription
	ended  []string // subjects that do not count any more
	heard  []string
}

func listen(t *testing.T, seat harness.Seat) *listener {
	dir := t.TempDir()
	config := filepath.Join(dir, "server.conf")
	if err := os.WriteFile(config, []byte("server_name: one\njetstream { domain: hub }"), 0o600); err != nil {
		t.Fatal(err)
	}
	server := harness.Start(t, seat, "-c", config, "-js", "-sd", dir)
	nc, err := nats.Connect(server.URL(), nats.Timeout(harness.Patience))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	events, err := nc.SubscribeSync("$JS.EVENT.>")
	if err != nil {
		t.Fatal(err)
	}
	return &listener{t: t, nc: nc, events: events}
}

func (l *listener) ask(subject, body string) *nats.Msg {
	m, err := l.nc.Request(subject, []byte(body), harness.Patience)
	if err != nil {
		l.t.Fatalf("%s: %v", subject, err)
	}
	return m
}

// api sends a request that succeeds and waits for its events.
func (l *listener) api(endpoint, body string, events ...string) {
	var answer struct{ Error json.RawMessage }
	m := l.ask("$JS.API."+endpoint, body)
	if err := json.Unmarshal(m.Data, &answer); err != nil || answer.Error != nil {
		l.t.Fatalf("%s: %v, %s", endpoint, err, m.Data)
	}
	l.await(events...)
}

// done has the listener ignore a subject from now on.
func (l *listener) done(subject string) { l.ended = append(l.ended, subject) }

// unsteady is what differs between two runs.
var unsteady = regexp.MustCompile(`"(id|timestamp|pinned_id|start|rtt|ack_time|host)":("[^"]*"|\d+)`)

// await notes events until all of the subjects have come, in any order.
func (l *listener) await(subjects ...string) {
	from := len(l.heard)
	for len(subjects) > 0 {
		m, err := l.events.NextMsg(harness.Patience)
		if err != nil {
			l.t.Fatalf("%v: %v, after\n%s", subjects, err, strings.Join(l.heard, "\n"))
		}
		if slices.Contains(l.ended, m.Subject) {
			continue
		}
		l.heard = append(l.heard, m.Subject+" "+unsteady.ReplaceAllString(string(m.Data), `"$1":0`))
		if i := slices.Index(subjects, strings.TrimPrefix(m.Subject, "$JS.EVENT.")); i >= 0 {
			subjects = slices.Delete(subjects, i, i+1)
		}
	}
	slices.Sort(l.heard[from:])
}
