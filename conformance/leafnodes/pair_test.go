package leafnodes

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// settings are parts of the configuration files of a pair. HUB stands for the address of the hub, STORE for a
// folder of its own.
type settings struct {
	hubLeafNodes string // keys of the hub's block leafnodes
	hub          string // other keys of the hub
	remote       string // keys of the remote; without a URL, the hub's address is used
	others       string // further remotes
	leafNodes    string // other keys of the leaf node's block leafnodes
	leaf         string // other keys of the leaf node
	relayed      bool   // the link passes the pair's relay
}

// pair is a hub with a leaf node.
type pair struct {
	hub, leaf *harness.Server
	port      string // address of the hub for leaf nodes
	relay     *harness.Wire
}

// seats are all combinations of hub and leaf node, that of two reference servers first.
var seats = harness.Pairs

// compare runs a script with every pair of servers. All outcomes must be that of two reference servers.
func compare(t *testing.T, s settings, script func(t *testing.T, p *pair) string) {
	t.Helper()
	harness.ComparePairs(t, func(t *testing.T, of [2]harness.Seat) string {
		p := &pair{}
		p.hub, p.port = startHub(t, of[0], s)
		address := p.port
		if s.relayed {
			p.relay = harness.NewWire(t, "", false)
			p.relay.Move(p.port)
			address = p.relay.Addr
		}
		p.leaf = startLeaf(t, of[1], "leaf", s, address)
		return script(t, p)
	})
}

func startHub(t *testing.T, seat harness.Seat, s settings) (*harness.Server, string) {
	t.Helper()
	hub := harness.Start(t, seat, "-c", harness.File(t, "hub",
		fmt.Sprintf("server_name: hub\nhttp: \"127.0.0.1:-1\"\nleafnodes {\n  listen: \"127.0.0.1:-1\"\n  %s\n}\n%s\n", s.hubLeafNodes, s.hub)))
	return hub, hub.Await(`Listening for leafnode connections on (\S+)$`)[1]
}

func startLeaf(t *testing.T, seat harness.Seat, name string, s settings, port string) *harness.Server {
	t.Helper()
	remote := s.remote
	if !strings.Contains(remote, "url") {
		remote = "url: \"nats://HUB\"\n" + remote
	}
	text := fmt.Sprintf("server_name: %s\nhttp: \"127.0.0.1:-1\"\nleafnodes {\n  reconnect: \"50ms\"\n  remotes: [ {\n%s\n} %s ]\n"+
		"  %s\n}\n%s\n", name, remote, s.others, s.leafNodes, s.leaf)
	text = strings.NewReplacer("//HUB", "//"+port, "@HUB", "@"+port).Replace(text) // a random key may contain HUB
	return harness.Start(t, seat, "-c", harness.File(t, name, text))
}
