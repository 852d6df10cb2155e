package jetstream

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/budget"
)

// newSmallCore returns a server with 2 MiB for its state, and with a stream S.
func newSmallCore(t *testing.T, cfg api.StreamConfig) (*testCore, vfs.FS) {
	c, disk := newTestCore(t, 1), simfs.NewMem()
	c.options = &Options{Shards: 1, ServerName: "small", MaxPayload: 1 << 20, MaxPending: 64 << 20, MaxMemory: 1 << 30, MaxStorage: 1 << 30,
		MemoryLimit: 16 << 20}
	c.limits = Unlimited()
	c.start(disk)
	t.Cleanup(c.stop)
	cfg.Name, cfg.Subjects = "S", []string{"s.>"}
	c.create(cfg)
	return c, disk
}

// longName returns a name that shares little with the others.
func longName(i int) string { return fmt.Sprintf("%d-%s", i, strings.Repeat("x", 8000)) }

// untilRefused repeats a request until it is refused for lack of memory, and returns the number of successes.
func (c *testCore) untilRefused(kind budget.Kinds, request func(i int) *testMessage) int {
	c.t.Helper()
	for i := range 2000 {
		if m := request(i); strings.Contains(m.Payload, `"error"`) {
			want := fmt.Sprintf(`"err_code":10023,"description":"insufficient resources: server \"small\" has no memory for more %v"`, kind)
			if !strings.Contains(m.Payload, want) {
				c.t.Fatalf("request %d: %.300s", i, m.Payload)
			}
			return i
		}
	}
	c.t.Fatalf("%v are never refused: %+v", kind, c.js.Load().budget.Status())
	return 0
}

func (c *testCore) accepts(subject, payload string, headers ...string) {
	c.t.Helper()
	if m := c.ask(subject, payload, headers...); strings.Contains(m.Payload, `"error"`) || m.Payload == "" {
		c.t.Fatalf("%.60s: %s %.300s", subject, m.Header, m.Payload)
	}
}

// turn returns when the shard has completed the step of an earlier request.
func (c *testCore) turn() { c.accepts(apiPrefix+"STREAM.INFO.S", "") }

func TestSubjectsHaveABudget(t *testing.T) {
	c, disk := newSmallCore(t, api.StreamConfig{})
	publish := func(i int) *testMessage { return c.ask("s."+longName(i), "m") }
	n := c.untilRefused(budget.Subjects, publish)
	if n < 200 {
		t.Errorf("only %d subjects were accepted", n)
	}
	c.stop()
	c.start(disk)
	c.turn()
	if more := c.untilRefused(budget.Subjects, func(i int) *testMessage { return publish(n + i) }); more > n/4 {
		t.Errorf("%d more subjects after a restart", more)
	}

	c.accepts("s."+longName(0), "a known subject", "Nats-Msg-Id: 1")
	c.accepts(apiPrefix+"STREAM.MSG.GET.S", `{"seq":1}`)
	c.accepts(apiPrefix+"CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C"}}`)
	c.accepts(apiPrefix+"CONSUMER.MSG.NEXT.S.C", "1")
	c.accepts(apiPrefix+"STREAM.PURGE.S", `{"keep":100}`)
	c.turn()
	c.accepts("s.new", "after the purge")

	// A stream at its limit loses a subject for each new one.
	c.create(api.StreamConfig{Name: "RING", Subjects: []string{"ring.*"}, MaxMsgs: 1})
	c.accepts("ring.1", "m")
	c.untilRefused(budget.Subjects, publish)
	c.accepts("ring.2", "m")

	c.accepts(apiPrefix+"STREAM.DELETE.S", "")
	c.accepts(apiPrefix+"STREAM.INFO.RING", "")
	c.accepts(apiPrefix+"STREAM.INFO.RING", "")
	if s := c.js.Load().budget.Status(); s.State.Sum() != 0 {
		t.Errorf("state is left: %+v", s)
	}
}

func TestMessageIDsHaveABudget(t *testing.T) {
	c, _ := newSmallCore(t, api.StreamConfig{DuplicateWindow: time.Hour})
	c.untilRefused(budget.IDs, func(i int) *testMessage { return c.ask("s.x", "m", "Nats-Msg-Id: "+longName(i)) })
	c.accepts("s.x", "a duplicate", "Nats-Msg-Id: "+longName(0))
	c.accepts("s.y", "without an id")
}

func TestConsumersHaveABudget(t *testing.T) {
	c, _ := newSmallCore(t, api.StreamConfig{})
	create := func(i int) *testMessage {
		return c.ask(fmt.Sprint(apiPrefix, "CONSUMER.CREATE.S.C", i),
			fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":"C%d","metadata":{"a":%q}}}`, i, longName(0)))
	}
	n := c.untilRefused(budget.Consumers, create)
	if m := create(0); strings.Contains(m.Payload, `"error"`) {
		t.Errorf("an existing consumer: %s", m.Payload)
	}
	for i := range n / 4 {
		c.accepts(fmt.Sprint(apiPrefix, "CONSUMER.DELETE.S.C", i), "")
	}
	if m := create(n); strings.Contains(m.Payload, `"error"`) {
		t.Errorf("after deletions: %s", m.Payload)
	}
}

