package replicated

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// mirrorOf creates a mirror of the client's stream. more has further members of the mirror.
func (c *client) mirrorOf(suffix, more string) *client {
	c.Helper()
	mirror := c.sibling(suffix)
	mirror.create(c.expand(`"subjects":null,"mirror":{"name":"§"` + more + `}`))
	return mirror
}

// messages returns the lines of content without its figures.
func (c *client) messages() string {
	c.Helper()
	_, lines, _ := strings.Cut(c.content(), "\n")
	return lines
}

// hasConsumers waits until the stream shows so many consumers.
func (c *client) hasConsumers(n int) {
	c.Helper()
	c.await("the number of consumers", func() error { return c.differs(fmt.Sprint(n), c.api("CONSUMER.NAMES.§", "").Total) })
}

// sources returns what the stream shows of its sources.
func (c *client) sources() (list []jetstream.StreamSourceInfo) {
	c.Helper()
	c.await("the sources", func() error {
		m, err := c.nc.RequestMsg(c.call("STREAM.INFO.§", ""), attempt)
		if err != nil {
			return err
		}
		var info struct{ Sources []jetstream.StreamSourceInfo }
		c.must(json.Unmarshal(m.Data, &info))
		list = info.Sources
		return c.differs("true", len(list) > 0)
	})
	return list
}

