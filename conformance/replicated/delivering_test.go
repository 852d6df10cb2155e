package replicated

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/stall"
)

// activity returns the figures and times of a consumer that all leaders must show alike.
func (c *client) activity(consumer string) string {
	c.Helper()
	a := c.about(consumer)
	text, err := json.Marshal([]any{a.Delivered, a.AckFloor, a.AckPending, a.Redelivered, a.Pending})
	c.must(err)
	c.equal("2", strings.Count(string(text), "last_active"))
	return string(text)
}

// busyConsumer makes the consumer C with an acknowledged, a redelivered and an undelivered message.
func (c *client) busyConsumer() (activity string) {
	c.Helper()
	c.create("")
	c.durable("C", "")
	c.fill(3, "a")
	c.take("C", 1)
	c.settle(c.next("C"), "-NAK")
	c.equal("2", c.next("C").count)
	return c.activity("C")
}

// pushed returns the next delivery of a push consumer.
func (c *client) pushed(sub *nats.Subscription) delivery {
	c.Helper()
	m := c.receive(sub)
	meta, err := m.Metadata()
	c.must(err)
	return delivery{m, meta.Sequence.Stream, meta.NumDelivered}
}

// noMore checks that nothing has arrived, although the stream's leader has answered a later request.
func (c *client) noMore(sub *nats.Subscription) {
	c.Helper()
	c.info()
	if m, err := sub.NextMsg(0); !errors.Is(err, nats.ErrTimeout) {
		c.Fatalf("got %+v, %v", m, err)
	}
}

