package replicated

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// Two servers have as many connections for entries as the smaller one has loops for links. Each server leads each stream in turn.
func TestServersOfUnequalSizes(t *testing.T) {
	t.Parallel()
	if *reference {
		t.Skip("nats-server has no shards")
	}
	sizes := []struct{ shards, links int }{{2, 1}, {5, 3}, {8, 4}}
	o := options(3)
	o.Edit = func(i int, config string) string {
		size := fmt.Sprintf("peregrine { shards: %d, cluster_loops: %d,", sizes[i].shards, sizes[i].links)
		return strings.Replace(config, "peregrine {", size, 1)
	}
	cluster := harness.StartCluster(t, o)
	cluster.Servers[0].Await(`JetStream is connected to server "n2"$`)
	cluster.Servers[1].Await(`JetStream is connected to server "n2", with 3 connections for entries$`)
	var streams []*client
	for c, i := connect(t, cluster), 0; i < 4; i++ {
		streams = append(streams, c.sibling(fmt.Sprint(i)))
		streams[i].create("")
		streams[i].onEach(func() { streams[i].publish("x", strings.Repeat("large", 20_000)) })
	}

	cluster.Kill(0) // now each commit needs the connections between the larger servers
	for _, c := range streams {
		c = c.via(1, 2)
		c.fill(5, "x")
		c.holds(extent{messages: 8, first: 1, last: 8})
	}
}