var copying = []behaviour{
	{"a mirror has the sequences, times and headers of its origin (ADR-59)", func(c *client) {
		c.create(`"allow_msg_ttl":true`)
		c.fill(6, "a", "b")
		c.api("STREAM.PURGE.§", `{"seq":3}`)
		c.api("STREAM.MSG.DELETE.§", `{"seq":5}`)
		c.publish("a", "", "Nats-TTL: 1s")
		c.publish("b", "", "Own: header")
		c.holds(extent{messages: 4, first: 3, last: 8})
		mirror, filtered := c.mirrorOf("m", ""), c.mirrorOf("f", `,"filter_subject":"§.b"`)
		mirror.agree(extent{messages: 4, first: 3, last: 8})
		c.equal(c.messages(), mirror.messages())
		filtered.agree(extent{messages: 3, first: 4, last: 8})
	}},
	{"mirrors and sources copy a message id that their origin has stored again (ADR-59)", func(c *client) {
		c.create(`"duplicate_window":100000000`)
		c.await("the same id twice", func() error { return c.differs("2", c.publish("a", "", "Nats-Msg-Id: one").Seq) })
		c.update("")
		c.fill(1, "a")
		target := c.sibling("s")
		target.create(c.expand(`"sources":[{"name":"§"}],"duplicate_window":60000000000`))
		c.mirrorOf("m", "").agree(extent{messages: 3, first: 1, last: 3})
		if !*reference { // nats-server drops the second message
			target.agree(extent{messages: 3, first: 1, last: 3})
		}
	}},
	{"a mirror that cannot store a message stays healthy (ADR-59)", func(c *client) {
		c.create("")
		c.fill(1, "a")
		c.publish("a", strings.Repeat("x", 1000))
		mirror := c.sibling("m")
		mirror.create(c.expand(`"subjects":null,"mirror":{"name":"§"},"max_msg_size":500`))
		mirror.agree(extent{messages: 1, first: 1, last: 1})
		c.fill(1, "a")
		mirror.update(c.expand(`"subjects":null,"mirror":{"name":"§"}`))
		mirror.await("the last message", func() error { return c.differs("3", mirror.info().State.LastSeq) })
		mirror.current()
	}},
	{"a purged target copies nothing twice (ADR-59)", func(c *client) {
		c.create("")
		target := c.sibling("s")
		target.create(c.expand(`"sources":[{"name":"§"}]`))
		c.fill(3, "a")
		target.holds(extent{messages: 3, first: 1, last: 3})
		target.api("STREAM.PURGE.§", "")
		target.move(theStream)
		c.publish("a", "new")
		target.agree(extent{messages: 1, first: 4, last: 4})
		c.equal("new", string(target.messageAt(4).Message.Data))
	}},
	{"a target that scales up copies nothing twice and misses nothing (ADR-59)", func(c *client) {
		c.create("")
		target, mirror := c.sibling("s"), c.sibling("m")
		copies := map[*client]string{target: c.expand(`"sources":[{"name":"§"}]`), mirror: c.expand(`"subjects":null,"mirror":{"name":"§"}`)}
		for s, config := range copies {
			s.create(config + `,"num_replicas":1`)
		}
		c.fill(3, "a")
		target.holds(extent{messages: 3, first: 1, last: 3})
		target.api("STREAM.PURGE.§", "") // no message tells the position of the source any more
		for s, config := range copies {
			s.update(config)
			c.fill(5, "a")
			s.rests(3)
		}
		last := 13
		target.leadEach(func() {
			c.publish("a", "")
			last++
			target.holds(extent{messages: last - 3, first: 4, last: last})
		})
		mirror.agree(extent{messages: 16, first: 1, last: 16})
		for seq := range 13 {
			c.equal(string(c.messageAt(4+seq).Message.Data), string(target.messageAt(4+seq).Message.Data))
		}
	}},
	{"a broken source leaves the others alone (ADR-59)", func(c *client) {
		c.create("")
		target, late := c.sibling("s"), c.sibling("late")
		target.create(c.expand(`"sources":[{"name":"§"},{"name":"§far","external":{"api":"nobody.API","deliver":"nobody.deliver"}}]`))
		c.fill(2, "a")
		target.holds(extent{messages: 2, first: 1, last: 2})
		for _, source := range target.sources() {
			c.equal(fmt.Sprint(source.Name != c.name), source.Active == -1)
		}
		late.expect(10021, late.stream("CREATE", c.expand(`"sources":[{"name":"X","external":{"api":"$JS.API","deliver":"back"}}]`)))
	}},
	{"a source that comes back goes on, and a new one has its own start (ADR-59)", func(c *client) {
		c.create("")
		target, other := c.sibling("s"), c.sibling("o")
		other.create("")
		target.create(c.expand(`"sources":[{"name":"§"}]`))
		c.fill(2, "a")
		target.holds(extent{messages: 2, first: 1, last: 2})
		target.update("")
		c.fill(2, "a")
		other.fill(3, "a")
		target.move(theStream)
		at, err := json.Marshal(other.messageAt(3).Message.Time)
		c.must(err)
		target.update(c.expand(`"sources":[{"name":"§"},{"name":"§o","opt_start_time":` + string(at) + `}]`))
		target.agree(extent{messages: 5, first: 1, last: 5})
	}},
	{"a source waits at a full subject (ADR-59)", func(c *client) {
		c.create("")
		target := c.sibling("s")
		target.create(c.expand(`"sources":[{"name":"§"}],"discard":"new","discard_new_per_subject":true,"max_msgs_per_subject":1`))
		c.fill(3, "a", "a", "b")
		target.agree(extent{messages: 1, first: 1, last: 1})
		target.api("STREAM.PURGE.§", "")
		target.holds(extent{messages: 2, first: 2, last: 3})
	}},
	{"a work queue has one consumer for each source, beside its limits (ADR-60)", func(c *client) {
		c.create(`"retention":"workqueue","max_consumers":1`)
		c.durable("C", `"filter_subject":"§.b"`)
		target := c.sibling("s")
		source := c.expand(`"sources":[{"name":"§"}]`)
		target.create(source)
		for i, moved := range []*client{c, target} {
			c.fill(1, "a")
			target.holds(extent{messages: i + 1, first: 1, last: i + 1})
			c.holds(extent{messages: 0, first: i + 2, last: i + 1})
			moved.move(theStream)
		}
		c.fill(1, "a")
		target.holds(extent{messages: 3, first: 1, last: 3})
		c.hasConsumers(2)
		target.update("")
		c.hasConsumers(1)
		target.update(source)
		c.hasConsumers(2)
		target.api("STREAM.DELETE.§", "")
		c.hasConsumers(1)
	}},
	{"a source uses the consumer that it names, and leaves it (ADR-60)", func(c *client) {
		c.create(`"retention":"interest"`)
		c.durable("C",
			`"deliver_subject":"push.§","ack_policy":"flow_control","ack_wait":0,"flow_control":true,"idle_heartbeat":1000000000,`+
				`"max_ack_pending":100`)
		target := c.sibling("s")
		target.create(c.expand(`"sources":[{"name":"§","consumer":{"name":"C","deliver_subject":"push.§"}}]`))
		c.fill(2, "a")
		target.move(theStream)
		c.fill(1, "a")
		target.holds(extent{messages: 3, first: 1, last: 3})
		c.holds(extent{messages: 0, first: 4, last: 3})
		target.api("STREAM.DELETE.§", "")
		c.equal("1", c.api("CONSUMER.NAMES.§", "").Total)
		c.about("C")
	}},
	{"a mirror and a source in another account (ADR-59)", func(c *client) {
		c.create("")
		n := sized(1000, 3000)
		c.publishMany(n, func(int) *nats.Msg { return c.entry("a", "") })
		far := c.loggedIn("copier", 1)
		mirror, target := far.sibling("m"), far.sibling("s")
		mirror.create(c.expand(`"subjects":null,"mirror":{"name":"§","external":{"api":"own.API","deliver":"shared.§m"}}`))
		target.create(c.expand(`"sources":[{"name":"§","external":{"api":"own.API","deliver":"shared.§s"}}]`))
		mirror.holds(extent{messages: n, first: 1, last: n})
		target.holds(extent{messages: n, first: 1, last: n})
	}},
	{"ten origins into two replicas (ADR-59)", func(c *client) {
		n, names := sized(200, 10_000), []string(nil)
		for i := range 10 {
			origin := c.sibling(fmt.Sprint("o", i))
			origin.create(`"num_replicas":1`)
			origin.publishMany(n, func(int) *nats.Msg { return origin.entry("a", "") })
			names = append(names, `{"name":"`+origin.name+`"}`)
		}
		c.create(`"num_replicas":2,"sources":[` + strings.Join(names, ",") + `]`)
		c.holds(extent{messages: 10 * n, first: 1, last: 10 * n})
	}},
	{"a mirror takes mirror_direct from its origin (ADR-31)", func(c *client) {
		c.create(`"allow_direct":true`)
		c.fill(1, "a")
		mirror := c.mirrorOf("m", "")
		c.equal("true", mirror.info().Config["mirror_direct"])
		mirror.holds(extent{messages: 1, first: 1, last: 1})
	}},
}
