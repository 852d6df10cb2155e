package leafnodes

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// TestQueueOverBrokenLine has the hub source work queues of a leaf node over a line that drops its
// bytes for a while and then closes. Each message arrives once and in order, and leaves its queue.
// With SOAK=1 each pair of servers has 200 outages.
func TestQueueOverBrokenLine(t *testing.T) {
	t.Parallel()
	lines, outages, longest := 1, 2, 1500*time.Millisecond
	if os.Getenv("SOAK") != "" {
		lines, outages, longest = 10, 20, 5*time.Second
	}
	seed := harness.Seed(t)
	for n, of := range [][2]harness.Seat{{harness.Peregrine, harness.Peregrine}, {harness.Peregrine, harness.Reference},
		{harness.Reference, harness.Peregrine}} {
		for line := range lines {
			t.Run(fmt.Sprintf("hub %s edge %s %d", of[0], of[1], line), func(t *testing.T) {
				t.Parallel()
				if of[0] == harness.Reference && lines == 1 {
					survive(t, of, rand.New(rand.NewPCG(seed, 0)), 1, 0) // its sources may rest for 40 s after a second outage
					return
				}
				survive(t, of, rand.New(rand.NewPCG(seed, uint64(n*lines+line))), outages, longest)
			})
		}
	}
}

func survive(t *testing.T, of [2]harness.Seat, random *rand.Rand, outages int, longest time.Duration) {
	s := settings{hub: `jetstream { domain: hub, store_dir: "STORE" }`, leaf: `jetstream { domain: edge, store_dir: "STORE" }`}
	line := harness.NewWire(t, "", false)
	s.hubLeafNodes = fmt.Sprintf("advertise: %q", line.Addr) // else the leaf node finds a way around the line
	hubServer, port := startHub(t, of[0], s)
	line.Lead(port)
	hub, edge := harness.Connect(t, hubServer), harness.Connect(t, startLeaf(t, of[1], "edge", s, line.Addr))
	harness.Heard(t, hub, edge)
	api(t, edge, "STREAM.CREATE.OUT", `{"name":"OUT","subjects":["out"],"retention":"workqueue"}`)
	api(t, hub, "STREAM.CREATE.IN", `{"name":"IN","sources":[{"name":"OUT","external":{"api":"$JS.edge.API"}}]}`)
	sent := 0
	publish := func(n int) {
		for ; n > 0; n-- {
			sent++
			if m, err := edge.Request("out", fmt.Append(nil, sent), harness.Patience); err != nil || strings.Contains(string(m.Data), "error") {
				t.Fatalf("message %d: %+v %v", sent, m, err)
			}
		}
	}
	// arrived waits until the hub has all messages. An empty queue shows at once that they will never come.
	arrived := func() {
		poll.Until(t, 2*harness.Patience, fmt.Sprintf("the hub has %d messages", sent), func() bool {
			time.Sleep(harness.Quiet) // many lines share few processors
			queued, copied := api(t, edge, "STREAM.INFO.OUT", "").State.Messages, api(t, hub, "STREAM.INFO.IN", "").State.Messages
			if queued+copied < sent {
				t.Fatalf("of %d messages, the queue has %d and the hub %d", sent, queued, copied)
			}
			return copied >= sent
		})
	}
	emptied := func() {
		harness.Poll(t, "the queue is empty", func() bool {
			time.Sleep(harness.Quiet)
			return api(t, edge, "STREAM.INFO.OUT", "").State.Messages == 0
		})
	}
	publish(1)
	arrived()
	for n := range outages {
		publish(random.IntN(10))
		line.Drops.Store(true)
		publish(200)
		time.Sleep(time.Duration(random.Int64N(int64(longest) + 1))) // the length of the outage
		opened := line.Opened.Load()
		line.Drops.Store(false)
		line.Cut(0)
		harness.Poll(t, "the leaf node connects again", func() bool { return line.Opened.Load() > opened })
		publish(random.IntN(2))
		switch next := random.IntN(4); {
		case n == outages-1 || next == 0:
			arrived()
			emptied()
		case next == 1 && of[0] == harness.Peregrine: // a source of nats-server may then rest for minutes
			time.Sleep(time.Duration(random.Int64N(int64(longest) + 1))) // the next outage meets the source while it recovers
		default:
			arrived()
		}
	}
	if n := api(t, hub, "STREAM.INFO.IN", "").State.Messages; n != sent {
		t.Fatalf("the hub has %d of %d messages", n, sent)
	}
	for seq := 1; seq <= sent; seq++ {
		if got := stored(t, hub, "IN", seq); got != fmt.Sprint(seq) {
			t.Fatalf("message %d is %q", seq, got)
		}
	}
}

// stored returns the payload of a message.
func stored(t *testing.T, nc *nats.Conn, stream string, seq int) string {
	t.Helper()
	m, err := nc.Request("$JS.API.STREAM.MSG.GET."+stream, fmt.Appendf(nil, `{"seq":%d}`, seq), harness.Patience)
	if err != nil {
		t.Fatal(err)
	}
	var answer struct{ Message struct{ Data []byte } }
	if err := json.Unmarshal(m.Data, &answer); err != nil {
		t.Fatal(err)
	}
	return string(answer.Message.Data)
}

// TestInterestPrecedesJetStream reads the hub's trace of a leaf node with many loops. The hub hears of
// the reply subject of a mirror's request before the request, and of the subject of a new stream before
// the answer to its creation. Otherwise the hub would drop what follows.
func TestInterestPrecedesJetStream(t *testing.T) {
	t.Parallel()
	s := settings{
		hub:  `jetstream { domain: hub, store_dir: "STORE" }` + "\ntrace: true",
		leaf: `jetstream { domain: edge, store_dir: "STORE" }` + "\nperegrine { loops: 16 }",
	}
	hubServer, port := startHub(t, harness.Reference, s)
	hub, edge := harness.Connect(t, hubServer), harness.Connect(t, startLeaf(t, harness.Peregrine, "edge", s, port))
	harness.Heard(t, hub, edge)
	harness.Heard(t, edge, hub)
	api(t, hub, "STREAM.CREATE.S", `{"name":"S","storage":"memory"}`)
	const streams = 100
	for n := range streams {
		api(t, edge, fmt.Sprint("STREAM.CREATE.M", n),
			fmt.Sprintf(`{"name":"M%d","storage":"memory","mirror":{"name":"S","external":{"api":"$JS.hub.API"}}}`, n))
		name := fmt.Sprint("N", n)
		if _, err := hub.Request("$JS.edge.API.STREAM.CREATE."+name, fmt.Appendf(nil, `{"name":%q,"storage":"memory"}`, name),
			harness.Patience); err != nil {
			t.Fatal(err)
		}
		if _, err := hub.Request(name, nil, harness.Patience); err != nil {
			t.Errorf("a message for the new stream %s: %v", name, err)
		}
	}
	const request = `<<- \[[LH]MSG \S+\.CONSUMER\.CREATE\.S (\$JSC\.R\.\w+)`
	hubServer.AwaitCount(request, streams)
	asks, listens := regexp.MustCompile(request), regexp.MustCompile(`<<- \[LS\+ (\$JSC\.R\.\w+)`)
	known, early := map[string]bool{}, 0
	for _, line := range hubServer.Log.Lines() {
		if m := listens.FindStringSubmatch(line); m != nil {
			known[m[1]] = true
		} else if m := asks.FindStringSubmatch(line); m != nil && !known[m[1]] {
			early++
		}
	}
	if early > 0 {
		t.Errorf("%d of %d requests came before the interest in their answers", early, streams)
	}
}
