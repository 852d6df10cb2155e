package monitoring

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// trio is a JetStream cluster with the replicated streams ORDERS and PAYMENTS under load. Nobody fetches from the consumer "archive".
type trio struct {
	*harness.Cluster
	js streams // through server 0
}

func startTrio(t *testing.T) *trio {
	c := &trio{Cluster: harness.StartCluster(t, harness.ClusterOptions{Size: 3, JetStream: "max_file_store: 1GB, max_memory_store: 256MB"})}
	c.js = connectStreams(t, c.Servers[0], "checkout")
	for _, name := range []string{"ORDERS", "PAYMENTS"} {
		harness.Poll(t, "stream "+name, func() bool {
			_, err := c.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Replicas: 3})
			_, other := c.js.CreateConsumer(t.Context(), "ORDERS", jetstream.ConsumerConfig{Durable: "archive"})
			return errors.Join(err, other) == nil
		})
	}
	c.lead("ORDERS", "n0")
	c.lead("PAYMENTS", "n1")
	every(t, func(int) {
		for _, subject := range []string{"ORDERS", "PAYMENTS"} {
			_ = c.js.Conn().Publish(subject, make([]byte, 300)) // the test sees missing traffic
		}
	})
	return c
}

// leads reports whether a server leads a stream. If not, it asks for that.
func (c *trio) leads(stream, server string) bool {
	ctx, cancel := context.WithTimeout(c.js.t.Context(), 5*time.Second) // a request during an election may get no answer
	defer cancel()
	s, err := c.js.Stream(ctx, stream)
	if err == nil && s.CachedInfo().Cluster.Leader == server {
		return true
	}
	request := fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, server)
	_, _ = c.js.Conn().Request("$JS.API.STREAM.LEADER.STEPDOWN."+stream, request, time.Second) // the caller tries again
	return false
}

func (c *trio) lead(stream, server string) {
	harness.Poll(c.js.t, server+" leads "+stream, func() bool { return c.leads(stream, server) })
}

// testReplicas sees who leads, and which replica lags after a server is killed. The metrics say the same.
func testReplicas(t *testing.T, b *browser, _ *region) {
	c := startTrio(t)
	// An overloaded machine causes elections, so each wait puts the leaders back.
	shows := func(selector string, texts ...string) {
		t.Helper()
		harness.Poll(t, fmt.Sprint(selector, " shows ", texts), func() bool {
			return c.leads("ORDERS", "n0") && c.leads("PAYMENTS", "n1") && b.value(hasText(selector, texts)) == "true"
		})
	}
	measures := func(want float64, name string, labels ...string) {
		t.Helper()
		harness.Poll(t, fmt.Sprint(name, labels, " is ", want), func() bool {
			got, series := scrape(t, c.Servers[0].Monitor).sum(name, labels...)
			return c.leads("ORDERS", "n0") && c.leads("PAYMENTS", "n1") && series == 1 && got == want
		})
	}
	b.open(dashboardOf(c.Servers[0]) + "#/cluster")
	shows(".member", "n1", "routes", "1 stream")
	shows(".member", "n2", "routes", "0 streams")
	shows(".member", "JetStream", "all online", "2 of 3", "Repairs")
	b.show("#/streams")
	shows("tbody tr", "ORDERS", "current", "led by n0")
	shows("tbody tr", "PAYMENTS", "following", "led by n1")
	measures(1, "peregrine_replicated_streams_led")
	measures(1, "peregrine_replica_current", `replica="n2"`)
	measures(0, "peregrine_repairs_total")

	b.open(dashboardOf(c.Servers[2]) + "#/consumers")
	shows(".empty", "This server leads no consumers")
	b.show("#/")
	shows(".findings li", "Consumer archive of stream ORDERS is stalled", "Reported by n0")
	b.open(dashboardOf(c.Servers[0]) + "#/streams")

	c.Kill(2)
	shows("tbody tr", "ORDERS", "degraded", "behind: n2 (offline)")
	b.show("#/cluster")
	shows(".member", "n2", "lost")
	shows(".member", "JetStream", "1 offline")
	shows(".top-list tr", "ORDERS", "behind: n2")
	b.show("#/")
	shows(".findings", "Stream ORDERS has a replica that is not current")
	b.awaitText(".findings", "Consumer archive of stream ORDERS is stalled")
	measures(0, "peregrine_replica_current", `replica="n2"`)
	measures(1, "peregrine_replicated_streams_degraded")
	measures(1, "peregrine_meta_servers_offline")

	b.open(dashboardOf(c.Servers[1]) + "#/cluster") // nobody has looked at this one while n2 was up
	shows(".member", "n2", "lost", "ago")
	b.open(dashboardOf(c.Servers[0]))

	c.Kill(1)
	b.awaitText(".findings", "has no leader, and 1 more")
	c.Start(1, 2)
	b.show("#/streams")
	shows("tbody tr", "ORDERS", "current")
	b.call("Page.navigate", object{"url": "about:blank"}, nil) // before the servers end

	c.Kill(0, 1, 2)
	c.Start(1)
	b.open(dashboardOf(c.Servers[1]) + "#/streams")
	b.awaitText(".empty", "The streams are unknown", "no meta leader")
	b.call("Page.navigate", object{"url": "about:blank"}, nil)
}