var delivering = []behaviour{
	{"consumers with one replica announce their leader", func(c *client) {
		for _, s := range []*client{c, c.sibling("single")} {
			events := s.listen("$JS.EVENT.ADVISORY.CONSUMER.LEADER_ELECTED.§.C", "")
			s.create(map[bool]string{false: `"num_replicas":1`}[s == c])
			s.durable("C", `"num_replicas":1`)
			var event struct{ Consumer, Leader string }
			c.must(json.Unmarshal(s.receive(events).Data, &event))
			c.equal("C true", event.Consumer, event.Leader != "")
		}
	}},
	{"each leader has the same positions and times", func(c *client) {
		want := c.busyConsumer()
		for i := range 3 {
			c.lead(theConsumer, i)
			c.equal(want, c.activity("C"))
		}
	}},
	{"an ack from before the stream was recreated moves nothing", func(c *client) {
		c.create("")
		c.durable("C", "")
		c.fill(2, "a")
		c.next("C")
		old := c.next("C")
		c.api("STREAM.DELETE.§", "")
		c.create("")
		c.durable("C", "")
		c.fill(2, "a")
		c.must(c.nc.Publish(old.Reply, []byte("+ACK")))
		c.equal("[1]", c.take("C", 1))
		c.move(theConsumer)
		c.equal("[2]", c.take("C", 1))
	}},
	{"a raised max_deliver counts only for new messages", func(c *client) {
		c.create("")
		c.durable("C", `"max_deliver":2`)
		c.fill(1, "a")
		c.settle(c.next("C"), "-NAK")
		c.settle(c.next("C"), "-NAK")
		c.await("no pending message", func() error { c.dry("C"); return c.differs("0", c.about("C").AckPending) })
		c.durable("C", `"max_deliver":3`)
		c.move(theConsumer)
		c.fill(1, "a")
		for i := range 3 {
			d := c.next("C")
			c.equal(fmt.Sprint(2, i+1), d.seq, d.count)
			c.settle(d, "-NAK")
		}
	}},
	{"expired and displaced messages leave the pending list", func(c *client) {
		c.create(`"max_msgs":2`)
		c.durable("C", "")
		c.fill(2, "a")
		displaced, expired := c.next("C"), c.next("C")
		c.fill(1, "a")
		c.await("one pending message", func() error { return c.differs("1", c.about("C").AckPending) })
		c.update(`"max_age":100000000,"duplicate_window":100000000`)
		c.move(theConsumer)
		c.await("no pending message", func() error { return c.differs("0", c.about("C").AckPending) })
		c.settle(displaced, "+ACK")
		c.settle(expired, "+ACK")
	}},
	{"the next leader keeps the step of a back-off", func(c *client) {
		c.create("")
		c.expect(10116, c.consumer("C", `"max_deliver":1,"backoff":[1000000000,2000000000]`))
		c.durable("C", `"max_deliver":5,"backoff":[100000000,3600000000000]`)
		c.fill(1, "a")
		c.equal("1 2", c.next("C").count, c.next("C").count)
		c.move(theConsumer)
		c.equal("408", c.ending(c.pull("C", `{"batch":1,"expires":500000000}`))[:3])
	}},
	{"num_pending is right at once, during publishing and after a purge", func(c *client) {
		c.create("")
		var wg sync.WaitGroup
		writer := c.beside()
		wg.Go(func() { writer.flood(600, "") })
		for i := range 10 {
			before := c.info().State.Msgs
			pending := uint64(c.durable(fmt.Sprint("C", i), "").Pending)
			c.equal("true true", before <= pending, pending <= c.info().State.Msgs)
		}
		wg.Wait()
		c.equal("300", c.durable("ODD", `"filter_subject":"§.odd"`).Pending)
		c.api("STREAM.PURGE.§", `{"filter":"§.odd","keep":7}`)
		c.equal("7 307", c.durable("FEW", `"filter_subject":"§.odd"`).Pending, c.durable("ALL", "").Pending)
	}},
	{"a push consumer is bound behind a route, also after a failed delivery", func(c *client) {
		c.create("")
		c.equal("false", c.durable("C", `"deliver_subject":"push.§"`).PushBound)
		far := c.beside()
		stays, leaves := far.listen("push.§", ""), far.listen("push.§", "")
		c.await("the binding", func() error { return c.differs("true", c.about("C").PushBound) })
		c.must(leaves.Unsubscribe())
		c.fill(1, "a")
		c.equal("1 true", c.pushed(stays).seq, c.about("C").PushBound)
		c.must(stays.Unsubscribe())
		c.await("the end of the binding", func() error { return c.differs("false", c.about("C").PushBound) })
	}},
	{"plain subscribers do not start a deliver group", func(c *client) {
		c.create("")
		plain := c.listen("push.§", "")
		c.durable("C", `"deliver_subject":"push.§","deliver_group":"workers"`)
		c.fill(6, "a")
		c.equal("false 6", c.about("C").PushBound, c.about("C").Pending)
		c.noMore(plain)
		c.must(plain.Unsubscribe())
		all := make(chan *nats.Msg, 100)
		for _, i := range c.cluster.All() {
			_, err := c.via(i).nc.ChanQueueSubscribe(c.expand("push.§"), "workers", all)
			c.must(err)
		}
		c.stands("C", position{delivered: 6, ackFloor: 0, unacked: 6, pending: 0})
		c.await("six deliveries", func() error { return c.differs("6", len(all)) })
	}},
	{"updates of the deliver subject, ack_wait and the rate", func(c *client) {
		c.create("")
		first, second := c.listen("push.§.1", ""), c.listen("push.§.2", "")
		c.durable("C", `"deliver_subject":"push.§.1","rate_limit_bps":8`)
		c.fill(1, "a")
		c.settle(c.pushed(first), "+ACK")
		c.must(first.Unsubscribe()) // a bound consumer keeps its subject
		c.await("the end of the binding", func() error { return c.differs("false", c.about("C").PushBound) })
		c.durable("C", `"deliver_subject":"push.§.2","ack_wait":200000000`)
		c.publish("a", strings.Repeat("x", 100_000))
		for want := uint64(1); want <= 2; want++ {
			d := c.pushed(second)
			c.equal("2 true", d.seq, d.count >= want)
		}
	}},
	{"more updates that are refused", func(c *client) {
		c.create("")
		const push = `"deliver_subject":"push.§","idle_heartbeat":1000000000,`
		const bySequence, byTime = `"deliver_policy":"by_start_sequence","opt_start_seq":`, `"deliver_policy":"by_start_time","opt_start_time":`
		for i, change := range [][2]string{
			{bySequence + "1", bySequence + "2"},
			{byTime + `"2020-01-01T00:00:00Z"`, byTime + `"2021-01-01T00:00:00Z"`},
			{push + `"flow_control":false`, push + `"flow_control":true`},
			{push + `"flow_control":false`, push + `"idle_heartbeat":2000000000`},
		} {
			c.durable(fmt.Sprint("C", i), change[0])
			c.says(c.expect(10012, c.consumer(fmt.Sprint("C", i), change[1])), "can not be updated")
		}
	}},
	{"one advisory for each change of a pause", func(c *client) {
		c.create("")
		c.durable("C", "")
		events := c.listen("$JS.EVENT.ADVISORY.CONSUMER.PAUSE.§.C", "")
		expect := func(paused bool) {
			c.Helper()
			var event struct{ Paused bool }
			c.must(json.Unmarshal(c.receive(events).Data, &event))
			c.equal(fmt.Sprint(paused), event.Paused)
		}
		c.api("CONSUMER.PAUSE.§.C", `{"pause_until":"2100-01-01T00:00:00Z"}`)
		expect(true)
		c.move(theConsumer)
		c.api("CONSUMER.PAUSE.§.C", "")
		expect(false)
		c.move(theConsumer)
		c.api("CONSUMER.PAUSE.§.C", `{"pause_until":"`+time.Now().Add(3*time.Second).UTC().Format(time.RFC3339Nano)+`"}`)
		expect(true)
		expect(false)
		c.move(theConsumer)
		c.noMore(events)
	}},
	{"a consumer in memory has its state on each leader", func(c *client) {
		c.create("")
		c.equal("true", c.durable("C", `"mem_storage":true`).Config["mem_storage"])
		c.fill(3, "a")
		for i := range 3 {
			c.lead(theConsumer, i)
			c.equal(fmt.Sprint([]int{i + 1}), c.take("C", 1))
		}
	}},
	{"JetStream needs no connections of the account", func(c *client) {
		c = c.loggedIn("one_"+c.storage, 0)
		c.create("")
		mirror := c.sibling("m")
		mirror.create(c.expand(`"subjects":null,"mirror":{"name":"§"}`))
		c.durable("C", "")
		c.fill(1, "a")
		c.lead(theStream, 0)
		c.equal("[1]", c.take("C", 1))
		mirror.holds(extent{messages: 1, first: 1, last: 1})
		c.equal("0", c.nc.Stats().Reconnects)
	}},
}

