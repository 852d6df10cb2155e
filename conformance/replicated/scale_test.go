package replicated

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/stall"
)

// A whereabouts is the part of an info that says where a stream is, and where it is going.
type whereabouts struct {
	Leader    string
	RaftGroup string `json:"raft_group"`
	Replicas  []struct {
		Name             string
		Current, Pending bool
	}
	Desired *struct {
		Name     string
		Replicas []struct{ Name string }
		Origin   struct{ Replicas int }
		Status   struct{ Type, Description, Err string }
	}
}

// servers returns the names of the leader and the other replicas, in order.
func (w whereabouts) servers() []string {
	names := []string{w.Leader}
	for _, r := range w.Replicas {
		names = append(names, r.Name)
	}
	slices.Sort(names)
	return names
}

func (c *client) whereabouts() whereabouts {
	c.Helper()
	var info struct{ Cluster whereabouts }
	c.await("an info", func() error {
		m, err := c.nc.RequestMsg(c.call("STREAM.INFO.§", ""), attempt)
		if err == nil && (json.Unmarshal(m.Data, &info) != nil || info.Cluster.Leader == "") {
			return errors.New(string(m.Data))
		}
		return err
	})
	return info.Cluster
}

// rests waits until the stream has n current replicas and no change is under way. It returns their servers.
func (c *client) rests(n int) (names []string) {
	c.Helper()
	c.await(fmt.Sprint(n, " replicas at rest"), func() error {
		w := c.whereabouts()
		for _, r := range w.Replicas {
			if !r.Current || r.Pending {
				return fmt.Errorf("%+v %+v", w, w.Desired)
			}
		}
		names = w.servers()
		return c.differs(fmt.Sprint(n, " <nil>"), len(names), w.Desired)
	})
	return names
}

// leaves is rests for a stream that a server has to leave. The stream's leader may not have heard of that yet.
func (c *client) leaves(server string, n int) (names []string) {
	c.Helper()
	c.await("a stream without "+server, func() error {
		names = c.rests(n)
		return c.differs("false", slices.Contains(names, server))
	})
	return names
}

// scale changes the number of replicas, and waits for the end of that change.
func (c *client) scale(n int, config string) []string {
	c.Helper()
	c.update(strings.TrimSuffix(fmt.Sprintf(`"num_replicas":%d,%s`, n, config), ","))
	return c.rests(n)
}

func number(server string) int { return int(server[1] - '0') }

// leadEach lets each replica lead in turn, and calls check meanwhile.
func (c *client) leadEach(check func()) {
	c.Helper()
	for _, name := range c.whereabouts().servers() {
		c.lead(theStream, number(name))
		check()
	}
}

// operator returns a client of the system account for the same stream.
func (c *client) operator(servers ...int) *client {
	c.Helper()
	other := *c
	other.nc = harness.Connect(c.T, c.cluster.Servers[servers[0]], nats.UserInfo("admin", "admin"))
	return &other
}

// A streamDetail is a stream in /jsz.
type streamDetail struct {
	Name    string
	Config  map[string]any
	Cluster whereabouts
}

// detail returns the stream as /jsz of a server shows it, or nil.
func (c *client) detail(s *harness.Server) *streamDetail {
	var page struct {
		Accounts []struct {
			Streams []*streamDetail `json:"stream_detail"`
		} `json:"account_details"`
	}
	text, _ := json.Marshal(harness.Page(c.T, s, "/jsz?streams=1&config=1"))
	c.must(json.Unmarshal(text, &page))
	for _, a := range page.Accounts {
		if i := slices.IndexFunc(a.Streams, func(d *streamDetail) bool { return d.Name == c.name }); i >= 0 {
			return a.Streams[i]
		}
	}
	return nil
}

// liesOn waits until exactly these servers show the stream in /jsz.
func (c *client) liesOn(servers ...string) {
	c.Helper()
	c.await("the servers with data", func() error {
		var have []string
		for i, s := range c.cluster.Servers {
			if c.detail(s) != nil {
				have = append(have, fmt.Sprint("n", i))
			}
		}
		return c.differs(fmt.Sprint(servers), have)
	})
}

// tagged gives server i the tags n<i>, and left for the first three servers or else right.
func tagged(size int) harness.ClusterOptions {
	o := options(size)
	o.Edit = func(i int, config string) string {
		return config + fmt.Sprintf("\nserver_tags: [n%d, %s]\n", i, []string{"left", "right"}[min(i/3, 1)])
	}
	return o
}

func placed(tags ...string) string {
	list, _ := json.Marshal(tags)
	return fmt.Sprintf(`"placement":{"tags":%s}`, list)
}

