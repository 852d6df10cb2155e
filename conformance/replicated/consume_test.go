package replicated

import (
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
)

func inASecond() string { return time.Now().Add(time.Second).UTC().Format(time.RFC3339Nano) }

const theConsumer = "CONSUMER.§.C"

// waiting opens a pull that cannot be served, and returns when the consumer has it.
func (c *client) waiting() *nats.Subscription {
	c.Helper()
	sub := c.pull("C", `{"batch":1,"expires":3600000000000,"idle_heartbeat":200000000}`)
	c.equal("100", c.receive(sub).Header.Get("Status"))
	return sub
}

// ending returns the status that ends a pull.
func (c *client) ending(sub *nats.Subscription) string {
	c.Helper()
	for {
		if h := c.receive(sub).Header; h.Get("Status") != "100" {
			return h.Get("Status") + " " + h.Get("Description")
		}
	}
}

var consuming = []behaviour{
	{"acks out of order", func(c *client) {
		c.create("")
		c.durable("C", "")
		c.fill(5, "a")
		all := []delivery{c.next("C"), c.next("C"), c.next("C"), c.next("C")}
		for i, step := range []struct {
			ack  int
			want position
		}{
			{2, position{delivered: 4, ackFloor: 0, unacked: 3, pending: 1}},
			{0, position{delivered: 4, ackFloor: 1, unacked: 2, pending: 1}},
			{1, position{delivered: 4, ackFloor: 3, unacked: 1, pending: 1}},
		} {
			c.settle(all[step.ack], "+ACK")
			c.lead(theConsumer, i)
			c.stands("C", step.want)
		}
	}},
	{"the delivery count goes on, up to max_deliver", func(c *client) {
		c.create(`"retention":"interest"`)
		c.durable("C", `"max_deliver":3,"ack_wait":500000000`)
		c.fill(1, "a")
		for i := range 3 {
			d := c.next("C")
			c.equal(fmt.Sprint(1, i+1), d.seq, d.count)
			c.move(theConsumer)
		}
		c.await("no pending message", func() error {
			c.dry("C")
			return c.differs("0", c.about("C").AckPending)
		})
		c.agree(extent{messages: 1, first: 1, last: 1})
	}},
	{"the next leader redelivers after ack_wait", func(c *client) {
		c.create("")
		c.durable("C", `"ack_wait":1000000000`)
		c.fill(1, "a")
		c.next("C")
		c.move(theConsumer)
		d := c.next("C")
		c.equal("1 true", d.seq, d.count > 1)
	}},
	{"the next leader keeps the delay of a NAK", func(c *client) {
		c.create("")
		c.durable("C", "")
		c.fill(2, "a")
		late, soon := c.next("C"), c.next("C")
		c.settle(late, `-NAK {"delay":3600000000000}`)
		c.settle(soon, `-NAK {"delay":500000000}`)
		c.move(theConsumer)
		c.equal("[2]", c.take("C", 1))
		c.dry("C")
	}},
	{"an ack for an undelivered message moves nothing", func(c *client) {
		c.create("")
		c.durable("C", "")
		c.fill(3, "a")
		c.must(c.nc.Publish(c.expand("$JS.ACK.§.C.1.9.9.1.0"), []byte("+ACK")))
		c.equal("[1]", c.take("C", 1))
		c.move(theConsumer)
		c.stands("C", position{delivered: 1, ackFloor: 1, unacked: 0, pending: 2})
	}},
	{"removed messages leave the pending list", func(c *client) {
		c.create("")
		c.durable("C", "")
		c.fill(3, "a")
		d := c.next("C")
		c.next("C")
		c.api("STREAM.PURGE.§", "")
		c.move(theConsumer)
		c.await("no pending message", func() error { return c.differs("0", c.about("C").AckPending) })
		c.settle(d, "+ACK")
	}},
	{"open pulls end with the leader, the consumer and the stream", func(c *client) {
		c.create("")
		c.durable("C", "")
		sub := c.waiting()
		c.move(theConsumer)
		c.equal("409 Leadership Change", c.ending(sub))
		for _, request := range []string{"CONSUMER.DELETE.§.C", "STREAM.DELETE.§"} {
			c.durable("C", "")
			sub = c.waiting()
			c.api(request, "")
			c.equal("409", c.ending(sub)[:3])
		}
	}},
	{"the start stays fixed", func(c *client) {
		c.create("")
		c.fill(4, "a", "b")
		c.equal("2", c.durable("F", `"filter_subject":"§.b"`).Pending)
		c.durable("C", `"deliver_policy":"new"`)
		c.durable("L", `"deliver_policy":"by_start_sequence","opt_start_seq":7`)
		c.fill(3, "a")
		c.move(theConsumer)
		c.equal("[5] [7]", c.take("C", 1), c.take("L", 1))
	}},
	{"a deliver group gets each message once", func(c *client) {
		c.create("")
		member := c.listen("push.§", "workers")
		c.durable("C", `"deliver_subject":"push.§","deliver_group":"workers"`)
		for i := range 3 {
			c.lead(theConsumer, i)
			c.publish("a", fmt.Sprint(i))
			m := c.receive(member)
			c.equal(fmt.Sprint("§.a ", i, " true"), m.Subject, string(m.Data), c.about("C").PushBound)
			c.settle(delivery{Msg: m}, "+ACK")
		}
	}},
	{"the next leader removes an inactive consumer", func(c *client) {
		c.create("")
		c.durable("C", `"inactive_threshold":1000000000`)
		c.durable("STAYS", `"inactive_threshold":3600000000000`)
		c.move(theStream)
		c.await("the removal", func() error { return c.differs("1", c.api("CONSUMER.NAMES.§", "").Total) })
		c.move(theStream)
		c.expect(10014, c.call("CONSUMER.INFO.§.C", ""))
	}},
	{"replicas of a consumer", func(c *client) {
		c.create(`"retention":"interest"`)
		c.expect(10126, c.consumer("C", `"num_replicas":5`))
		c.expect(10134, c.consumer("C", `"num_replicas":1`))
		c.expect(10133, c.consumer("C", `"num_replicas":-1`))
		limits := c.sibling("b")
		limits.create("")
		limits.durable("C", `"num_replicas":3`)
		c.equal("1", limits.durable("C", `"num_replicas":1`).Config["num_replicas"])
	}},
	{"updates of a consumer", func(c *client) {
		c.create("")
		c.durable("C", `"filter_subject":"§.a","max_ack_pending":1`)
		c.fill(4, "a", "a", "b", "b")
		c.next("C")
		c.durable("C", `"filter_subject":"§.b","max_ack_pending":5`)
		c.move(theConsumer)
		c.equal("[3 4]", c.take("C", 2))
		for _, change := range []string{`"deliver_policy":"new"`, `"ack_policy":"all"`, `"replay_policy":"original"`, `"max_waiting":7`} {
			c.says(c.expect(10012, c.consumer("C", change)), "can not be updated")
		}
		c.expect(10148, c.call("CONSUMER.CREATE.§.C",
			`{"stream_name":"§","action":"create","config":{"durable_name":"C","ack_policy":"explicit"}}`))
		c.expect(10149, c.call("CONSUMER.CREATE.§.D",
			`{"stream_name":"§","action":"update","config":{"durable_name":"D","ack_policy":"explicit"}}`))
	}},
	{"the next leader keeps a pause", func(c *client) {
		c.create("")
		c.durable("C", "")
		c.fill(1, "a")
		c.api("CONSUMER.PAUSE.§.C", `{"pause_until":"2100-01-01T00:00:00Z"}`)
		c.move(theConsumer)
		c.equal("true", c.about("C").Paused)
		sub := c.waiting()
		c.api("CONSUMER.PAUSE.§.C", `{"pause_until":"`+inASecond()+`"}`)
		c.equal(" ", c.ending(sub)) // the message has no status
	}},
}

