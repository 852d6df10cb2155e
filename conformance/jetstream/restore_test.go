package jetstream

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// tryRestore sends an archive, and returns the error that ends the restore, or "".
func tryRestore(t *testing.T, nc *nats.Conn, stream, config string, archive []byte) string {
	t.Helper()
	m, err := nc.Request("$JS.API.STREAM.RESTORE."+stream, []byte(`{"config":`+config+`}`), harness.Patience)
	var answer struct {
		Subject string `json:"deliver_subject"`
	}
	if err != nil || json.Unmarshal(m.Data, &answer) != nil {
		t.Fatal(m, err)
	}
	if answer.Subject == "" {
		return "at once: " + errorOf(t, m.Data)
	}
	for {
		n := min(4000, len(archive))
		if m, err = nc.Request(answer.Subject, archive[:n], harness.Patience); err != nil {
			t.Fatal(err)
		}
		if len(m.Data) > 0 {
			return errorOf(t, m.Data)
		}
		archive = archive[n:]
	}
}

func send(t *testing.T, nc *nats.Conn, subject string, payloads ...string) {
	t.Helper()
	for _, payload := range payloads {
		m, err := nc.Request(subject, []byte(payload), harness.Patience)
		if err != nil {
			t.Fatal(err)
		}
		decode(t, subject, m.Data, nil)
	}
}

// TestRestoreRules restores archives that the server or the account cannot take.
func TestRestoreRules(t *testing.T) {
	t.Parallel()
	from := begin(t, harness.Reference)
	archives := map[string][]byte{}
	for name, payloads := range map[string][]string{
		"SMALL": {"x"}, "LONG": {strings.Repeat("x", 9000)}, "CONSUMED": {"x"},
		"HEAVY": strings.Fields(strings.Repeat(strings.Repeat("x", 5000)+" ", 300)),
		"HALF":  strings.Fields(strings.Repeat(strings.Repeat("x", 5000)+" ", 120)),
	} {
		api(t, from, "STREAM.CREATE."+name, object{"name": name}, nil)
		send(t, from, name, payloads...)
		for _, consumer := range []string{"C", "D"} {
			if name == "CONSUMED" {
				api(t, from, "CONSUMER.CREATE.CONSUMED."+consumer,
					object{"stream_name": name, "config": object{"durable_name": consumer, "ack_policy": "explicit", "max_ack_pending": 50}}, nil)
			}
		}
		_, archives[name] = backup(t, from, name)
	}
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		nc := begin(t, seat, "-c", harness.File(t, "conf", "max_payload: 8192\njetstream { max_file_store: 1MB, max_memory_store: 1MB }"))
		api(t, nc, "STREAM.CREATE.TAKEN", object{"name": "TAKEN", "subjects": []string{"taken.*"}, "max_bytes": 512 << 10}, nil)
		text := ""
		for n, c := range [][2]string{
			{"SMALL", `"subjects":["taken.one"]`}, {"SMALL", `"subjects":["*.one"],"no_ack":true`}, {"SMALL", `"num_replicas":3`},
			{"SMALL", `"max_bytes":600000`}, {"SMALL", `"mirror":{"name":"TAKEN","filter_subject":"a..b"}`}, {"SMALL", `"mirror_direct":true`},
			{"LONG", ""}, {"HEAVY", ""}, {"HEAVY", `"storage":"memory"`}, {"HALF", ""},
			{"CONSUMED", `"max_consumers":1`}, {"CONSUMED", `"retention":"workqueue"`}, {"CONSUMED", `"consumer_limits":{"max_ack_pending":5}`},
			{"CONSUMED", `"retention":"interest"`},
		} {
			name := fmt.Sprint("S", n)
			text += fmt.Sprintln(c, tryRestore(t, nc, name, config(name, c[1]), archives[c[0]]))
			if _, err := nc.Request("$JS.API.STREAM.DELETE."+name, nil, harness.Patience); err != nil { // nats-server keeps a part
				t.Fatal(err)
			}
		}
		m, err := nc.Request("taken.one", nil, harness.Patience)
		if err != nil {
			t.Fatal(err)
		}
		return text + string(m.Data)
	})
}

