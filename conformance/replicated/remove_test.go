package replicated

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
	"peregrine/jetstream/api"
)

// metaShows waits until a member of meta_cluster in /jsz of a server has a value.
func (c *client) metaShows(server int, member, want string) {
	c.Helper()
	c.await(member+" of the meta group", func() error {
		meta, _ := harness.Page(c.T, c.cluster.Servers[server], "/jsz")["meta_cluster"].(map[string]any)
		return c.differs(want, meta[member])
	})
}

// order repeats a request that takes away a peer or a server. A repetition may find that done already.
func (c *client) order(subject, body string) {
	c.Helper()
	began := time.Now()
	for first := true; ; first = false {
		a, err := c.once(c.call(subject, body), *patience)
		if err == nil && (a.Error.Code == 0 || (!first && (a.Error.Code == 10040 || a.Error.Code == 10044))) {
			return
		}
		if err == nil && strings.Contains(a.Error.Description, "is connected") && time.Since(began) < *patience {
			continue // the meta leader has not noticed the end of the server yet
		}
		if (err == nil && a.Error.Code != 10202) || errors.Is(err, nats.ErrTimeout) {
			c.Fatalf("%s %s: %+v, %v", subject, body, a.Error, err)
		}
	}
}

// everyAnswer sends a request that each server answers, and returns n answers.
func (c *client) everyAnswer(n int, subject, body string) string {
	c.Helper()
	sub, err := c.nc.SubscribeSync(nats.NewInbox())
	c.must(err)
	defer sub.Unsubscribe()
	c.must(c.nc.PublishRequest("$JS.API."+subject, sub.Subject, []byte(body)))
	var all strings.Builder
	for range n {
		m, err := sub.NextMsg(attempt)
		if err != nil {
			return err.Error()
		}
		all.Write(m.Data)
	}
	return all.String()
}

// allSay repeats a request until n servers give an answer with a text.
func (c *client) allSay(n int, subject, body, text string) {
	c.Helper()
	c.await(text, func() error {
		if all := c.everyAnswer(n, subject, body); strings.Count(all, text) != n {
			return errors.New(all)
		}
		return nil
	})
}

func peer(name string) string { return fmt.Sprintf(`{"peer":%q}`, name) }