var retaining = []behaviour{
	{"the slowest consumer decides", func(c *client) {
		c.create(`"retention":"interest"`)
		c.durable("C", "")
		c.durable("ALL", `"ack_policy":"all"`)
		c.durable("NONE", `"ack_policy":"none"`)
		c.fill(4, "a")
		for range 3 {
			c.next("NONE")
		}
		c.next("ALL")
		c.take("ALL", 1)
		c.take("C", 4)
		c.agree(extent{messages: 2, first: 3, last: 4})
		c.api("CONSUMER.DELETE.§.ALL", "")
		c.agree(extent{messages: 1, first: 4, last: 4})
		c.api("CONSUMER.DELETE.§.NONE", "")
		c.agree(extent{messages: 0, first: 5, last: 4})
	}},
	{"a narrower filter releases messages", func(c *client) {
		c.create(`"retention":"interest"`)
		c.durable("C", "")
		c.fill(4, "a", "b")
		c.durable("C", `"filter_subject":"§.b"`)
		c.agree(extent{messages: 2, first: 2, last: 4})
	}},
	{"a work queue has one consumer for a subject", func(c *client) {
		c.create(`"retention":"workqueue"`)
		c.expect(10101, c.consumer("NEW", `"deliver_policy":"new"`))
		made := c.race(10, func(i int) *nats.Msg { return c.consumer(fmt.Sprint("C", i), `"filter_subject":"§.a"`) })
		c.equal("0:1 10100:9", tally(made))
		c.await("one consumer", func() error { return c.differs("1", c.api("CONSUMER.LIST.§", "").Total) })
	}},
	{"a work queue keeps the messages of a deleted consumer", func(c *client) {
		c.create(`"retention":"workqueue"`)
		c.durable("C", "")
		c.fill(5, "a")
		c.take("C", 2)
		c.next("C")
		c.api("CONSUMER.DELETE.§.C", "")
		c.agree(extent{messages: 3, first: 3, last: 5})
	}},
}
