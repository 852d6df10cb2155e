package jetstream

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// TestBackups takes a stream with its consumer from each server to each.
func TestBackups(t *testing.T) {
	for _, from := range harness.Seats {
		for _, to := range harness.Seats {
			t.Run(fmt.Sprintf("%s to %s", from, to), func(t *testing.T) {
				t.Parallel()
				a, b := begin(t, from), begin(t, to)
				fill(t, a)
				config, archive := backup(t, a, "S")
				restore(t, b, "S", config, archive)
				if want, got := contents(t, a, "S", "C"), contents(t, b, "S", "C"); want != got {
					t.Errorf("restored\n%s\nwas\n%s", got, want)
				}
			})
		}
	}
}

// TestOldArchives checks that both servers restore the same from archives that earlier
// versions of nats-server made. A stream continues after the messages that it has copied, although
// their headers have the old form. Repeating its create succeeds.
func TestOldArchives(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		nc := begin(t, seat)
		text := ""
		for _, version := range []string{"2.10.27", "2.14.3"} {
			archive, err := os.ReadFile("../../jetstream/backup/testdata/nats-server-" + version + ".s2")
			if err != nil {
				t.Fatal(err)
			}
			restore(t, nc, "OLD", json.RawMessage(`{"name":"OLD","subjects":["a.*"],"max_msgs":60}`), archive)
			text += version + "\n" + contents(t, nc, "OLD", "dur")
			api(t, nc, "STREAM.DELETE.OLD", nil, nil)
		}
		archive, err := os.ReadFile("testdata/archives/copies-2.10.27.s2")
		if err != nil {
			t.Fatal(err)
		}
		config := object{"name": "SUM", "subjects": []string{"sum"}}
		old, err := json.Marshal(config)
		if err != nil {
			t.Fatal(err)
		}
		restore(t, nc, "SUM", old, archive)
		api(t, nc, "STREAM.CREATE.SUM", config, nil)
		api(t, nc, "STREAM.CREATE.A", object{"name": "A", "subjects": []string{"a"}}, nil)
		for i := range 5 {
			if _, err := nc.Request("a", fmt.Append(nil, i+1), harness.Patience); err != nil {
				t.Fatal(err)
			}
		}
		config["sources"] = []object{{"name": "A"}}
		var info struct {
			Config struct{ Metadata map[string]string }
			State  struct{ Messages int }
		}
		api(t, nc, "STREAM.UPDATE.SUM", config, &info)
		text += fmt.Sprintln(info.Config.Metadata["_nats.req.level"])
		harness.Poll(t, "new messages are copied", func() bool {
			api(t, nc, "STREAM.INFO.SUM", nil, &info)
			return info.State.Messages >= 5
		})
		return text + copied(t, nc, "SUM")
	})
}

// begin starts a server with JetStream and connects to it.
func begin(t *testing.T, seat harness.Seat, flags ...string) *nats.Conn {
	t.Helper()
	server := harness.Start(t, seat, append([]string{"-js", "-sd", t.TempDir()}, flags...)...)
	nc, err := nats.Connect(server.URL(), nats.Timeout(harness.Patience))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc
}

// api sends a request to the JetStream API and decodes its answer, which is no error.
func api(t *testing.T, nc *nats.Conn, endpoint string, request, answer any) {
	t.Helper()
	var body []byte
	if request != nil {
		var err error
		if body, err = json.Marshal(request); err != nil {
			t.Fatal(err)
		}
	}
	m, err := nc.Request("$JS.API."+endpoint, body, harness.Patience)
	if err != nil {
		t.Fatalf("%s: %v", endpoint, err)
	}
	decode(t, endpoint, m.Data, answer)
}

func decode(t *testing.T, what string, body []byte, answer any) {
	t.Helper()
	var failed struct{ Error json.RawMessage }
	if err := json.Unmarshal(body, &failed); err != nil || failed.Error != nil {
		t.Fatalf("%s: %s %v", what, body, err)
	}
	if answer != nil {
		if err := json.Unmarshal(body, answer); err != nil {
			t.Fatal(err)
		}
	}
}

type object = map[string]any

