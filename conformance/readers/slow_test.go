package readers

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

const (
	largeSize = 200_000
	// patient servers close a reader only for its backlog.
	patient = "max_pending: 2MB\nwrite_deadline: 120s\n"
)

// fill publishes n large messages that do not compress.
func (q *queue) fill(t *testing.T, subject string, n int) {
	t.Helper()
	payload := make([]byte, largeSize)
	for range n {
		rand.Read(payload)
		_, err := q.nc.Request(subject, payload, harness.Patience)
		harness.Must(t, err)
	}
}

// readLarge reads up to the next large message, and returns the fields of its line.
func (w *worker) readLarge() []string {
	w.t.Helper()
	for {
		line, err := w.In.ReadString('\n')
		harness.Must(w.t, err)
		fields := strings.Fields(line)
		switch fields[0] {
		case "PING":
			w.Send("PONG\r\n")
		case "MSG", "HMSG":
			size := number(w.t, fields[len(fields)-1])
			_, err := io.CopyN(io.Discard, w.In, int64(size+2))
			harness.Must(w.t, err)
			if size >= largeSize/2 {
				return fields
			}
		}
	}
}

func startWith(t *testing.T, config string) (*harness.Server, *queue) {
	server := harness.Start(t, harness.Peregrine, "-js", "-sd", t.TempDir(), "-c", harness.File(t, "server.conf", config+accounts))
	q := &queue{nc: harness.Connect(t, server, nats.UserInfo("admin", "p"))}
	q.request(t, "STREAM.CREATE.S", `{"name":"S","storage":"memory","allow_direct":true}`)
	return server, q
}

// The reader takes nothing while the stream grows far beyond max_pending. The consumer waits for it, and serves another worker meanwhile.
func TestConsumerWaitsForItsReader(t *testing.T) {
	t.Parallel()
	const n = 200
	linked := startLinked(t, patient+accounts)
	cluster := harness.StartCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 3, Config: patient + accounts})
	for i, c := range []struct {
		behind, user string
		push         bool
	}{
		{"hub", "own", false}, {"hub", "own", true}, {"hub", "importer", false}, {"hub", "importer", true},
		{"route", "own", false}, {"route", "own", true}, {"gateway", "own", false}, {"leaf", "own", true},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			name := fmt.Sprint("S", i)
			home, at := linked["hub"], linked[c.behind]
			if at == nil {
				home = cluster.Servers[0]
			}
			q := &queue{nc: harness.Connect(t, home, nats.UserInfo("admin", "p"))}
			info := q.request(t, "STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"storage":"memory"}`, name))
			defer q.request(t, "STREAM.DELETE."+name, "")
			if at == nil {
				_, leader, _ := strings.Cut(info, `"leader":"n`)
				at = cluster.Servers[(number(t, leader[:1])+1)%3]
			}
			inbox, settings := "in."+name, ""
			if c.push {
				inbox = "push." + name
				settings = fmt.Sprintf(`,"deliver_subject":%q`, inbox)
			}
			q.request(t, "CONSUMER.CREATE."+name+".C",
				fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":"C","ack_policy":"none"%s}}`, name, settings))
			other := harness.Connect(t, at, nats.UserInfo("admin", "p"))
			harness.Heard(t, other, q.nc)
			w := connectWorker(t, at, c.user, false, nil)
			w.Send("SUB %s 1\r\n", inbox)
			next := "$JS.API.CONSUMER.MSG.NEXT." + name + ".C"
			if c.user == "importer" {
				w.Send("PUB next.%s.C %s 3\r\n%d\r\n", name, inbox, n)
			} else if !c.push {
				w.Send("PUB %s %s 3\r\n%d\r\n", next, inbox, n)
			}
			q.fill(t, name, 1)
			w.readLarge()
			q.fill(t, name, n-1)
			var state nats.ConsumerInfo
			harness.Must(t, json.Unmarshal([]byte(q.request(t, "CONSUMER.INFO."+name+".C", "")), &state))
			if state.NumPending == 0 {
				t.Fatal("the consumer has not waited")
			}
			taken := 0
			if !c.push {
				m, err := other.Request(next, nil, harness.Patience)
				harness.Must(t, err)
				taken = parseDelivery(t, m.Reply).stream
			}
			for seq := 2; seq <= n; seq++ {
				if seq == taken {
					continue
				}
				if got := parseDelivery(t, w.readLarge()[3]); got.stream != seq {
					t.Fatalf("got %+v, want message %d", got, seq)
				}
			}
		})
	}
}