// TestScaleAndMove runs the changes that need no fault, in one cluster of six servers.
func TestScaleAndMove(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, tagged(6))
	together(t, 2*len(changing), func(i int) (string, func(*testing.T)) {
		storage := []string{"file", "memory"}[i%2]
		return changing[i/2].name + " in " + storage, func(t *testing.T) {
			c := connect(t, cluster, i%6)
			c.storage = storage
			changing[i/2].run(c)
		}
	})
	cluster.AwaitHealth(cluster.All()...)
}

// calm runs a check of leaders again if a stall has caused an election meanwhile.
func (c *client) calm(check func(c *client) error) {
	c.Helper()
	c.must(stall.Retry(c.T, harness.ElectionMargin, func(attempt int) error {
		other := c.sibling(fmt.Sprint("r", attempt))
		err := check(other)
		if crashes(other) == 0 {
			c.must(err)
		}
		return err
	}))
}

var changing = []behaviour{
	{"from one replica to three, five, three and one, with one leader and one group name between three and five", func(c *client) {
		c.calm(func(c *client) (err error) {
			c.create(`"num_replicas":1`)
			c.durable("C", "")
			leader, groups := c.whereabouts().Leader, []string{}
			for i, n := range []int{3, 5, 3, 1, 2} {
				c.fill(2, "a")
				c.equal(fmt.Sprint([]int{i + 1}), c.take("C", 1))
				c.liesOn(c.scale(n, "")...)
				c.holds(extent{messages: 2*i + 2, first: 1, last: 2*i + 2})
				c.stands("C", position{delivered: i + 1, ackFloor: i + 1, unacked: 0, pending: i + 1})
				w := c.whereabouts()
				groups, err = append(groups, w.RaftGroup), errors.Join(err, c.differs(leader, w.Leader))
			}
			kind := strings.ToUpper(c.storage[:1])
			c.equal(fmt.Sprintf("S-R3%s- true true true S-R2%[1]s-", kind), groups[0][:6], groups[1] == groups[0], groups[2] == groups[0],
				groups[3] == "", groups[4][:6])
			return err
		})
	}},
	{"new replicas get the ids of removed messages, open deliveries, and consumers of any number of replicas", func(c *client) {
		c.create(`"num_replicas":1`)
		c.durable("C", `"num_replicas":1`)
		c.durable("M", `"mem_storage":true`)
		c.durable("E", `"durable_name":"","name":"E","inactive_threshold":3600000000000`)
		gone, kept := c.entry("a", ""), c.entry("a", "")
		c.equal("1 2", c.expect(0, gone).Seq, c.expect(0, kept).Seq)
		c.fill(2, "a")
		c.api("STREAM.MSG.DELETE.§", `{"seq":1}`)
		c.equal("[2] [2 3] 3", c.take("C", 1), c.take("M", 2), c.next("C").seq)
		want := c.content()
		c.scale(5, "")
		c.durable("T", `"num_replicas":3`)
		c.scale(3, "")
		c.leadEach(func() {
			c.equal("1 2", c.expect(0, gone).Seq, c.expect(0, kept).Seq)
			c.equal(want, c.content())
			c.stands("C", position{delivered: 3, ackFloor: 2, unacked: 1, pending: 1})
			c.stands("M", position{delivered: 3, ackFloor: 3, unacked: 0, pending: 1})
			c.equal("1 3 3", c.about("C").Config["num_replicas"], c.about("T").Config["num_replicas"], c.about("E").Pending)
		})
	}},
	{"max_age keeps its clock", func(c *client) {
		const age = `"max_age":4000000000,"duplicate_window":1000000000`
		c.create(`"num_replicas":1,` + age)
		c.fill(1, "a")
		first := c.info().State.LastTime
		c.scale(3, age)
		c.leadEach(func() { c.equal("true", c.info().State.LastTime.Equal(first) || time.Since(first) > 4*time.Second) })
		c.holds(extent{messages: 0, first: 2, last: 1})
		c.leadEach(func() { c.holds(extent{messages: 0, first: 2, last: 1}) })
	}},
	{"a gap of a hundred million sequences", func(c *client) {
		origin, mirror := c.sibling("o"), fmt.Sprintf(`"subjects":null,"mirror":{"name":"%so"}`, c.name)
		origin.create(`"num_replicas":1`)
		origin.fill(1, "a")
		c.create(`"num_replicas":1,` + mirror)
		c.holds(extent{messages: 1, first: 1, last: 1})
		origin.api("STREAM.PURGE.§", `{"seq":100000001}`)
		last := origin.publish("a", "").Seq
		c.await("the copy", func() error { return c.differs(fmt.Sprint(last), c.info().State.LastSeq) })
		state := c.info().State
		c.scale(3, mirror)
		c.leadEach(func() { c.holds(extent{messages: state.Msgs, first: state.FirstSeq, last: last}) })
	}},
	{"scaling and moving under traffic lose no publish", func(c *client) {
		undisturbed(c.T, func() bool {
			c := c.sibling(fmt.Sprint("r", numbers.Add(1)))
			c.create(`"num_replicas":1,` + placed("n0"))
			w := startTraffic(c, 4)
			w.flows()
			c.equal("[n3]", c.scale(1, placed("n3")))
			c.scale(1, placed("right"))
			w.flows()
			c.equal("[n3 n4 n5]", c.scale(3, placed("right")))
			w.flows()
			c.equal("[n0 n1 n2]", c.scale(3, placed("left")))
			w.flows()
			c.scale(1, placed("left"))
			return w.verify()
		})
	}},
	{"the mirror of a moved stream ends with its state (ADR-59)", func(c *client) {
		mirror := c.sibling("m")
		c.create(placed("left"))
		mirror.create(fmt.Sprintf(`"num_replicas":1,"subjects":null,"mirror":{"name":%q}`, c.name))
		c.fill(5, "a")
		c.update(placed("right"))
		c.fill(5, "a")
		c.liesOn(c.rests(3)...)
		c.fill(5, "a")
		mirror.holds(extent{messages: 15, first: 1, last: 15})
		c.equal(c.content(), mirror.content())
	}},
	{"six changes of placement in quick succession", func(c *client) {
		c.create(`"num_replicas":1,` + placed("n0"))
		c.fill(3, "a")
		last := "n0"
		for i := range 6 {
			target := fmt.Sprint("n", (i+1)%6)
			a, err := c.request(c.stream("UPDATE", `"num_replicas":1,`+placed(target)))
			c.must(err)
			if a.Error.Code == 0 {
				last = target
			} else {
				c.equal("10124", a.Error.Code)
			}
			c.equal("true", len(c.whereabouts().Replicas) <= 1)
		}
		c.equal(last, c.rests(1)[0])
		c.holds(extent{messages: 3, first: 1, last: 3})
	}},
	{"refusals of moves and cancellations", func(c *client) {
		c.create(placed("left"))
		c.expect(10123, c.stream("UPDATE", `"num_replicas":1,`+placed("right")))
		c.says(c.expect(10005, c.stream("UPDATE", placed("nowhere"))), "tags not matched ['nowhere']")
		c.expect(10005, c.stream("UPDATE", `"placement":{"cluster":"elsewhere"}`))
		c.expect(10005, c.stream("UPDATE", `"num_replicas":5,`+placed("left")))
		c.expect(10129, c.call("STREAM.CANCEL_MOVE.§", ""))
		c.expect(10059, c.call("STREAM.CANCEL_MOVE.§x", ""))
		c.expect(10075, c.call("STREAM.PEER.REMOVE.§", `{"peer":"n0"}`))
		c.expect(10075, c.call("STREAM.PEER.EVACUATE.§", `{"peer":"n0"}`))
		c.expect(10040, c.call("STREAM.PEER.REMOVE.§", `{"peer":"n5"}`))
		c.expect(10003, c.call("STREAM.PEER.REMOVE.§", `{"peer":""}`))
		op := c.operator(1)
		op.expect(10035, op.call("ACCOUNT.STREAM.MOVE.nobody.§", `{"server":"n0"}`))
		op.expect(10059, op.call("ACCOUNT.STREAM.MOVE.$G.§x", `{"server":"n0"}`))
		op.expect(10044, op.call("ACCOUNT.STREAM.MOVE.$G.§", `{"server":"nobody"}`))
		op.expect(10040, op.call("ACCOUNT.STREAM.MOVE.$G.§", `{"server":"n5"}`))
		op.expect(10005, op.call("ACCOUNT.STREAM.MOVE.$G.§", `{"server":"n0"}`))
		op.expect(10129, op.call("ACCOUNT.STREAM.CANCEL_MOVE.$G.§", ""))
		op.expect(10044, op.call("SERVER.REMOVE", `{"peer":"nobody"}`))
		op.expect(10044, op.call("SERVER.EVACUATE", `{"peer_id":"nobody"}`))
		c.equal("[n0 n1 n2]", c.rests(3))
	}},
	{"a move by request, and back to a server that the stream has left", func(c *client) {
		c.create(`"num_replicas":1`)
		c.durable("C", "")
		op, home := c.operator(2), c.rests(1)[0]
		for i, request := range []string{`{"server":"` + home + `"}`, `{"tags":["` + home + `"]}`} {
			c.fill(3, "a")
			c.take("C", 1)
			op.once(op.call("ACCOUNT.STREAM.MOVE.$G.§", request), *patience)
			servers := c.rests(1)
			c.equal(fmt.Sprint(i == 1), servers[0] == home)
			c.liesOn(servers...)
		}
		c.holds(extent{messages: 6, first: 1, last: 6})
		c.stands("C", position{delivered: 2, ackFloor: 2, unacked: 0, pending: 4})
		c.equal("<nil>", c.info().Config["placement"])
	}},
	{"the removal of a peer with a spare keeps the consumers, and ends no pull as deleted", func(c *client) {
		c.create("")
		c.durable("C", "")
		c.durable("ONE", `"num_replicas":1`)
		c.fill(2, "a")
		c.equal("[1 2] [1]", c.take("C", 2), c.take("ONE", 1))
		pull, leader := c.pull("C", `{"batch":1}`), c.whereabouts().Leader
		c.order("STREAM.PEER.REMOVE.§", peer(leader))
		servers := c.leaves(leader, 3)
		c.liesOn(servers...)
		c.stands("C", position{delivered: 2, ackFloor: 2, unacked: 0, pending: 0})
		c.stands("ONE", position{delivered: 1, ackFloor: 1, unacked: 0, pending: 1})
		if m, err := pull.NextMsg(time.Millisecond); err == nil {
			c.equal("Leadership Change", m.Header.Get("Description"))
		}
	}},
	{"the only peer: both evacuation and removal move the data of a connected server", func(c *client) {
		for i, verbs := range [][]string{{"EVACUATE", "REMOVE"}, {"REMOVE"}} { // with a group of one voter, and without a group
			c := c.sibling(fmt.Sprint("v", i))
			c.create(`"num_replicas":1`)
			for k, verb := range verbs {
				c.fill(1, "a")
				before := c.rests(1)[0]
				c.order("STREAM.PEER."+verb+".§", peer(before))
				c.leaves(before, 1)
				c.equal(fmt.Sprint(k+1), c.info().State.Msgs)
			}
		}
	}},
	{"a change of retention keeps the messages that a consumer with one replica needs", func(c *client) {
		c.create("")
		c.durable("C", `"num_replicas":1`)
		c.fill(3, "a")
		c.take("C", 1)
		c.update(`"retention":"interest"`)
		c.update(`"retention":"interest","description":"edited"`)
		c.holds(extent{messages: 2, first: 2, last: 3})
		c.take("C", 1)
		c.update(`"retention":"limits"`)
		c.take("C", 1)
		c.rests(3)
		c.leadEach(func() { c.holds(extent{messages: 1, first: 3, last: 3}) })
	}},
	{"one update scales and changes subjects, and a consumer of the old subject stays", func(c *client) {
		c.create("")
		c.durable("C", `"filter_subject":"§.a"`)
		c.fill(1, "a")
		c.update(`"num_replicas":1,"subjects":["§.b"]`)
		c.equal("2", c.publish("b", "").Seq)
		c.rests(1)
		c.scale(3, `"subjects":["§.b"]`)
		c.equal("2 [1]", len(c.about("C").Cluster.Replicas), c.take("C", 1))
	}},
	{"a target keeps the position of its source when it scales, and one update scales and drops the source (ADR-59)", func(c *client) {
		origin, source := c.sibling("o"), fmt.Sprintf(`"sources":[{"name":"%so"}]`, c.name)
		origin.create(`"num_replicas":1`)
		origin.fill(3, "a")
		c.create(`"num_replicas":1,` + source)
		c.holds(extent{messages: 3, first: 1, last: 3})
		c.api("STREAM.PURGE.§", "")
		c.scale(3, source)
		n := 0
		c.leadEach(func() {
			origin.fill(1, "a")
			n++
			c.holds(extent{messages: n, first: 4, last: 3 + n})
		})
		c.scale(1, "")
		c.equal("<nil>", c.info().Config["sources"])
	}},
	{"work queue consumers with their own filters get each message while the stream scales", func(c *client) {
		const queue = `"retention":"workqueue"`
		c.create(`"num_replicas":1,` + queue)
		for i := range 51 {
			c.durable(fmt.Sprint("C", i), fmt.Sprintf(`"filter_subject":"§.%d"`, i))
			c.fill(1, fmt.Sprint(i))
		}
		for i := range 51 {
			if i == 10 {
				c.must(c.nc.PublishMsg(c.stream("UPDATE", queue)))
			}
			c.equal(fmt.Sprint([]int{i + 1}), c.take(fmt.Sprint("C", i), 1))
		}
		c.scale(3, queue)
		c.leadEach(func() { c.holds(extent{messages: 0, first: 52, last: 51}) })
	}},
	{"a refused update takes its scaling back", func(c *client) {
		c.create(`"num_replicas":1`)
		c.durable("C", `"max_ack_pending":100`)
		c.fill(1, "a")
		c.says(c.expect(10069, c.stream("UPDATE", `"consumer_limits":{"max_ack_pending":10}`)), "violates consumers")
		c.liesOn(c.rests(1)...)
		c.equal("1 [1]", c.info().Config["num_replicas"], c.take("C", 1))
	}},
}