// The target of a move is paused, and later the target of a scaling is down.
func TestChangeWaitsForItsTarget(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, tagged(4))
	c := connect(t, cluster, 0)
	op, two := c.operator(0), `"num_replicas":2,`
	c.create(two + placed("left"))
	c.fill(3, "a")
	origin := c.rests(2)
	target := placed("!"+origin[0], "!"+origin[1])
	stall := func() (resume func()) {
		c.await("a move to a server that counts as up", func() error {
			cluster.AwaitHealth(3)
			op.once(op.call("META.LEADER.STEPDOWN", `{"placement":{"preferred":"n0"}}`), attempt)
			op.metaShows(0, "leader", "n0")
			resume = cluster.Pause(3)
			a, err := c.request(c.stream("UPDATE", two+target))
			if err = errors.Join(err, c.differs("0", a.Error.Code)); err != nil {
				resume()
			}
			return err
		})
		return resume
	}

	vias := []*client{c, c.via(1), c.via(2)}
	resume := stall()
	c.fill(1, "a")
	c.await("the state of the move in infos and in /jsz", func() (err error) {
		w := c.whereabouts()
		err = c.differs("[n0 n1 n2 n3] 2 2 unavailable", w.servers(), len(w.Desired.Replicas), w.Desired.Origin.Replicas, w.Desired.Status.Type)
		err = errors.Join(err, c.differs("true true", w.Replicas[2].Pending, w.Leader == origin[0] || w.Leader == origin[1]))
		for i, s := range cluster.Servers[:3] {
			err = errors.Join(err, c.differs(fmt.Sprint(w.servers(), true), vias[i].whereabouts().servers(), vias[i].whereabouts().Desired != nil))
			d := c.detail(s)
			if d == nil || d.Cluster.Desired == nil {
				return errors.New("a server shows no move")
			}
			err = errors.Join(err, c.differs(fmt.Sprintf("n3 map[tags:[!%s !%s]]", origin[0], origin[1]), d.Cluster.Desired.Replicas[1].Name,
				d.Config["placement"]))
			last := d.Cluster.Replicas[len(d.Cluster.Replicas)-1]
			err = errors.Join(err, c.differs("n3 true unavailable", last.Name, last.Pending, d.Cluster.Desired.Status.Type))
			for _, r := range d.Cluster.Replicas {
				err = errors.Join(err, c.differs("false", r.Pending && (r.Name == origin[0] || r.Name == origin[1])))
			}
		}
		return err
	})
	c.expect(10124, c.stream("UPDATE", `"num_replicas":1,`+target))
	c.expect(10124, c.stream("UPDATE", two+placed("left")))
	op.expect(10124, op.call("ACCOUNT.STREAM.MOVE.$G.§", `{"server":"n3"}`))
	c.update(two + target + `,"description":"edited"`)
	c.equal("map[tags:[left]] edited", c.api("STREAM.CANCEL_MOVE.§", "").Config["placement"], c.info().Config["description"])
	c.equal(fmt.Sprint(origin), c.rests(2))
	resume()
	c.liesOn(origin...)

	resume = stall()
	op.once(op.call("META.LEADER.STEPDOWN", `{"placement":{"preferred":"n1"}}`), attempt) // the next meta leader ends the move
	resume()
	c.liesOn(c.rests(2)...)
	c.equal("n3", c.rests(2)[1])
	c.leadEach(func() { c.holds(extent{messages: 4, first: 1, last: 4}) })

	c = c.sibling("s")
	c.create(`"num_replicas":1,` + placed("n0"))
	c.update(`"num_replicas":1`)
	cluster.Kill(3)
	c.await("a server that is down", func() error {
		return c.differs("true", cluster.Servers[0].Log.Count(`lost its connections to server "n3"`) > 0)
	})
	c.update(`"num_replicas":4`)
	c.equal("1", c.publish("a", "").Seq) // the stream keeps its quorum
	c.expect(10226, c.stream("UPDATE", `"num_replicas":4,`+placed("left")))
	c.equal("[n0 n1 n2]", c.scale(3, ""))
	c.leadEach(func() { c.holds(extent{messages: 1, first: 1, last: 1}) })
}

func TestServersComeAndGo(t *testing.T) {
	t.Parallel()
	cluster := harness.NewCluster(t, tagged(4))
	cluster.Unlisted = []int{3}
	cluster.Start(0, 1, 2)
	cluster.AwaitHealth(0, 1, 2)
	short := connect(t, cluster, 1)
	op, lowered, full := short.operator(1), short.sibling("l"), short.sibling("f")
	full.create(`"num_replicas":2,` + placed("!n0"))
	for _, c := range []*client{short, lowered} {
		c.create("")
		c.durable("C", "")
		c.fill(2, "a")
		c.take("C", 1)
	}

	op.order("SERVER.EVACUATE", peer("n0")) // without a spare
	short.equal("[n1 n2] [n1 n2] [n1 n2]", short.rests(2), lowered.rests(2), lowered.scale(2, ""))
	op.metaShows(1, "cluster_size", "3")
	cluster.Start(3)
	short.equal("[n1 n2 n3] [n1 n2]", short.rests(3), full.rests(2))
	lowered.says(lowered.expect(10005, lowered.stream("UPDATE", `"num_replicas":4`)), "peer cordoned")
	op.order("SERVER.CORDON", `{"peer":"n0","cordon":false}`)
	lowered.equal("[n0 n1 n2 n3]", lowered.scale(4, ""))

	removed := harness.Subscribe(t, op.nc, "$JS.EVENT.ADVISORY.SERVER.REMOVED", "")
	harness.Heard(t, op.operator(2).nc, op.nc)
	var id string
	for _, r := range short.operator(1).peersOf(1) {
		if r.Name == "n2" {
			id = r.Peer
		}
	}
	op.order("SERVER.REMOVE", fmt.Sprintf(`{"peer":"nobody","peer_id":%q}`, id))
	op.equal("true", strings.Contains(string(op.receive(removed).Data), `"server":"n2"`))
	op.metaShows(1, "cluster_size", "3")
	short.equal("[n0 n1 n3] [n0 n1 n3] [n1 n3]", short.leaves("n2", 3), lowered.leaves("n2", 3), full.leaves("n2", 2))
	short.via(2).equal("[2]", short.via(2).take("C", 1)) // the removed server serves its clients until it stops

	cluster.Stop(2)
	cluster.Start(2)
	op.metaShows(1, "cluster_size", "4")
	lowered.rests(4)
	lowered.leadEach(func() { lowered.stands("C", position{delivered: 1, ackFloor: 1, unacked: 0, pending: 1}) })

	cluster.Stop(cluster.All()...) // a server that has been absent since the start still has its name
	cluster.Start(0, 1, 2)
	op = op.operator(1)
	lowered.expect(10075, lowered.call("STREAM.PEER.REMOVE.§", peer("n3")))
	op.order("SERVER.REMOVE", peer("n3"))
	short.equal("[n0 n1 n2] 3", short.leaves("n3", 3), short.publish("a", "").Seq)
}

