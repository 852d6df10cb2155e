package replicated

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// Three of five servers have JetStream, and one of these starts late. Clients use a server without JetStream.
func TestMixedCluster(t *testing.T) {
	t.Parallel()
	o := options(5)
	o.Without = []int{3, 4}
	cluster := harness.NewCluster(t, o)
	cluster.Start(0, 1, 3, 4)
	cluster.Start(2)
	cluster.AwaitHealth(0, 1, 2)
	c := connect(t, cluster, 4)
	c.await("three members", func() error {
		meta, _ := harness.Page(t, cluster.Servers[0], "/jsz")["meta_cluster"].(map[string]any)
		return c.differs("3", meta["cluster_size"])
	})
	c.create("")
	c.durable("C", "")
	c.fill(1, "a")
	c.current()
	cluster.Kill(c.leader(theStream))
	c.equal("2 [1 2]", c.publish("a", "").Seq, c.take("C", 2))
}

// Two servers wait for a third one until it leaves their routes. It joins later.
func TestLateServer(t *testing.T) {
	t.Parallel()
	cluster := harness.NewCluster(t, options(3))
	cluster.Start(0, 1)
	cluster.Servers[1].Await("2 of 3 are connected. A new cluster needs all.*remove those that do not exist from the routes")
	cluster.Stop(0, 1)
	cluster.Unlisted = []int{2}
	cluster.Start(0, 1)
	cluster.AwaitHealth(0, 1)
	c := connect(t, cluster, 0)
	c.sibling("two").create(`"num_replicas":2`)
	c.expect(10005, c.stream("CREATE", ""))
	cluster.Start(2)
	cluster.AwaitHealth(2)
	c.await("three replicas", func() error {
		a, _ := c.once(c.stream("CREATE", ""), attempt)
		return c.differs("3", a.Config["num_replicas"])
	})
	c.fill(1, "a")
	c.agree(extent{messages: 1, first: 1, last: 1})
}

// The command nats manages and shows replicated streams, as in docs/clustering.md.
func TestCommand(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(3))
	prints := func(command string, texts ...string) {
		t.Helper()
		out := harness.Nats(t, cluster.Servers[1], append([]string{"--timeout", "1m"}, strings.Fields(command)...)...)
		for _, text := range texts {
			if !strings.Contains(out, text) {
				t.Errorf("nats %s does not print %q:\n%s", command, text, out)
			}
		}
	}
	prints("stream add ORDERS --subjects orders.> --replicas 3 --defaults", "Leader: n", "Replica: n")
	prints("pub --jetstream orders.new first", "Stored in Stream: ORDERS")
	prints("consumer add ORDERS C --pull --defaults", "Leader: n")
	prints("consumer next ORDERS C", "first")
	prints("stream report", "ORDERS", "n0", "n1", "n2", "*")
	prints("consumer report ORDERS", "n0", "n1", "n2", "*")
	prints("stream cluster step-down ORDERS --force", "New leader elected")
	prints("--user admin --password admin server report jetstream 3", "RAFT Meta Group", "n0", "n1", "n2")
}

// A flood of core messages across all routes causes no election. Other programs could stall the servers, too, so this test
// is for a quiet machine.
func TestFloodCausesNoElection(t *testing.T) {
	if os.Getenv("SOAK") == "" {
		t.Skip("it needs a quiet machine; make kill runs it")
	}
	cluster := harness.StartCluster(t, options(3))
	c := connect(t, cluster, 0)
	c.create("")
	c.current()
	before := c.info().Cluster.LeaderSince
	end, payload := time.Now().Add(10*time.Second), make([]byte, 1024)
	done := make(chan struct{}, 3)
	for i := range 3 {
		nc := c.via(i).nc
		_, err := nc.Subscribe("flood", func(*nats.Msg) {})
		c.must(err)
		go func() {
			defer func() { done <- struct{}{} }()
			for time.Now().Before(end) {
				nc.Publish("flood", payload) // a server may drop this client as a slow consumer
			}
		}()
	}
	for time.Now().Before(end) {
		c.fill(1, "a")
	}
	for range 3 {
		<-done
	}
	c.equal(fmt.Sprint(before), c.info().Cluster.LeaderSince)
}
