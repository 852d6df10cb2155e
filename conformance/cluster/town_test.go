package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// node is one server of a cluster.
type node struct {
	*harness.Server
	route string // address for routes
}

// settings are parts of a configuration file.
type settings struct {
	cluster string // keys of the block cluster
	top     string // other keys
}

// start runs a server that connects to others.
func start(t *testing.T, seat harness.Seat, name string, s settings, others ...*node) *node {
	t.Helper()
	var urls []string
	for _, o := range others {
		urls = append(urls, fmt.Sprintf("%q", "nats://"+o.route))
	}
	text := fmt.Sprintf(
		"server_name: %s\nhttp: \"127.0.0.1:-1\"\ncluster {\n  name: town\n  listen: \"127.0.0.1:-1\"\n  routes: [%s]\n  %s\n}\n%s\n",
		name, strings.Join(urls, ", "), s.cluster, s.top)
	n := &node{Server: harness.Start(t, seat, "-c", harness.File(t, name, text))}
	n.route = n.Await(`Listening for route connections on (\S+)$`)[1]
	return n
}

// pairs are all combinations of two seats, that of two reference servers first.
var pairs = harness.Pairs

// compare runs a script with every pair of servers. The second one has dialled. All outcomes must be that of
// two reference servers.
func compare(t *testing.T, s settings, script func(t *testing.T, a, b *node) string) {
	t.Helper()
	harness.ComparePairs(t, func(t *testing.T, seats [2]harness.Seat) string {
		a := start(t, seats[0], "a", s)
		return script(t, a, start(t, seats[1], "b", s, a))
	})
}

func connect(t *testing.T, n *node, options ...nats.Option) *nats.Conn {
	t.Helper()
	return harness.Connect(t, n.Server, options...)
}
