package replicated

import (
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// batch sends n messages of an atomic batch, from its message number first on, without a commit.
func (c *client) batch(id string, first, n int) {
	c.Helper()
	for i := first; i < first+n; i++ {
		c.expect(0, c.message("§.a", "", "Nats-Batch-Id: "+id, fmt.Sprint("Nats-Batch-Sequence: ", i)))
	}
}

func (c *client) commit(id string, number int, headers ...string) *nats.Msg {
	return c.message("§.a", "", append(headers, "Nats-Batch-Id: "+id, fmt.Sprint("Nats-Batch-Sequence: ", number), "Nats-Batch-Commit: 1")...)
}

var publishing = []behaviour{
	{"one id is stored once", func(c *client) {
		c.create("")
		c.fill(1, "a")
		for _, a := range c.race(12, func(int) *nats.Msg { return c.entry("a", "", "Nats-Msg-Id: one") })[0] {
			c.equal("2", a.Seq)
		}
		c.onEach(func() {
			a := c.publish("a", "", "Nats-Msg-Id: one")
			c.equal("2 true", a.Seq, a.Duplicate)
		})
		c.agree(extent{messages: 2, first: 1, last: 2})
	}},
	{"a refused message keeps its id free", func(c *client) {
		c.create(`"max_msg_size":100`)
		c.expect(10166, c.entry("a", "", "Nats-Msg-Id: one", "Nats-TTL: 1h"))
		c.expect(10054, c.entry("a", strings.Repeat("x", 101), "Nats-Msg-Id: one"))
		c.update(`"allow_msg_ttl":true`)
		c.expect(10165, c.entry("a", "", "Nats-Msg-Id: one", "Nats-TTL: soon"))
		c.expect(10097, c.entry("a", "", "Nats-Msg-Id: one", "Large: "+strings.Repeat("x", 1<<16)))
		c.move(theStream)
		c.equal("1", c.publish("a", "", "Nats-Msg-Id: one").Seq)
		c.agree(extent{messages: 1, first: 1, last: 1})
	}},
	{"a status line alone is not stored as a header", func(c *client) {
		c.create("")
		raw := harness.Dial(c.T, c.cluster.Servers[0].Addr) // the client library sends no status
		const header = "NATS/1.0 100 Text\r\n\r\n"
		raw.Connect(`"headers":true`)
		c.await("the message", func() error {
			raw.Send("HPUB %s.a %d %d\r\n%sx\r\nPING\r\n", c.name, len(header), len(header)+1, header)
			raw.Await("PONG")
			return c.differs("true", c.info().State.Msgs > 0)
		})
		c.onEach(func() { c.equal("x 0", string(c.messageAt(1).Message.Data), len(c.messageAt(1).Message.Hdrs)) })
	}},
	{"one create of a key wins", func(c *client) {
		c.create("")
		answers := c.race(12, func(int) *nats.Msg { return c.entry("a", "", "Nats-Expected-Last-Subject-Sequence: 0") })
		c.equal("0:1 10071:11", tally(answers))
		c.says(answers[10071][0], "wrong last sequence: 1")
		c.says(c.expect(10071, c.entry("b", "", "Nats-Expected-Last-Subject-Sequence: 1")), "wrong last sequence: 0")
		c.agree(extent{messages: 1, first: 1, last: 1})
	}},
	{"discard new never passes its limit", func(c *client) {
		c.create(`"discard":"new","max_msgs":10`)
		c.equal("0:10 10077:30", tally(c.race(40, func(int) *nats.Msg { return c.entry("a", "") })))
		c.agree(extent{messages: 10, first: 1, last: 10})
	}},
	{"a full subject takes a roll-up, or a message after a delete", func(c *client) {
		c.create(`"discard":"new","max_msgs_per_subject":1,"discard_new_per_subject":true,"allow_rollup_hdrs":true`)
		c.equal("0:1 10077:8", tally(c.race(9, func(int) *nats.Msg { return c.entry("a", "") })))
		c.api("STREAM.MSG.DELETE.§", `{"seq":1}`)
		c.equal("2 3", c.publish("a", "").Seq, c.publish("a", "", "Nats-Rollup: sub").Seq)
		c.agree(extent{messages: 1, first: 3, last: 3})
	}},
	{"without interest only the sequence advances", func(c *client) {
		c.create(`"retention":"interest","allow_rollup_hdrs":true`)
		c.equal("1", c.publish("a", "", "Nats-Msg-Id: skipped").Seq)
		c.agree(extent{messages: 0, first: 2, last: 1})
		c.equal("true", c.publish("a", "", "Nats-Msg-Id: skipped").Duplicate)
		c.durable("C", `"filter_subject":"§.a"`)
		c.fill(2, "a")
		c.publish("b", "", "Nats-Rollup: all")
		c.agree(extent{messages: 0, first: 5, last: 4})
	}},
	{"a stored message is republished (ADR-28)", func(c *client) {
		copies := c.listen("copy.§.>", "")
		c.create(`"republish":{"src":"§.>","dest":"copy.§.>"}`)
		seq := 0
		c.onEach(func() {
			c.fill(1, "a")
			seq++
			h := c.receive(copies).Header
			c.equal(fmt.Sprint("§ ", seq, seq-1), h.Get("Nats-Stream"), h.Get("Nats-Sequence"), h.Get("Nats-Last-Sequence"))
		})
	}},
	{"a transform applies once (ADR-36)", func(c *client) {
		c.create(`"subject_transform":{"src":"§.>","dest":"§.t.>"}`)
		c.fill(1, "a")
		c.move(theStream)
		c.publish("a", "", "Nats-Expected-Last-Subject-Sequence: 1")
		c.equal("§.t.a", c.api("STREAM.MSG.GET.§", `{"seq":2}`).Message.Subject)
		c.agree(extent{messages: 2, first: 1, last: 2})
	}},
	{"an atomic batch is all or nothing (ADR-50)", func(c *client) {
		c.create(`"allow_atomic":true`)
		c.batch("whole", 1, 4)
		c.holds(extent{messages: 0, first: 0, last: 0})
		c.equal("5", c.expect(0, c.commit("whole", 5)).Count)
		c.batch("refused", 1, 2)
		c.expect(10071, c.commit("refused", 3, "Nats-Msg-Id: free", "Nats-Expected-Last-Subject-Sequence: 9",
			"Nats-Expected-Last-Subject-Sequence-Subject: §.b"))
		c.batch("torn", 1, 2)
		c.move(theStream)
		c.expect(10176, c.commit("torn", 4))
		c.expect(10179, c.commit(strings.Repeat("x", 65), 1))
		c.equal("6", c.publish("a", "", "Nats-Msg-Id: free").Seq)
		c.agree(extent{messages: 6, first: 1, last: 6})
		if !*reference { // nats-server forgets an open batch
			c.batch("moved", 1, 2)
			c.move(theStream)
			c.equal("3", c.expect(0, c.commit("moved", 3)).Count)
		}
	}},
	{"a counter sums exactly (ADR-49)", func(c *client) {
		c.create(`"allow_msg_counter":true,"max_msgs_per_subject":1`)
		c.onEach(func() {
			c.equal("0:15", tally(c.race(15, func(int) *nats.Msg { return c.entry("a", "", "Nats-Incr: +2") })))
		})
		c.equal("91", c.publish("a", "", "Nats-Incr: +1").Val)
	}},
	{"a TTL ends under the next leader (ADR-43)", func(c *client) {
		c.create(`"allow_msg_ttl":true`)
		c.publish("a", "", "Nats-TTL: 1s")
		c.publish("a", "")
		c.move(theStream)
		c.agree(extent{messages: 1, first: 2, last: 2})
	}},
	{"one delete marker (ADR-43)", func(c *client) {
		c.create(`"allow_msg_ttl":true,"subject_delete_marker_ttl":3600000000000,"max_msgs_per_subject":1,"allow_rollup_hdrs":true`)
		c.publish("a", "", "Nats-TTL: 1s")
		c.move(theStream)
		c.agree(extent{messages: 1, first: 2, last: 2})
		c.equal("true", strings.Contains(string(c.api("STREAM.MSG.GET.§", `{"seq":2}`).Message.Hdrs), "Nats-Marker-Reason: MaxAge"))
		c.equal("3", c.publish("b", "").Seq)
	}},
	{"a schedule fires once (ADR-51)", func(c *client) {
		c.create(`"allow_msg_schedules":true,"allow_rollup_hdrs":true`)
		c.publish("plan", "", "Nats-Schedule: @at 2100-01-01T00:00:00Z", "Nats-Schedule-Target: §.never")
		c.publish("soon", "", "Nats-Schedule: @at "+inASecond(), "Nats-Schedule-Target: §.due")
		c.move(theStream)
		c.agree(extent{messages: 2, first: 1, last: 3})
		c.equal("§.due", c.api("STREAM.MSG.GET.§", `{"seq":3}`).Message.Subject)
		c.expect(10212, c.entry("a", "", "Nats-Scheduler: §.plan"))
	}},
	{"deletes and purges", func(c *client) {
		c.create("")
		c.fill(12, "a", "b", "c")
		c.api("STREAM.MSG.DELETE.§", `{"seq":5}`)
		c.api("STREAM.PURGE.§", `{"filter":"§.a"}`)
		c.agree(extent{messages: 7, first: 2, last: 12})
		c.expect(map[string]int{"file": 10057, "memory": 10043}[c.storage], c.call("STREAM.MSG.DELETE.§", `{"seq":99}`))
		c.expect(10003, c.call("STREAM.PURGE.§", `{"seq":4,"keep":1}`))
		c.api("STREAM.PURGE.§", `{"seq":6}`)
		c.holds(extent{messages: 5, first: 6, last: 12})
		c.api("STREAM.PURGE.§", `{"keep":2}`)
		c.agree(extent{messages: 2, first: 11, last: 12})
	}},
	{"mirrors and sources follow through changes of leaders (ADR-59)", func(c *client) {
		c.create("")
		mirror, target := c.sibling("m"), c.sibling("s")
		mirror.create(c.expand(`"subjects":null,"mirror":{"name":"§"}`))
		target.create(c.expand(`"sources":[{"name":"§"}]`))
		for _, moved := range []*client{mirror, target, c} {
			c.fill(3, "a")
			moved.move(theStream)
		}
		c.fill(1, "a")
		mirror.agree(extent{messages: 10, first: 1, last: 10})
		target.agree(extent{messages: 10, first: 1, last: 10})
	}},
}
