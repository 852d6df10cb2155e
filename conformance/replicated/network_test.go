package replicated

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// breakable returns a client of server 1. Server 0 leads its stream.
func breakable(t *testing.T) (*harness.Cluster, *client) {
	t.Parallel()
	if *reference {
		t.Skip("nats-server finds dead connections only by pings")
	}
	o := options(3)
	o.Cuttable = true
	cluster := harness.StartCluster(t, o)
	c := connect(t, cluster, 1)
	c.create("")
	c.durable("C", `"ack_wait":5000000000`)
	c.current()
	c.lead(theStream, 0)
	return cluster, c
}

func (c *client) awaitHealthError(t *testing.T, server int, text string) {
	t.Helper()
	harness.Poll(t, "a health error with "+text, func() bool {
		return strings.Contains(fmt.Sprint(harness.Page(t, c.cluster.Servers[server], "/healthz?details=1")), text)
	})
	c.equal("ok", harness.Page(t, c.cluster.Servers[server], "/healthz?js-enabled-only=true")["status"])
}

// awaitDeadRoute waits for the verdict of server 0 or 1. The other one may see the end of the route first.
func awaitDeadRoute(t *testing.T, cluster *harness.Cluster) {
	const verdict = `Replacing a dead connection \(route \d\): data \w+ server "n[01]"`
	harness.Poll(t, "a verdict", func() bool { return cluster.Servers[0].Log.Count(verdict)+cluster.Servers[1].Log.Count(verdict) > 0 })
}

// The pull outlasts the test.
func TestNetworkKillsTheRouteOfADelivery(t *testing.T) {
	cluster, c := breakable(t)
	waiting := c.waiting()
	cluster.Drop(func(k harness.Chunk) bool {
		return k.Old && k.From == 0 && k.To == 1 && bytes.Contains(k.Bytes, []byte("fatal\r\n"))
	})
	c.publish("a", "fatal")
	awaitDeadRoute(t, cluster)
	c.equal("409 Leadership Change", c.ending(waiting))
	c.equal("fatal", string(c.next("C").Data))
	cluster.AwaitHealth(cluster.All()...)
}

func TestNetworkSparesThePullsAtTheLeader(t *testing.T) {
	cluster, c := breakable(t)
	local := c.via(0)
	const election = `is no longer led here|NO quorum`
	elections := cluster.Servers[0].Log.Count(election)
	waiting := local.waiting()
	harness.Subscribe(t, c.nc, "fatal", "")
	harness.Heard(t, local.nc, c.nc)
	cluster.Drop(func(k harness.Chunk) bool { return k.Old && k.From == 0 && bytes.Contains(k.Bytes, []byte(" fatal 0")) })
	c.must(local.nc.Publish("fatal", nil))
	awaitDeadRoute(t, cluster)
	harness.Heard(t, local.nc, c.nc)
	queued, _, _ := waiting.Pending()
	for range queued + 8 { // these heartbeats outlast the delay of a status
		if status := c.receive(waiting).Header.Get("Status"); status != "100" {
			harness.Poll(t, "an election for status "+status, func() bool { return cluster.Servers[0].Log.Count(election) > elections })
			return
		}
	}
}

// Server 1 avoids the leader for a moment, so the pull reaches only the other follower.
func TestNetworkPauseEndsAPullThatHasMissedTheLeader(t *testing.T) {
	cluster, c := breakable(t)
	const probe = "$JS.other.API.probe"
	local := c.via(0)
	harness.Subscribe(t, local.nc, probe, "")
	harness.Heard(t, c.nc, local.nc)
	c.publish("a", "job")
	answers := harness.Subscribe(t, c.nc, "answers", "")
	cluster.Hold(0, 1, func() {
		harness.Poll(t, "the route is avoided", func() bool {
			_, err := c.nc.Request(probe, nil, 50*time.Millisecond)
			return errors.Is(err, nats.ErrNoResponders)
		})
		c.must(c.nc.PublishRequest(c.expand("$JS.API.CONSUMER.MSG.NEXT.§.C"), "answers", nil))
		harness.Flush(t, c.nc)
	})
	c.receive(answers) // a status, or the job if the leader has moved
}

func TestNetworkKillsAllConnectionsOfAServer(t *testing.T) {
	cluster, c := breakable(t)
	cluster.Drop(func(k harness.Chunk) bool { return k.Old && (k.From == 1 || k.To == 1) })
	c.publish("a", "after")
	c.equal("after", string(c.next("C").Data))
	cluster.AwaitHealth(cluster.All()...)
}

func TestNetworkLosesLargePacketsOfTheLeader(t *testing.T) {
	cluster, c := breakable(t)
	local := c.via(0)
	cluster.Drop(func(k harness.Chunk) bool { return k.From == 0 && len(k.Bytes) > 4000 })
	c.must(local.nc.Publish(c.expand("§.a"), make([]byte, 5000)))
	c.awaitHealthError(t, 0, "loses data")
	c.publish("a", "small")
	c.await("another leader", func() error { return c.differs("false", c.leader(theStream) == 0) })
	cluster.AwaitHealth(1, 2)
	cluster.Drop(nil)
	cluster.AwaitHealth(0)
}

func TestNetworkPartlyDown(t *testing.T) {
	cluster, c := breakable(t)
	cluster.Drop(func(k harness.Chunk) bool { return k.From+k.To == 1 })
	c.awaitHealthError(t, 1, "cannot reach n0")
	for _, server := range cluster.All() {
		c.via(server).publish("a", "body")
	}
	c.equal("2", c.leader(theStream))
	c.take("C", 3)
	c.update(`"max_msgs":100`) // needs the meta leader
	cluster.AwaitHealth(2)
}
