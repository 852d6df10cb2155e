package replicated

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// A survivor prepares a state, and returns the check that follows each fault.
type survivor struct {
	name    string
	prepare func(c *client) (check func(c *client))
}

var survivors = []survivor{
	{"messages, times and ids", func(c *client) func(*client) {
		created := c.create(`"duplicate_window":3600000000000`).Created
		c.publish("a", "first", "Nats-Msg-Id: one")
		c.fill(9, "a", "b", "c")
		c.api("STREAM.MSG.DELETE.§", `{"seq":3}`)
		c.api("STREAM.PURGE.§", `{"filter":"§.c"}`)
		want := c.content()
		return func(c *client) {
			c.equal(want, c.content())
			a := c.publish("a", "again", "Nats-Msg-Id: one")
			c.equal("1 true true", a.Seq, a.Duplicate, c.info().Created.Equal(created))
		}
	}},
	{"a purged stream keeps its sequence", func(c *client) func(*client) {
		c.create(`"first_seq":1000000000`)
		next := 1_000_000_000
		return func(c *client) {
			c.holds(extent{messages: 0, first: next, last: next - 1})
			c.equal(fmt.Sprint(next), c.publish("a", "").Seq)
			c.api("STREAM.PURGE.§", "")
			next++
		}
	}},
	{"a counter keeps its sum (ADR-49)", func(c *client) func(*client) {
		c.create(`"allow_msg_counter":true`)
		total := 0
		return func(c *client) {
			total += 3
			c.publish("a", "", "Nats-Incr: +3")
			c.equal(fmt.Sprintf(`{"val":"%d"}`, total), string(c.api("STREAM.MSG.GET.§", `{"last_by_subj":"§.a"}`).Message.Data))
		}
	}},
	{"positions of consumers", func(c *client) func(*client) {
		c.create("")
		c.fill(2, "a")
		c.durable("NEW", `"deliver_policy":"new"`)
		c.durable("C", "")
		c.durable("PAUSED", `"pause_until":"2100-01-01T00:00:00Z"`)
		c.next("C") // never acknowledged
		c.take("C", 1)
		last := 2
		return func(c *client) {
			c.stands("C", position{delivered: last, ackFloor: 0, unacked: 1, pending: 0})
			c.equal(fmt.Sprint(last-2, true), c.about("NEW").Pending, c.about("PAUSED").Paused)
			c.fill(1, "a")
			last++
			c.equal(fmt.Sprint([]int{last}), c.take("C", 1))
		}
	}},
	{"refused messages and duplicates leave the replicas equal", func(c *client) func(*client) {
		c.create(`"duplicate_window":3600000000000`)
		last := 0
		return func(c *client) {
			last++
			c.equal(fmt.Sprint(last), c.publish("a", "", fmt.Sprint("Nats-Msg-Id: kept ", last)).Seq)
			c.equal("map[0:150 10071:150]", c.publishMany(300, func(i int) *nats.Msg {
				return c.entry("a", "", []string{"Nats-Msg-Id: kept 1", "Nats-Expected-Last-Sequence: 999"}[i%2])
			}))
			c.holds(extent{messages: last, first: 1, last: last})
		}
	}},
	{"purges by sequence and keep (ADR-10)", func(c *client) func(*client) {
		c.create("")
		c.fill(10, "a", "b")
		c.api("STREAM.PURGE.§", `{"seq":3}`)
		c.api("STREAM.PURGE.§", `{"filter":"§.b","keep":1}`)
		want := c.content()
		return func(c *client) { c.holds(extent{messages: 5, first: 3, last: 10}); c.equal(want, c.content()) }
	}},
	{"TTLs and delete markers (ADR-43)", func(c *client) func(*client) {
		c.create(`"allow_msg_ttl":true,"subject_delete_marker_ttl":3600000000000,"max_msgs_per_subject":1,"allow_rollup_hdrs":true`)
		c.publish("a", "", "Nats-TTL: 1s")
		last := 2
		return func(c *client) { // each message meets the next fault, and gets one marker
			c.holds(extent{messages: 1, first: last, last: last})
			c.hasHeader(last, "Nats-Marker-Reason: MaxAge")
			c.equal(fmt.Sprint(last+1), c.publish("a", "", "Nats-TTL: 1s").Seq)
			last += 2
		}
	}},
	{"times of a consumer", func(c *client) func(*client) {
		want := c.busyConsumer()
		return func(c *client) { c.equal(want, c.activity("C")) }
	}},
	{"a message that has reached max_deliver", func(c *client) func(*client) {
		c.create(`"retention":"interest"`)
		c.durable("C", `"max_deliver":1,"ack_wait":100000000`)
		c.fill(1, "a")
		c.next("C")
		c.await("no pending message", func() error { c.dry("C"); return c.differs("0", c.about("C").AckPending) })
		return func(c *client) { c.dry("C"); c.holds(extent{messages: 1, first: 1, last: 1}) }
	}},
	{"a lowered max_consumers", func(c *client) func(*client) {
		c.create(`"max_consumers":2`)
		c.durable("A", "")
		c.durable("B", "")
		c.update(`"max_consumers":1`)
		return func(c *client) {
			c.about("A")
			c.about("B")
			c.expect(10026, c.consumer("C", ""))
		}
	}},
	{"retention by interest", func(c *client) func(*client) {
		c.create(`"retention":"interest"`)
		c.durable("FAST", "")
		c.durable("SLOW", "")
		c.fill(1, "a")
		c.take("FAST", 1)
		last := 1
		return func(c *client) {
			c.holds(extent{messages: 1, first: last, last: last})
			c.fill(1, "a")
			c.equal(fmt.Sprint([]int{last + 1}, []int{last}), c.take("FAST", 1), c.take("SLOW", 1))
			last++
		}
	}},
	{"mirror and source (ADR-59)", func(c *client) func(*client) {
		c.create("")
		c.sibling("m").create(c.expand(`"subjects":null,"mirror":{"name":"§"}`))
		c.sibling("s").create(c.expand(`"sources":[{"name":"§"}]`))
		last := 0
		return func(c *client) {
			c.fill(1, "a")
			last++
			c.sibling("m").holds(extent{messages: last, first: 1, last: last})
			c.sibling("s").holds(extent{messages: last, first: 1, last: last})
		}
	}},
}