var releasing = []behaviour{
	{"a new filter keeps new messages of its subject", func(c *client) {
		c.create(`"retention":"interest"`)
		c.durable("C", `"filter_subject":"§.a"`)
		c.fill(2, "a")
		c.durable("C", `"filter_subject":"§.b"`)
		c.move(theStream)
		c.fill(2, "a", "b")
		c.agree(extent{messages: 1, first: 4, last: 4})
	}},
	{"a source's acks release only its subjects in a work queue (ADR-60)", func(c *client) {
		c.create(`"retention":"workqueue","allow_msg_schedules":true,"allow_rollup_hdrs":true`)
		c.publish("plan", "", "Nats-Schedule: @at 2100-01-01T00:00:00Z", "Nats-Schedule-Target: §.a")
		c.fill(4, "a", "b")
		target := c.sibling("s")
		target.create(c.expand(`"sources":[{"name":"§","filter_subject":"§.b"}]`))
		target.holds(extent{messages: 2, first: 1, last: 2})
		c.agree(extent{messages: 3, first: 1, last: 5})
		c.equal("§.plan §.a §.a", c.messageAt(1).Message.Subject, c.messageAt(2).Message.Subject, c.messageAt(4).Message.Subject)
	}},
	{"a fast consumer takes nothing from a slow one, with 25 publishers", func(c *client) {
		c.create(`"retention":"interest"`)
		const n = 250
		pushes := c.listen("push.§", "")
		c.durable("FAST", `"deliver_subject":"push.§"`)
		c.durable("SLOW", "")
		for range n / 25 {
			c.equal("0:25", tally(c.race(25, func(int) *nats.Msg { return c.entry("a", "") })))
			for range 25 {
				c.must(c.receive(pushes).Ack())
			}
		}
		c.stands("FAST", position{delivered: n, ackFloor: n, unacked: 0, pending: 0})
		c.move(theStream)
		c.holds(extent{messages: n, first: 1, last: n})
		c.equal("[1 2]", c.take("SLOW", 2))
		c.holds(extent{messages: n - 2, first: 3, last: n})
	}},
	{"the deletion of a consumer does not walk through high sequences", func(c *client) {
		const first = 1_000_000_000_000 // a walk from 1 would never end
		c.create(fmt.Sprint(`"retention":"interest","first_seq":`, first))
		c.durable("C", "")
		c.durable("ODD", `"filter_subject":"§.odd"`)
		n := sized(1000, 100_000)
		c.publishMany(n, func(i int) *nats.Msg { return c.entry([]string{"even", "odd"}[i%2], "") })
		c.api("CONSUMER.DELETE.§.C", "")
		c.await("half of the messages", func() error { return c.differs(fmt.Sprint(n/2), c.info().State.Msgs) })
		c.api("CONSUMER.DELETE.§.ODD", "")
		c.agree(extent{messages: 0, first: first + n, last: first + n - 1})
	}},
	{"a push consumer delivers to another account", func(c *client) {
		c.create("")
		guest := c.loggedIn("guest", (c.leader(theStream)+1)%3)
		sub := harness.Subscribe(c.T, guest.nc, c.expand("shared.§"), "")
		c.durable("C", `"deliver_subject":"shared.§"`)
		c.fill(1, "a")
		d := guest.pushed(sub)
		c.equal("§.a", d.Subject)
		guest.settle(d, "+ACK")
		c.stands("C", position{delivered: 1, ackFloor: 1, unacked: 0, pending: 0})
	}},
	{"an account without JetStream imports the API", func(c *client) {
		for _, i := range c.cluster.All() {
			guest := c.sibling(fmt.Sprint("n", i)).loggedIn("guest", i)
			guest.create("")
			guest.durable("C", "")
			guest.fill(3, "a")
			guest.equal("[1]", guest.take("C", 1))
			d := guest.next("C")
			next, err := guest.nc.Request(d.Reply, []byte("+NXT"), *patience)
			c.must(err)
			c.equal("1 1 2", len(d.Header), len(next.Header), string(next.Data))
			guest.stands("C", position{delivered: 3, ackFloor: 2, unacked: 1, pending: 0})
		}
	}},
}