// fill makes a stream with headers, times to live, gaps and a consumer in the middle of it.
func fill(t *testing.T, nc *nats.Conn) {
	t.Helper()
	api(t, nc, "STREAM.CREATE.S", object{
		"name": "S", "subjects": []string{"s.>"}, "allow_msg_ttl": true, "storage": "file", "retention": "limits", "discard": "old",
	}, nil)
	for i := range 300 {
		m := nats.NewMsg(fmt.Sprintf("s.%d", i%7))
		m.Data = []byte(strings.Repeat(fmt.Sprint(i, " "), 100))
		switch i % 3 {
		case 1:
			m.Header.Set("A", fmt.Sprint(i))
		case 2:
			m.Header.Set("Nats-TTL", "1h")
		}
		if _, err := nc.RequestMsg(m, harness.Patience); err != nil {
			t.Fatal(err)
		}
	}
	for _, seq := range []int{1, 50, 51, 300} {
		api(t, nc, "STREAM.MSG.DELETE.S", object{"seq": seq}, nil)
	}
	api(t, nc, "CONSUMER.CREATE.S.C", object{
		"stream_name": "S", "config": object{"name": "C", "durable_name": "C", "ack_policy": "explicit", "deliver_policy": "all",
			"replay_policy": "instant", "filter_subject": "s.3"},
	}, nil)
	for i := range 5 {
		m, err := nc.Request("$JS.API.CONSUMER.MSG.NEXT.S.C", nil, harness.Patience)
		if err != nil {
			t.Fatal(err)
		}
		if i%2 == 0 {
			if _, err := nc.Request(m.Reply, []byte("+ACK"), harness.Patience); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// backup reads the archive of a stream.
func backup(t *testing.T, nc *nats.Conn, stream string) (config json.RawMessage, archive []byte) {
	t.Helper()
	sub, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		t.Fatal(err)
	}
	var answer struct{ Config json.RawMessage }
	api(t, nc, "STREAM.SNAPSHOT."+stream, object{"deliver_subject": sub.Subject, "chunk_size": 1024, "window_size": 4096}, &answer)
	for {
		m, err := sub.NextMsg(harness.Patience)
		if err != nil {
			t.Fatal(err)
		}
		if len(m.Data) == 0 {
			if status := m.Header.Get("Status"); status != "" && status != "204" {
				t.Fatalf("snapshot ended with %v", m.Header)
			}
			return answer.Config, archive
		}
		archive = append(archive, m.Data...)
		if m.Reply != "" {
			if err := m.Respond(nil); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// restore makes a stream from an archive.
func restore(t *testing.T, nc *nats.Conn, stream string, config json.RawMessage, archive []byte) {
	t.Helper()
	var answer struct {
		Subject string `json:"deliver_subject"`
	}
	api(t, nc, "STREAM.RESTORE."+stream, object{"config": config}, &answer)
	for {
		n := min(5000, len(archive))
		m, err := nc.Request(answer.Subject, archive[:n], harness.Patience)
		if err != nil {
			t.Fatal(err)
		}
		if len(m.Data) > 0 {
			decode(t, "restore", m.Data, nil)
			return
		}
		archive = archive[n:]
	}
}

// contents describes a stream, its messages and a consumer, without what no backup has.
func contents(t *testing.T, nc *nats.Conn, stream, name string) string {
	t.Helper()
	var info struct{ State object }
	api(t, nc, "STREAM.INFO."+stream, object{"deleted_details": true}, &info)
	delete(info.State, "last_ts") // of a message that may be gone
	text := fmt.Sprintln(info.State)
	last := int(info.State["last_seq"].(float64))
	for seq := 1; seq <= last; seq++ {
		m, err := nc.Request("$JS.API.STREAM.MSG.GET."+stream, fmt.Appendf(nil, `{"seq":%d}`, seq), harness.Patience)
		if err != nil {
			t.Fatal(err)
		}
		text += string(m.Data) + "\n"
	}
	var consumer struct {
		Delivered struct {
			ConsumerSeq int `json:"consumer_seq"`
			StreamSeq   int `json:"stream_seq"`
		}
		Floor       object `json:"ack_floor"`
		AckPending  int    `json:"num_ack_pending"`
		Pending     int    `json:"num_pending"`
		Redelivered int    `json:"num_redelivered"`
	}
	api(t, nc, "CONSUMER.INFO."+stream+"."+name, nil, &consumer)
	delete(consumer.Floor, "last_active")
	return text + fmt.Sprintf("%+v", consumer)
}
