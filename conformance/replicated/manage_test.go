package replicated

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var managing = []behaviour{
	{"step-down to an impossible server", func(c *client) {
		c.create(`"placement":{}`)
		c.equal("<nil>", c.info().Config["placement"])
		c.durable("C", "")
		for _, asset := range []string{"STREAM.LEADER.STEPDOWN.§", "CONSUMER.LEADER.STEPDOWN.§.C"} {
			for _, wish := range []string{`"preferred":"unknown"`, `"cluster":"unknown"`, `"tags":["unknown"]`} {
				c.expect(10005, c.call(asset, `{"placement":{`+wish+`}}`))
			}
		}
	}},
	{"equal creates make one stream and one consumer", func(c *client) {
		created := c.race(30, func(int) *nats.Msg { return c.stream("CREATE", `"deny_delete":true,"deny_purge":true`) })
		c.equal("0:30", tally(created))
		c.equal(fmt.Sprint(created[0][0].Created), c.create(`"deny_delete":true,"deny_purge":true`).Created)
		c.equal("0:10", tally(c.race(10, func(int) *nats.Msg { return c.consumer("C", "") })))
		c.equal("1", c.api("CONSUMER.NAMES.§", "").Total)
	}},
	{"one of several different creates wins", func(c *client) {
		c.equal("0:1 10058:8", tally(c.race(9, func(i int) *nats.Msg {
			return c.stream("CREATE", fmt.Sprintf(`"num_replicas":%d,"max_msgs":%d`, 1+i%3, 10+i))
		})))
		c.current()
	}},
	{"max_consumers holds for concurrent creates", func(c *client) {
		c.create(`"max_consumers":1`)
		made := c.race(10, func(i int) *nats.Msg { return c.consumer(fmt.Sprint("C", i), "") })
		c.equal("0:1 10026:9", tally(made))
		c.durable(made[0][0].Config["durable_name"].(string), `"description":"updated"`)
		c.move(theStream)
		c.expect(10026, c.consumer("D", ""))
	}},
	{"refused creates and updates", func(c *client) {
		c.create("")
		other := c.sibling("b")
		other.expect(10065, other.stream("CREATE", c.expand(`"subjects":["§.a"]`)))
		other.expect(10059, other.call("STREAM.INFO.§", ""))
		other.create("")
		other.expect(10065, other.stream("UPDATE", c.expand(`"subjects":["§.a"]`)))
		c.expect(10128, c.call("STREAM.CREATE.§/x", `{"name":"§/x"}`))
		c.expect(10127, c.consumer("a/b", ""))
		for config, text := range map[string]string{
			`"subjects":["§..a"]`:                            "invalid subject",
			`"discard_new_per_subject":true`:                 "requires discard new policy",
			`"discard_new_per_subject":true,"discard":"new"`: "requires max msgs per subject",
			`"allow_rollup_hdrs":true,"deny_purge":true`:     "roll-ups require the purge permission",
		} {
			c.says(c.expect(10052, c.stream("UPDATE", config)), text)
		}
		async := c.sibling("c")
		c.says(c.expect(10052, async.stream("CREATE", `"persist_mode":"async","storage":"file"`)), "not supported on replicated streams")
		c.equal("1 1", c.publish("a", "").Seq, other.publish("a", "").Seq)
	}},
	{"deny_delete and deny_purge", func(c *client) {
		c.create(`"deny_delete":true,"deny_purge":true`)
		c.fill(1, "a")
		c.onEach(func() {
			c.expect(10057, c.call("STREAM.MSG.DELETE.§", `{"seq":1}`))
			c.expect(10110, c.call("STREAM.PURGE.§", ""))
			c.expect(10052, c.stream("UPDATE", ""))
		})
	}},
	{"a sealed stream refuses changes", func(c *client) {
		c.create(`"max_age":3600000000000`)
		c.fill(1, "a")
		sealed := c.update(`"sealed":true`).Config
		c.equal("0 new true true", sealed["max_age"], sealed["discard"], sealed["deny_delete"], sealed["deny_purge"])
		c.onEach(func() {
			c.expect(10052, c.stream("UPDATE", ""))
			c.expect(10109, c.entry("a", ""))
			c.expect(10109, c.call("STREAM.MSG.DELETE.§", `{"seq":1}`))
			c.expect(10109, c.call("STREAM.PURGE.§", ""))
		})
	}},
	{"consumer_limits of a stream bind its consumers", func(c *client) {
		c.create(`"consumer_limits":{"max_ack_pending":20}`)
		c.equal("20", c.durable("C", "").Config["max_ack_pending"])
		c.expect(10121, c.consumer("D", `"max_ack_pending":21`))
		a, err := c.request(c.stream("UPDATE", `"consumer_limits":{"max_ack_pending":10}`))
		c.must(err)
		c.says(a, "change to limits violates consumers: C")
		c.onEach(func() { c.equal("map[max_ack_pending:20]", c.info().Config["consumer_limits"]) })
	}},
	{"an update changes the subjects under a consumer", func(c *client) {
		c.create(`"subjects":["§.a"]`)
		c.durable("C", `"filter_subject":"§.a"`)
		c.fill(1, "a")
		c.update(`"subjects":["§.b"]`)
		c.onEach(func() { c.fill(1, "b") })
		c.equal("[1]", c.take("C", 1))
	}},
	{"a recreated stream begins anew", func(c *client) {
		for _, storage := range []string{c.storage, "file", "memory"} {
			c.storage = storage
			c.create("")
			c.equal("0", c.durable("C", "").Delivered.Stream)
			c.fill(3, "a")
			c.equal("[1 2]", c.take("C", 2))
			c.agree(extent{messages: 3, first: 1, last: 3})
			c.api("STREAM.DELETE.§", "")
		}
	}},
	{"a new consumer is known to all servers at once", func(c *client) {
		clients := []*client{c.via(0), c.via(1), c.via(2)}
		c.create("")
		for i := range 9 {
			clients[i%3].durable(fmt.Sprint("C", i), "")
			clients[i/3].about(fmt.Sprint("C", i))
		}
	}},
	{"sources in a loop (ADR-59)", func(c *client) {
		other := c.sibling("b")
		c.create(`"sources":[{"name":"§b"}]`)
		c.says(other.expect(10052, other.stream("CREATE", c.expand(`"sources":[{"name":"§"}]`))), "detected cycle")
	}},
	{"a step-down gives a stream another leader", func(c *client) {
		events := c.listen("$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED.§", "")
		c.create("")
		c.receive(events)
		c.current()
		before := c.info().Cluster
		c.api("STREAM.LEADER.STEPDOWN.§", "")
		var event struct{ Leader string }
		c.must(json.Unmarshal(c.receive(events).Data, &event))
		c.current()
		after := c.info().Cluster
		c.equal("true true", event.Leader != before.Leader, after.LeaderSince.After(*before.LeaderSince))
		c.equal("C 2 true", after.Name, len(after.Replicas), slices.IsSortedFunc(after.Replicas, func(a, b *jetstream.PeerInfo) int {
			return strings.Compare(a.Name, b.Name)
		}))
	}},
	{"a consumer announces its leader", func(c *client) {
		events := c.listen("$JS.EVENT.ADVISORY.CONSUMER.LEADER_ELECTED.§.C", "")
		c.create("")
		c.equal("2", len(c.durable("C", "").Cluster.Replicas))
		c.receive(events)
		c.move("CONSUMER.§.C")
		c.receive(events)
	}},
	{"details and lists", func(c *client) {
		c.create("")
		c.durable("C", "")
		c.fill(4, "a", "b")
		c.api("STREAM.MSG.DELETE.§", `{"seq":2}`)
		plain, details := c.info().State, c.api("STREAM.INFO.§", `{"deleted_details":true,"subjects_filter":">","offset":-1}`).State
		c.equal("1 [] [2] map[§.a:2 §.b:1] 1", plain.NumDeleted, plain.Deleted, details.Deleted, details.Subjects, plain.Consumers)
		for _, list := range []string{"STREAM.LIST", "STREAM.NAMES"} {
			a := c.api(list, `{"subject":"§.a","offset":-1}`)
			c.equal("1 0", a.Total, a.Offset)
		}
	}},
	{"advisories of a stream come once", func(c *client) {
		events := c.listen("$JS.EVENT.ADVISORY.STREAM.*.§", "")
		c.create("")
		c.move(theStream)
		c.update(`"max_msgs":5`)
		c.move(theStream)
		c.api("STREAM.DELETE.§", "")
		var kinds []string
		for len(kinds) < 3 {
			if kind := strings.Split(c.receive(events).Subject, ".")[4]; kind != "LEADER_ELECTED" {
				kinds = append(kinds, kind)
			}
		}
		slices.Sort(kinds)
		c.equal("[CREATED DELETED UPDATED]", kinds)
	}},
}
