package bench

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

const groupTraffic = "production traffic"

var trafficScenarios = []*Scenario{
	traffic{subjects: 1000}.scenario("long", "long subjects"),
	traffic{subjects: 200_000}.scenario("unique", "200,000 long subjects"),
	traffic{subjects: 1000, header: plainHeader}.scenario("header", "two headers"),
	traffic{subjects: 1000, header: traceHeader}.scenario("otel", "OpenTelemetry's traceparent"),
	traffic{subjects: 1000, reply: true}.scenario("reply", "reply subjects"),
	traffic{subjects: 1000, queue: true}.scenario("queue", "a queue group"),
	traffic{subjects: 1000, permissions: true}.scenario("permissions", "permissions"),
	traffic{subjects: 1000, header: traceHeader, reply: true, queue: true, permissions: true}.
		scenario("all", "traceparent, replies, a queue group and permissions"),
	{Name: "traffic-4k", Title: "1 → 1, 4 KiB", Main: "cpu_us_per_msg", Group: groupTraffic,
		Doc: "One publisher, one subscriber, one subject.", run: shape{groups: 1, pubs: 1, subs: 1, payload: 4 << 10}.run},
	storedTraffic("ids", "128 B with message IDs", contents{payload: 128, ids: true}),
	storedTraffic("otel", "128 B with traceparent", contents{payload: 128, header: headerLines(traceHeader, 1, 1)}),
	storedTraffic("200k", "128 B on 200,000 subjects", contents{payload: 128, numbered: true, numbers: 200_000}),
	storedTraffic("4k", "4 KiB", contents{payload: 4 << 10}),
}

func storedTraffic(name, title string, what contents) *Scenario {
	return &Scenario{Name: "traffic-js-" + name, Title: "async publish, " + title, Main: "cpu_us_per_msg", Group: groupTraffic,
		Sync: syncDefaults, Doc: "One publisher with up to 1,000 messages that are not acknowledged.",
		run: storing{pubs: 1, window: 1000, payload: what.payload, streams: 1, what: what}.run}
}

// The two header names have the same length, so a difference is the cost of the name alone.
const (
	plainHeader = "Correlation"
	traceHeader = "traceparent"
)

// headerLines returns a content type, and the context of a trace that is not sampled.
func headerLines(name string, trace, span uint64) string {
	return fmt.Sprintf("Content-Type: application/json\r\n%s: 00-%032x-%016x-00\r\n", name, trace, span)
}

const trafficConfig = `authorization { users: [{user: app, password: bench, permissions: {
  publish: ["orders.>", "billing.*.events", "_INBOX.>"], subscribe: ["orders.>", "_INBOX.>"]}}] }
`

// traffic is one publisher and one subscriber with messages like those of an application: subjects of 35 to 62 bytes in random order,
// and payloads of 64 to 191 bytes.
type traffic struct {
	subjects                  int
	header                    string // name of the second header; "": no headers
	reply, queue, permissions bool
}

func (t traffic) scenario(name, title string) *Scenario {
	s := &Scenario{Name: "traffic-" + name, Title: "1 → 1 with " + title, Main: "cpu_us_per_msg", Group: groupTraffic, run: t.run,
		Doc: "Subjects of 35 to 62 bytes in random order, and payloads of 64 to 191 bytes."}
	if t.permissions {
		s.Config = trafficConfig
	}
	return s
}

func (t traffic) run(r *run) error {
	const deliveryMax = 512 // bytes
	f := r.newFlow(r.Window / deliveryMax)
	root := "orders" + r.target.scope
	dial, subscriptions := r.dial, "SUB "+root+".> 1\r\n"
	if t.permissions {
		dial = func() (*conn, error) { return r.dialAs(login{user: "app", pass: "bench"}) }
	}
	if t.queue { // both members are on one connection, so the order stays exact
		subscriptions = "SUB " + root + ".> workers 1\r\nSUB " + root + ".> workers 2\r\n"
	}
	subscriber, err := dial()
	if err != nil {
		return err
	}
	in := &frames{mixed: true, headers: len(t.head(0, 0)), order: orderExactly, next: make([]uint64, 1), done: f}
	if err := r.listen(subscriber, []byte(subscriptions), in); err != nil {
		return err
	}
	c, err := dial()
	if err != nil {
		return err
	}
	return r.repeat(c, t.blocks(r.random(), root), f)
}

// head returns the header block of a message. All have the same length.
func (t traffic) head(trace, span uint64) string {
	if t.header == "" {
		return ""
	}
	return "NATS/1.0\r\n" + headerLines(t.header, trace, span) + "\r\n"
}

func (t traffic) blocks(rnd *rand.Rand, root string) []*block {
	regions, events := []string{"eu-west-1", "us-east-2", "ap-southeast-1"}, []string{"created", "paid", "shipment.label-printed", "updated"}
	return encodeBlocks(max(2*t.subjects, 1<<14), func(dst []byte) ([]byte, int) {
		k, size, reply := rnd.IntN(t.subjects), 64+rnd.IntN(128), ""
		subject := fmt.Sprintf("%s.%s.tenant-%d.%x.%s", root, regions[k%3], k%97, uint32(k)*2654435761>>(k%4*4), events[k%4])
		if t.reply {
			reply = fmt.Sprintf("_INBOX.%022d.%08x", 0, rnd.Uint32())
		}
		head := t.head(rnd.Uint64(), rnd.Uint64())
		if head == "" {
			return pubFrame(dst, subject, reply, size), size
		}
		subjects := strings.TrimSpace(subject + " " + reply)
		return fmt.Appendf(dst, "HPUB %s %d %d\r\n%s%s\r\n", subjects, len(head), len(head)+size, head, strings.Repeat("x", size)), size
	})
}