// TestSurvival lets the same streams live through one fault after another.
func TestSurvival(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(3))
	type state struct {
		name  string
		c     *client
		check func(*client)
	}
	var states []state
	for _, storage := range []string{"file", "memory"} {
		for _, s := range survivors {
			c := connect(t, cluster)
			c.storage = storage
			states = append(states, state{s.name + " in " + storage, c, s.prepare(c)})
		}
	}
	check := func(fault string, servers []int, lead bool) {
		together(t, len(states), func(i int) (string, func(*testing.T)) {
			return fault + "/" + states[i].name, func(t *testing.T) {
				c := *states[i].c
				c.T = t
				if lead {
					c.via(servers...).lead(theStream, servers[0])
				}
				states[i].check(c.via(servers...))
			}
		})
		if t.Failed() {
			t.FailNow()
		}
	}
	for i := range 3 {
		cluster.Kill(i)
		check(fmt.Sprint("without n", i), cluster.All(i), false)
		if i > 0 {
			cluster.Wipe(i)
		}
		cluster.Start(i)
		cluster.AwaitHealth(cluster.All()...)
		check(fmt.Sprint("led by n", i), []int{i}, true)
	}
	states = states[:len(survivors)] // streams in memory do not survive the end of all servers
	for fault, end := range map[string]func(...int){"all killed": cluster.Kill, "all stopped": cluster.Stop} {
		end(cluster.All()...)
		cluster.Start(cluster.All()...)
		check(fault, cluster.All(), false)
		cluster.AwaitHealth(cluster.All()...)
	}
}

// A server comes back after many messages, deletes and a purge. With 16 KiB messages the log is no longer there.
func TestCatchUp(t *testing.T) {
	t.Parallel()
	o := options(3)
	o.JetStream += `, key: "a key for tests", max_outstanding_catchup: 1MB`
	cluster := harness.StartCluster(t, o)
	small := connect(t, cluster, 0)
	large, memory := small.sibling("large"), small.sibling("memory")
	memory.storage = "memory"
	all := []*client{small, large, memory}
	for _, c := range all {
		c.create(`"compression":"s2","allow_direct":true,"duplicate_window":3600000000000`) // an emulator outlasts the default
		c.publish("key", "old")
		c.current()
	}
	cluster.Kill(2)
	late := small.sibling("late")
	late.create("")
	for _, c := range all {
		n, size := 10_000, 16
		if c == large {
			n, size = 3000, 16<<10
		}
		c.flood(n, strings.Repeat("x", size))
		c.publish("key", "new", "Nats-Msg-Id: new")
		c.api("STREAM.MSG.DELETE.§", `{"seq":1}`)
		c.api("STREAM.PURGE.§", `{"filter":"§.odd"}`)
		c.durable("C", `"filter_subject":"§.key"`)
		c.take("C", 1)
	}
	for range 2 { // the first attempt is interrupted
		cluster.Start(2)
		cluster.Kill(2)
	}
	cluster.Start(2)
	cluster.AwaitHealth(2)
	for _, c := range all {
		c = c.via(2)
		c.await("a direct get", func() error {
			m, err := c.nc.Request(c.expand("$JS.API.DIRECT.GET.§.§.key"), nil, attempt)
			if err == nil {
				c.equal("new", string(m.Data))
			}
			return err
		})
		want := c.info().State
		c.lead(theStream, 2)
		c.equal(fmt.Sprintf("%+v", want), fmt.Sprintf("%+v", c.info().State))
		c.equal("true 0 0", c.publish("key", "", "Nats-Msg-Id: new").Duplicate, c.about("C").Pending, c.about("C").AckPending)
	}
	late.lead(theStream, 2)
}

// flood publishes n messages, to the subjects even and odd in turn, with many under way.
func (c *client) flood(n int, body string) {
	c.Helper()
	const workers = 50
	errs := make(chan error, workers)
	for w := range workers {
		go func() {
			var err error
			for i := w; i < n && err == nil; i += workers {
				var a answer
				if a, err = c.request(c.entry([]string{"even", "odd"}[i%2], body)); err == nil {
					err = c.differs("0", a.Error.Code)
				}
			}
			errs <- err
		}()
	}
	for range workers {
		c.must(<-errs)
	}
}