func TestTimersAndPendingMessagesHaveABudget(t *testing.T) {
	c, _ := newSmallCore(t, api.StreamConfig{AllowMsgTTL: true})
	b := c.js.Load().budget
	b.Keep(budget.Timers, b.Status().Limit-4<<10)
	n := c.untilRefused(budget.Timers, func(int) *testMessage { return c.ask("s.x", "m", "Nats-TTL: 1h") })
	if n < 100 {
		t.Fatalf("only %d messages were accepted", n)
	}
	c.accepts("s.x", "without a TTL")

	b.Keep(budget.Pending, b.Status().Limit)
	c.accepts(apiPrefix+"CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit"}}`)
	in := c.inbox("pulled")
	defer in.leave()
	c.publish(0, apiPrefix+"CONSUMER.MSG.NEXT.S.C", in.subject, "10")
	for range 3 {
		m := in.next()
		var info api.ConsumerInfo
		if err := c.call("CONSUMER.INFO.S.C", nil, &info); err != nil || info.NumAckPending != 1 {
			t.Fatalf("%d pending messages, %v", info.NumAckPending, err)
		}
		c.publish(0, m.Reply, "", "")
	}
}

func TestSchedulesHaveABudget(t *testing.T) {
	c, _ := newSmallCore(t, api.StreamConfig{AllowMsgSchedules: true})
	b := c.js.Load().budget
	b.Keep(budget.Timers, b.Status().Limit-16<<10)
	n := c.untilRefused(budget.Timers, func(i int) *testMessage {
		return c.ask(fmt.Sprint("s.", i), "m", "Nats-Schedule: @every 1h", "Nats-Schedule-Target: s.target")
	})
	if n < 50 {
		t.Fatalf("only %d schedules were accepted", n)
	}
	c.accepts("s.target", "without a schedule")
}

func TestWaitingPullsHaveABudget(t *testing.T) {
	c, _ := newSmallCore(t, api.StreamConfig{})
	for _, name := range []string{"C", "OTHER"} {
		c.accepts(apiPrefix+"CONSUMER.CREATE.S."+name, `{"stream_name":"S","config":{"durable_name":"`+name+`"}}`)
	}
	in := c.inbox("pulled")
	defer in.leave()
	const requests = 30
	for range requests {
		c.publish(0, apiPrefix+"CONSUMER.MSG.NEXT.S.C", in.subject, `{"batch":1,"group":"`+strings.Repeat("g", 100_000)+`"}`)
	}
	if m := in.next(); !strings.Contains(m.Header, "409 Exceeded MaxWaiting - the server has no memory for more waiting pull requests") {
		t.Fatalf("%q", m.Header)
	}
	var info api.ConsumerInfo
	if err := c.call("CONSUMER.INFO.S.C", nil, &info); err != nil || info.NumWaiting < requests/2 || info.NumWaiting >= requests {
		t.Fatalf("%d requests wait, %v", info.NumWaiting, err)
	}

	other := c.inbox("other")
	defer other.leave()
	for range 2 {
		c.publish(0, apiPrefix+"CONSUMER.MSG.NEXT.S.OTHER", other.subject, "1")
	}
	for range 2 {
		c.accepts("s.x", "m")
		if m := other.next(); m.Payload != "m" {
			t.Fatalf("another consumer gets %q", m.Header)
		}
	}
	c.accepts(apiPrefix+"CONSUMER.DELETE.S.C", "")
	if s := c.js.Load().budget.Status(); s.Refused != 0 || s.State.Sum() > 16<<10 {
		t.Errorf("state is left: %+v", s)
	}
}