type metaPeer struct{ Name, Peer string }

// peersOf returns all servers of the meta group, as a server shows them.
func (c *client) peersOf(server int) []metaPeer {
	var page struct {
		Meta struct {
			Leader, Peer string
			Replicas     []metaPeer
		} `json:"meta_cluster"`
	}
	text, _ := json.Marshal(harness.Page(c.T, c.cluster.Servers[server], "/jsz"))
	c.must(json.Unmarshal(text, &page))
	return append(page.Meta.Replicas, metaPeer{page.Meta.Leader, page.Meta.Peer})
}

// Three streams lose two of their three servers for good. Then the meta group loses two of the three that are left.
func TestMajoritiesAreLost(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, tagged(5))
	byPeer := connect(t, cluster, 0)
	op, byServer, noSpare := byPeer.operator(0), byPeer.sibling("s"), byPeer.sibling("n")
	all := []*client{byPeer, byServer, noSpare}
	for _, c := range all {
		c.create(placed("left"))
		c.durable("C", "")
		c.fill(3, "a")
		c.take("C", 1)
		if c != noSpare {
			c.update("")
		}
		c.current()
	}
	op.allSay(5, "META.RESCUE", `{"quorum_needed":1}`, "10224")
	op.allSay(5, "META.RESCUE", "", "10003")

	cluster.Kill(1, 2)
	op.await("two servers that are down", func() error {
		text, _ := json.Marshal(harness.Page(t, cluster.Servers[0], "/jsz")["meta_cluster"])
		return op.differs("2 true", strings.Count(string(text), `"offline":true`), strings.Contains(string(text), `"leader"`))
	})
	noSpare.expect(10075, noSpare.call("STREAM.PEER.REMOVE.§", peer("n1")))
	noSpare.await("the scaling, which gets no answer", func() error {
		noSpare.must(noSpare.nc.PublishMsg(noSpare.stream("UPDATE", `"num_replicas":1,`+placed("left"))))
		return noSpare.differs("1", noSpare.detail(cluster.Servers[0]).Config["num_replicas"])
	})
	for _, name := range []string{"n1", "n2"} {
		byPeer.order("STREAM.PEER.REMOVE.§", peer(name))
		noSpare.order("STREAM.PEER.REMOVE.§", peer(name))
	}
	byPeer.equal("[n0 n3 n4] [n0]", byPeer.rests(3), noSpare.rests(1))
	op.order("SERVER.REMOVE", peer("n1"))
	op.order("SERVER.REMOVE", peer("n2"))
	byServer.equal("[n0 n3 n4]", byServer.rests(3))
	for _, c := range all {
		c.equal("4 [2]", c.publish("a", "").Seq, c.take("C", 1))
		c.current()
	}

	op.metaShows(0, "quorum_needed", "2")
	cluster.Kill(3, 4)
	op.metaShows(0, "leader", "<nil>")
	op.allSay(1, "META.RESCUE", `{"quorum_needed":3}`, "exceeds the present one")
	advisory := harness.Subscribe(t, op.nc, "$JS.EVENT.ADVISORY.SERVER.META_RESCUE", "")
	op.allSay(1, "META.RESCUE", `{"quorum_needed":1}`, `"prev_quorum":2,"new_quorum":1`)
	op.receive(advisory)
	op.metaShows(0, "leader", "n0")
	op.metaShows(0, "rescue", "true")
	op.order("SERVER.REMOVE", peer("n3"))
	op.order("SERVER.REMOVE", peer("n4"))
	op.metaShows(0, "rescue", "<nil>")
	op.expect(10005, op.call("SERVER.REMOVE", peer("n0")))
	for _, c := range all {
		c.equal("5 [3]", c.publish("a", "").Seq, c.take("C", 1))
	}
	cluster.AwaitHealth(0)
}

