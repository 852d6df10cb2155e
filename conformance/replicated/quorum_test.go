package replicated

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// refrain is how long a test waits for an answer that must not come. It is longer than several elections.
const refrain = 3 * time.Second

// unacknowledged checks that the stream does not confirm a message.
func (c *client) unacknowledged(body string, headers ...string) {
	c.Helper()
	if a, err := c.once(c.entry("a", body, headers...), refrain); err == nil && a.Error.Code == 0 {
		c.Fatalf("%q is acknowledged with sequence %d", body, a.Seq)
	}
}

// A leader that is cut off confirms and delivers nothing. Its messages vanish, and later ones take their sequences.
func TestLeaderInAMinority(t *testing.T) {
	t.Parallel()
	o := options(3)
	o.Cuttable = true
	cluster := harness.StartCluster(t, o)
	for i, storage := range []string{"file", "memory"} {
		c := connect(t, cluster, i)
		c.storage = storage
		others := c.via(cluster.All(i)...)
		c.create("")
		c.durable("C", "")
		c.fill(1, "a")
		c.current()
		c.lead(theConsumer, i)
		c.lead(theStream, i)

		heal := cluster.Cut(i)
		pull := c.pull("C", `{"batch":1,"expires":2000000000}`)
		c.unacknowledged("lost", "Nats-Msg-Id: in flight")
		if m, err := pull.NextMsg(harness.Quiet); err == nil && m.Reply != "" {
			t.Fatalf("delivered without a quorum: %s", m.Reply)
		}
		c.equal("2", others.publish("a", "kept").Seq)
		d := others.next("C")
		c.equal("1 1", d.seq, d.count)
		heal()

		c.current()
		c.lead(theStream, i)
		c.equal("kept", string(c.api("STREAM.MSG.GET.§", `{"seq":2}`).Message.Data))
		c.equal("3", c.publish("a", "again", "Nats-Msg-Id: in flight").Seq)
		c.agree(extent{messages: 3, first: 1, last: 3})
	}
}

// Only the one server that has an acknowledged message may bring the stream back.
func TestNoLeaderWithoutTheData(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(3))
	c := connect(t, cluster)
	c.create("")
	c.fill(1, "a")
	c.current()
	cluster.Stop(2)
	c.fill(1, "a")
	cluster.Kill(0, 1)
	cluster.Wipe(1)
	cluster.Start(1, 2)
	c = c.via(2)
	c.unacknowledged("too early")
	if a, err := c.once(c.call("STREAM.INFO.§", ""), refrain); err == nil && a.Cluster.Leader != "" {
		t.Fatalf("%s leads", a.Cluster.Leader)
	}
	cluster.Start(0)
	cluster.AwaitHealth(cluster.All()...)
	c.agree(extent{messages: 2, first: 1, last: 2})
}

// Five servers: placement, two failures, a third one, and lame duck mode.
func TestFiveServers(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(5))
	c := connect(t, cluster, 0)
	replicas := map[string]int{}
	for i := range 10 {
		s := c.sibling(fmt.Sprint("n", i))
		s.create("")
		s.current()
		for _, name := range s.members() {
			replicas[name]++
		}
	}
	c.equal("map[n0:6 n1:6 n2:6 n3:6 n4:6]", replicas)

	c.create(`"num_replicas":5`)
	c.durable("C", "")
	c.fill(2, "a")
	c.current()
	c.lead(theStream, 4)
	cluster.Kill(3, 4)
	c.equal("3 [1]", c.publish("a", "").Seq, c.take("C", 1))
	cluster.Kill(2)
	c.unacknowledged("maybe", "Nats-Msg-Id: maybe")
	late := c.sibling("late")
	if a, err := late.once(late.stream("CREATE", ""), refrain); err == nil && a.Error.Code == 0 {
		t.Fatal("two of five servers have created a stream")
	}
	cluster.Start(2, 3, 4)
	cluster.AwaitHealth(cluster.All()...)
	c.equal("4 [2]", c.publish("a", "maybe", "Nats-Msg-Id: maybe").Seq, c.take("C", 1))
	c.agree(extent{messages: 4, first: 1, last: 4})

	c.lead(theStream, 4)
	c.via(4) // keeps the server from ending at once
	cluster.Servers[4].Signal(syscall.SIGUSR2)
	c.await("another leader", func() error { return c.differs("false", c.leader(theStream) == 4) })
	c.equal("5", c.publish("a", "").Seq)
}

// members returns the names of the servers that have the stream, each once.
func (c *client) members() []string {
	info := c.info().Cluster
	names := []string{info.Leader}
	for _, r := range info.Replicas {
		names = append(names, r.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Two replicas need each other, and a single one is offline with its server.
func TestFewerReplicas(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(3))
	two := connect(t, cluster)
	two.create(`"num_replicas":2`)
	two.fill(1, "a")
	var one *client
	var down int
	for i := 0; one == nil; i++ {
		s := two.sibling(fmt.Sprint("n", i))
		name := s.create(`"num_replicas":1`).Cluster.Leader
		if slices.Contains(two.members(), name) {
			one = s
			down, _ = strconv.Atoi(strings.TrimPrefix(name, "n"))
		}
	}
	one.durable("C", "")
	one.fill(1, "a")
	one.take("C", 1)
	one, two = one.via(cluster.All(down)...), two.via(cluster.All(down)...)
	pull := one.waiting()
	cluster.Stop(down)
	one.equal("409 Server Shutdown", one.ending(pull))
	two.unacknowledged("maybe", "Nats-Msg-Id: maybe")
	one.await("the stream is offline", func() error {
		a, _ := one.once(one.call("STREAM.INFO.§", ""), attempt)
		return one.differs("10118", a.Error.Code)
	})
	cluster.Start(down)
	two.equal("2", two.publish("a", "maybe", "Nats-Msg-Id: maybe").Seq)
	one.holds(extent{messages: 1, first: 1, last: 1})
	one.stands("C", position{delivered: 1, ackFloor: 1, unacked: 0, pending: 0})
}