// The cluster has no other traffic, because a successor behind flooded routes is late.
func TestLeaderTransferEndsOnlyOpenPulls(t *testing.T) {
	cluster := harness.StartCluster(t, options(3))
	for i, storage := range []string{"file", "memory"} {
		t.Run(storage, func(t *testing.T) {
			c := connect(t, cluster, i)
			c.storage = storage
			c.create("")
			c.durable("C", "")
			c.current()
			// A successor that gets its copy of a request late, or is not ready within 0.5 s, sends a needless status
			// (decision 25).
			c.must(stall.Retry(c.T, 100*time.Millisecond, func(int) error {
				c.fill(1, "a")
				fulfilled := c.pull("C", `{"batch":1,"expires":3600000000000}`)
				c.must(c.receive(fulfilled).AckSync())
				expired := c.pull("C", `{"batch":1,"expires":1000000}`)
				c.equal("408 Request Timeout", c.ending(expired))
				open := c.waiting()
				c.move(theConsumer)
				c.equal("409 Leadership Change", c.ending(open))
				c.info()
				needless := 0
				for _, sub := range []*nats.Subscription{fulfilled, expired, open} {
					n, _, err := sub.Pending()
					c.must(errors.Join(err, sub.Unsubscribe()))
					needless += n
				}
				return c.differs("0", needless)
			}))
		})
	}
}