// Server 3 is in the zone of server 0, and server 4 takes no streams.
func TestChangesObeyPlacementAndLimits(t *testing.T) {
	t.Parallel()
	o, name := options(5), "C"
	o.JetStream += ", unique_tag: zone"
	o.Config = `no_auth_user: a
accounts { A { users: [{user: a, password: a}], jetstream { max_file: 3MB } }, $SYS { users: [{user: admin, password: admin}] } }`
	o.Edit = func(i int, config string) string {
		return strings.Replace(config, "name: C,", "name: "+name+",", 1) +
			"\nserver_tags: " + []string{`["zone:a"]`, `["zone:b"]`, `["zone:c"]`, `["zone:a"]`, `["zone:d", "!jetstream"]`}[i]
	}
	cluster := harness.StartCluster(t, o)
	c := connect(t, cluster, 0)
	large := c.sibling("l")
	large.create(`"num_replicas":1,"max_bytes":2000000`)
	large.says(large.expect(10047, large.stream("UPDATE", `"max_bytes":2000000`)), "insufficient storage resources")

	c.create(`"num_replicas":1`)
	c.fill(10, "a")
	refusal := c.expect(10005, c.stream("UPDATE", `"num_replicas":4`))
	c.says(refusal, "exclude tag set")
	c.says(refusal, "server tag not unique")
	for _, replicas := range []int{3, 1, 3} {
		c.scale(replicas, "")
		c.await("the usage of the account", func() error {
			var info struct{ Storage uint64 }
			m, err := c.nc.RequestMsg(c.call("INFO", ""), attempt)
			if err != nil {
				return err
			}
			return errors.Join(json.Unmarshal(m.Data, &info), c.differs(fmt.Sprint(uint64(replicas)*c.info().State.Bytes), info.Storage))
		})
	}
	cluster.Kill(1)
	c.operator(0).order("SERVER.REMOVE", peer("n1"))
	c.rests(2) // no server of another zone is left

	cluster.Stop(0, 2, 3, 4)
	name = "D" // the streams follow their servers into the renamed cluster
	cluster.Start(cluster.All()...)
	c.rests(3)
	large.await("a second replica", func() error {
		a, err := large.request(large.stream("UPDATE", `"num_replicas":2`))
		return errors.Join(err, large.differs("0 D", a.Error.Code, a.Cluster.Name))
	})
	c.leadEach(func() { c.holds(extent{messages: 10, first: 1, last: 10}) })
}

func TestCordonWithAServerIDEndsWithItsProcess(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, tagged(3))
	c := connect(t, cluster, 0)
	op := c.operator(0)
	id := harness.Page(t, cluster.Servers[2], "/varz")["server_id"]
	request := func(cordon bool, id any) string {
		return fmt.Sprintf(`{"peer":"n2","cordon":%t,"server_id":%q}`, cordon, id)
	}
	c.create("") // all three servers have their records then
	op.says(op.expect(10005, op.call("SERVER.CORDON", request(true, "FORMER"))), "another server_id")
	op.order("SERVER.CORDON", request(true, id))
	op.order("SERVER.CORDON", request(false, "FORMER"))
	op.metaShows(1, "cordoned", fmt.Sprintf("[map[name:n2 peer:%s server_id:%s]]", api.Hash("n2"), id))
	other := c.sibling("other")
	other.says(other.expect(10005, other.stream("CREATE", "")), "peer cordoned")

	cluster.Stop(2)
	cluster.Start(2)
	op.metaShows(1, "cordoned", "<nil>")
	cluster.AwaitHealth(cluster.All()...)
	other.create("")
}