// The limits are younger than the consumers, which therefore have no inactive_threshold. nats-server gives them one.
func TestRestoreKeepsConsumersUnchanged(t *testing.T) {
	t.Parallel()
	nc := begin(t, harness.Peregrine)
	api(t, nc, "STREAM.CREATE.S", object{"name": "S"}, nil)
	consumers := map[string]object{"pull": {"ack_policy": "explicit"}, "push": {"ack_policy": "none", "deliver_subject": "workers"}}
	for name, config := range consumers {
		config["durable_name"] = name
		api(t, nc, "CONSUMER.CREATE.S."+name, object{"stream_name": "S", "config": config}, nil)
	}
	api(t, nc, "STREAM.UPDATE.S", object{"name": "S", "consumer_limits": object{"inactive_threshold": 3600e9, "max_ack_pending": 5000}}, nil)
	describe := func() string {
		var list struct{ Consumers []struct{ Config object } }
		api(t, nc, "CONSUMER.LIST.S", object{}, &list)
		return fmt.Sprint(list)
	}
	want := describe()
	config, archive := backup(t, nc, "S")
	api(t, nc, "STREAM.DELETE.S", nil, nil)
	restore(t, nc, "S", config, archive)
	if got := describe(); got != want {
		t.Errorf("the consumers are\n%s\ninstead of\n%s", got, want)
	}
}

// TestRestoredSources shows that a source copies nothing twice if its origin comes back from a
// backup, and misses nothing if its origin is a new stream. nats-server copies a restored origin again.
func TestRestoredSources(t *testing.T) {
	t.Parallel()
	const sum = `{"name":"ALL","sources":[{"name":"A"}]}`
	for _, c := range []struct {
		title   string
		from    harness.Seat
		restore []string // in this order; without A, there is a new stream A
		want    string
	}{
		{"origin first", harness.Reference, []string{"A", "ALL"}, "x x x last"},
		{"origin last", harness.Peregrine, []string{"ALL", "A"}, "x x x last"},
		{"new origin with equal messages", harness.Peregrine, []string{"ALL"}, "x x x x x x last"},
	} {
		t.Run(c.title, func(t *testing.T) {
			t.Parallel()
			messages := func(nc *nats.Conn) (all []string) {
				for seq := 1; ; seq++ {
					m, err := nc.Request("$JS.API.STREAM.MSG.GET.ALL", fmt.Appendf(nil, `{"seq":%d}`, seq), harness.Patience)
					var answer struct{ Message *struct{ Data []byte } }
					if err != nil || json.Unmarshal(m.Data, &answer) != nil {
						t.Fatal(m, err)
					}
					if answer.Message == nil {
						return all
					}
					all = append(all, string(answer.Message.Data))
				}
			}
			old := begin(t, c.from)
			api(t, old, "STREAM.CREATE.A", object{"name": "A"}, nil)
			api(t, old, "STREAM.CREATE.ALL", json.RawMessage(sum), nil)
			send(t, old, "A", "x", "x", "x")
			harness.Poll(t, "all is copied", func() bool { return len(messages(old)) == 3 })
			server := harness.Start(t, harness.Peregrine, "-js", "-sd", t.TempDir())
			nc, renewed := harness.Connect(t, server), len(c.restore) == 1
			if renewed {
				api(t, nc, "STREAM.CREATE.A", object{"name": "A"}, nil)
				send(t, nc, "A", "x", "x", "x")
			}
			for _, name := range c.restore {
				config, archive := backup(t, old, name)
				restore(t, nc, name, config, archive)
			}
			send(t, nc, "A", "last")
			got := ""
			harness.Poll(t, "the last message is copied", func() bool {
				got = strings.Join(messages(nc), " ")
				return strings.HasSuffix(got, "last")
			})
			if got != c.want {
				t.Errorf("messages %s, want %s", got, c.want)
			}
			if renewed {
				server.Await(`source stream "A" for stream '\$G > ALL' was recreated`)
			}
		})
	}
}