func TestManyConsumersShareASlowConnection(t *testing.T) {
	t.Parallel()
	const consumers, n = 100, 5
	server, q := startWith(t, patient)
	q.fill(t, "S", n)
	w := connectWorker(t, server, "own", false, nil)
	for i := range consumers {
		w.Send("SUB push.%d %[1]d\r\n", i)
	}
	w.flush()
	var last nats.ConsumerInfo
	for i := range consumers {
		name := fmt.Sprint("C", i)
		q.request(t, "CONSUMER.CREATE.S."+name,
			fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":%q,"ack_policy":"none","deliver_subject":"push.%d"}}`, name, i))
		harness.Must(t, json.Unmarshal([]byte(q.request(t, "CONSUMER.INFO.S."+name, "")), &last))
	}
	if last.NumPending != n {
		t.Errorf("the last consumer has %d messages left, want all %d", last.NumPending, n)
	}
	for range consumers * n {
		w.readLarge()
	}
}

func TestQueueGroupAvoidsItsSlowMember(t *testing.T) {
	t.Parallel()
	const n = 200
	server, q := startWith(t, patient)
	q.request(t, "CONSUMER.CREATE.S.C",
		`{"stream_name":"S","config":{"durable_name":"C","ack_policy":"none","deliver_subject":"push.S","deliver_group":"g"}}`)
	slow := connectWorker(t, server, "own", false, nil)
	slow.Send("SUB push.S g 1\r\n")
	slow.flush()
	q.fill(t, "S", n)
	nc := harness.Connect(t, server, nats.UserInfo("own", "p"))
	fast := harness.Subscribe(t, nc, "push.S", "g")
	harness.Poll(t, "the other member takes the rest", func() bool {
		return strings.Contains(q.request(t, "CONSUMER.INFO.S.C", ""), `"num_pending":0`)
	})
	harness.Flush(t, nc)
	for want, got := n+1, 0; want <= n+10; want++ {
		q.fill(t, "S", 1)
		for got < want {
			m, err := fast.NextMsg(harness.Patience)
			harness.Must(t, err)
			got = parseDelivery(t, m.Reply).stream
		}
	}
	slow.readLarge()
}

func TestGetsAndSnapshotsKeepTheirReader(t *testing.T) {
	t.Parallel()
	const gets, batch = 20, 8
	server, q := startWith(t, patient)
	q.fill(t, "S", 100)
	w := connectWorker(t, server, "own", false, nil)
	w.Send("SUB in.* 1\r\n")
	for i := range gets {
		body := fmt.Sprintf(`{"seq":1,"batch":%d}`, batch)
		w.Send("PUB $JS.API.DIRECT.GET.S in.%d %d\r\n%s\r\n", i, len(body), body)
		_, err := q.nc.Request("$JS.API.DIRECT.GET.S", []byte(`{"seq":1}`), harness.Patience) // it does not wait for the batches
		harness.Must(t, err)
	}
	for range gets * batch {
		w.readLarge()
	}

	const chunks = 100
	witness := harness.Subscribe(t, q.nc, "in.snapshot", "")
	q.request(t, "STREAM.SNAPSHOT.S", `{"deliver_subject":"in.snapshot","window_size":32000000}`)
	for range chunks {
		_, err := witness.NextMsg(harness.Patience)
		harness.Must(t, err)
	}
	for range chunks {
		w.readLarge()
	}
}

// The backlog takes several write deadlines to read. Then the reader stops.
func TestSteadyReaderStaysAndStoppedReaderGoes(t *testing.T) {
	t.Parallel()
	server, q := startWith(t, "write_deadline: 1s\n")
	q.fill(t, "S", 150)
	q.request(t, "CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"none"}}`)
	w := connectWorker(t, server, "own", false, nil)
	w.Send("SUB in 1\r\nPUB $JS.API.CONSUMER.MSG.NEXT.S.C in 3\r\n150\r\n")
	line := time.NewTicker(50 * time.Millisecond) // 4 MB/s
	defer line.Stop()
	for range 60 {
		<-line.C
		w.readLarge()
	}
	if server.Log.Count("Slow Consumer") > 0 {
		t.Fatal("the reader was closed while it was reading")
	}
	server.Await("Slow Consumer Detected: WriteDeadline")
}
