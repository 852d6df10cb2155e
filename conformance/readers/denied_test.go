package readers

import (
	"fmt"
	"strings"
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
	q.request(t, "STREAM.CREATE.S", `{"name":"S","subjects":["s.*"]}`)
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

// A stream keeps a message that its reader may not get, and another reader gets it as its first delivery.
func TestDeniedMessageIsNotDeleted(t *testing.T) {
	t.Parallel()
	config := strings.Replace(accounts, `["nothing"]`, `["*.secret"]`, 1)
	cluster := harness.StartCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 3, Config: config})
	for i, c := range []struct {
		retention, consumer string
		remote              bool
	}{
		{"interest", `"ack_policy":"none"`, false},
		{"interest", `"ack_policy":"all"`, false},
		{"interest", `"ack_policy":"all"`, true},
		{"workqueue", `"ack_policy":"explicit","max_deliver":1`, false},
		{"workqueue", `"ack_policy":"explicit","max_deliver":1`, true},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			name := fmt.Sprint("S", i)
			q := &queue{nc: harness.Connect(t, cluster.Servers[0], nats.UserInfo("admin", "p"))}
			q.request(t, "STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"subjects":["%[1]s.*"],"retention":%q,"num_replicas":3}`, name, c.retention))
			info := q.request(t, "CONSUMER.CREATE."+name+".C", fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":"C",%s}}`, name, c.consumer))
			_, leader, _ := strings.Cut(info, `"leader":"n`)
			at := number(t, leader[:1])
			if c.remote {
				at = (at + 1) % 3
			}
			for _, subject := range []string{".secret", ".job"} {
				if _, err := q.nc.Request(name+subject, nil, harness.Patience); err != nil {
					t.Fatal(err)
				}
			}
			var denied, allowed []delivery
			const pull = "SUB %s.* 1\r\nPUB $JS.API.CONSUMER.MSG.NEXT.%s.C %[1]s.1 1\r\n2\r\n"
			w := connectWorker(t, cluster.Servers[at], "own", true, &denied)
			w.Send(pull, "in", name)
			if c.remote {
				w.awaitMessage("1") // the job was in flight, and its acknowledgement must not cover the denied message
			} else {
				cluster.Servers[at].Await(name + ".*cannot deliver message 1")
			}
			w.Send("UNSUB 1\r\n")
			w.flush()
			w = connectWorker(t, cluster.Servers[at], "admin", true, &allowed)
			w.Send(pull, "other", name)
			w.awaitMessage("1")
			if got := allowed[0]; got.stream != 1 || got.count != 1 {
				t.Errorf("got %+v, want the first delivery of message 1", got)
			}
		})
	}
}
