package contract

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// A topology describes servers, their links, and where clients connect.
type topology struct {
	name    string
	servers []server
	// publishers and subscribers are the places of the clients; nil is the account A on each server. Each publisher reaches all
	// subscribers.
	publishers, subscribers []place
	crowd                   bool  // one topic has enough subscribers for a fan-out over several loops and turns
	onlyPeregrine           bool  // nats-server duplicates messages here even if no worker leaves
	twoPaths                bool  // a message can reach one member of a queue group in two ways
	mapped                  []int // these servers map the publishers' subjects to those of the subscribers
	replaceable             []int // these servers are of another kind in a mixed scenario
}

// A server has routes to the others of its cluster. Hubs come before their leaf nodes.
type server struct {
	cluster string // its first letter is the configured name
	gateway bool
	hub     *place // the other end of its leaf link, which has the same account on both sides; nil: none
}

type place struct {
	server  int
	account string
}

// importer is the account with a stream import, see commonConfig.
const importer = "B"

var topologies = []topology{
	{name: "single", servers: []server{{cluster: "a"}}},
	{name: "crowd", servers: []server{{cluster: "a"}}, crowd: true},
	{name: "routes", servers: []server{{cluster: "a"}, {cluster: "a"}, {cluster: "a"}}, replaceable: []int{2}},
	{name: "gateways", replaceable: []int{1}, servers: []server{
		{cluster: "a", gateway: true}, {cluster: "a", gateway: true}, {cluster: "b", gateway: true}, {cluster: "b", gateway: true},
	}},
	{name: "leaf-nodes", replaceable: []int{3}, servers: []server{
		{cluster: "a"}, {cluster: "a"}, {cluster: "b", hub: &place{0, "A"}}, {cluster: "c", hub: &place{1, "A"}},
		{cluster: "d", hub: &place{2, "A"}},
	}},
	{name: "leaf-cluster", replaceable: []int{3}, servers: []server{
		{cluster: "a"}, {cluster: "a"}, {cluster: "b", hub: &place{0, "A"}}, {cluster: "b", hub: &place{1, "A"}},
	}},
	{name: "leaf-cluster-on-two-clusters", onlyPeregrine: true, twoPaths: true, servers: []server{
		{cluster: "a", gateway: true}, {cluster: "b", gateway: true}, {cluster: "b", gateway: true},
		{cluster: "c", hub: &place{0, "A"}}, {cluster: "c", hub: &place{2, "A"}},
	}},
	{name: "leaf-clusters-of-one-name", servers: []server{
		{cluster: "a", gateway: true}, {cluster: "b", gateway: true},
		{cluster: "c1", hub: &place{0, "A"}}, {cluster: "c1", hub: &place{0, "A"}},
		{cluster: "c2", hub: &place{1, "A"}}, {cluster: "c2", hub: &place{1, "A"}},
	}},
	{
		name: "stream-import", servers: []server{{cluster: "a"}, {cluster: "a"}, {cluster: "b", hub: &place{1, "B"}}},
		publishers: []place{{0, "A"}, {1, "A"}}, subscribers: []place{{0, "A"}, {0, "B"}, {1, "B"}, {2, "B"}},
	},
	{
		name: "service-import", servers: []server{{cluster: "a"}, {cluster: "a"}},
		publishers: []place{{0, "C"}, {1, "C"}, {1, "A"}}, subscribers: []place{{0, "A"}, {1, "A"}},
	},
	{
		name: "service-import-in-leaf-cluster", onlyPeregrine: true, twoPaths: true,
		servers:    []server{{cluster: "a"}, {cluster: "a"}, {cluster: "b", hub: &place{1, "C"}}, {cluster: "b", hub: &place{1, "C"}}},
		publishers: []place{{0, "C"}, {1, "C"}, {2, "C"}, {3, "A"}}, subscribers: []place{{2, "A"}, {3, "A"}},
	},
	{
		name: "mapping-in-leaf-cluster", onlyPeregrine: true, twoPaths: true, mapped: []int{2, 3},
		servers:     []server{{cluster: "a"}, {cluster: "a"}, {cluster: "b", hub: &place{0, "A"}}, {cluster: "b", hub: &place{1, "A"}}},
		subscribers: []place{{2, "A"}, {3, "A"}}, publishers: []place{{0, "A"}, {1, "A"}, {2, "A"}, {3, "A"}},
	},
}

// B imports the messages of A, and C sends its messages to A. The timeouts outlast any stall that the test itself survives.
const commonConfig = `
accounts {
  A { users: [{user: A, password: A}], exports: [{stream: "t.>"}, {service: "t.>"}], mappings: {%s} }
  B { users: [{user: B, password: B}], imports: [{stream: {account: A, subject: "t.>"}}] }
  C { users: [{user: C, password: C}], imports: [{service: {account: A, subject: "t.>"}}] }
  SYS {}
}
system_account: SYS
authorization { timeout: 120 }
write_deadline: "2m"
max_pending: 512MB
allow_non_tls: true
http: "127.0.0.1:-1"
`

// A network is a scenario whose servers run.
type network struct {
	scenario
	running      []*harness.Server
	ports        []ports
	visited      []place // the places of the visitors
	tls          *tls.Config
	closedBefore int // the links that had closed at the start
}

type ports struct{ route, gateway, leaf, web string }

const routesPerPeer = 4 // the pool, and the route of the system account

// start returns when all links are up.
func (s scenario) start(t *testing.T) *network {
	n := &network{scenario: s}
	var everywhere []place
	for i := range s.servers {
		free := func() string { return harness.FreeAddress(t, "127.0.0.1") }
		n.ports = append(n.ports, ports{free(), free(), free(), free()})
		everywhere = append(everywhere, place{i, "A"})
	}
	if n.publishers == nil {
		n.publishers = everywhere
		n.subscribers = everywhere
	}
	// Peregrine cannot recognize the messages that another kind of server passes on for a worker that has left.
	excluded := func(at place) bool { return s.mixed() && slices.Contains(s.foreign, at.server) }
	n.visited = slices.DeleteFunc(slices.Clone(n.subscribers), excluded)
	cert, key := harness.Certificate(t)
	n.tls = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
	n.tls.RootCAs.AppendCertsFromPEM(harness.Value(os.ReadFile(cert)))
	for i := range s.servers {
		config := harness.File(t, "server", n.config(i)+fmt.Sprintf("tls { cert_file: %q, key_file: %q, timeout: 120 }\n", cert, key))
		switch {
		case !slices.Contains(s.foreign, i):
			n.running = append(n.running, harness.Start(t, harness.Peregrine, append([]string{"-c", config}, s.flags...)...))
		case s.seat == harness.Reference:
			n.running = append(n.running, harness.Start(t, harness.Reference, "-c", config))
		default:
			n.running = append(n.running, harness.StartProgram(t, s.program, "-c", config))
		}
		earlier := slices.Index(s.clusterOf(i), i)
		harness.Poll(t, fmt.Sprintf("the routes of server %d", i), func() bool {
			return harness.Page(t, n.running[i], "/varz")["routes"] == float64(routesPerPeer*earlier)
		})
	}
	for i := range s.servers {
		harness.Poll(t, fmt.Sprintf("the links of server %d", i), func() bool { return n.linked(t, i) })
	}
	n.closedBefore = n.linksClosed()
	return n
}

func (n *network) stop() {
	for _, s := range n.running {
		s.Kill()
	}
}

func (n *network) config(i int) string {
	s, p := n.servers[i], n.ports[i]
	var b strings.Builder
	mapping := ""
	if slices.Contains(n.mapped, i) {
		mapping = `"unmapped.t.>": "t.>"`
	}
	fmt.Fprintf(&b, commonConfig, mapping)
	fmt.Fprintf(&b, "server_name: s%d\nwebsocket { listen: %q, no_tls: true, handshake_timeout: \"2m\" }\n", i, p.web)
	var routes, gateways []string
	for k, other := range n.servers {
		if k < i && k == n.clusterOf(i)[0] { // with one seed, no two servers dial each other and then close duplicate routes
			routes = append(routes, fmt.Sprintf(`"nats://%s"`, n.ports[k].route))
		}
		if first := n.clusterOf(k)[0]; k == first && other.gateway && other.cluster != s.cluster {
			gateways = append(gateways, fmt.Sprintf(`{name: %s, url: "nats://%s"}`, other.cluster, n.ports[k].gateway))
		}
	}
	if len(n.clusterOf(i)) > 1 {
		fmt.Fprintf(&b, "cluster { name: %s, listen: %q, routes: [%s] }\n", s.cluster[:1], p.route, strings.Join(routes, ", "))
	}
	if s.gateway {
		fmt.Fprintf(&b, "gateway { name: %s, listen: %q, gateways: [%s] }\n", s.cluster, p.gateway, strings.Join(gateways, ", "))
	}
	if slices.ContainsFunc(n.servers, func(s server) bool { return s.hub != nil }) {
		remote := ""
		if h := s.hub; h != nil {
			remote = fmt.Sprintf(`{url: "nats://%[1]s:%[1]s@%[2]s", account: %[1]s}`, h.account, n.ports[h.server].leaf)
		}
		fmt.Fprintf(&b, "leafnodes { listen: %q, no_advertise: true, remotes: [%s] }\n", p.leaf, remote)
	}
	return b.String()
}

// clusterOf returns the servers in the cluster of server i, including i.
func (t *topology) clusterOf(i int) (members []int) {
	for k, s := range t.servers {
		if s.cluster == t.servers[i].cluster {
			members = append(members, k)
		}
	}
	return members
}

// linked reports whether server i has all its routes, gateways and leaf links. A supercluster has two clusters.
func (n *network) linked(t *testing.T, i int) bool {
	leafs := 0
	for k, s := range n.servers {
		if s.hub != nil && (k == i || s.hub.server == i) {
			leafs++
		}
	}
	v := harness.Page(t, n.running[i], "/varz")
	if v["routes"] != float64(routesPerPeer*(len(n.clusterOf(i))-1)) || v["leafnodes"] != float64(leafs) {
		return false
	}
	if !n.servers[i].gateway {
		return true
	}
	outbound, _ := harness.Page(t, n.running[i], "/gatewayz")["outbound_gateways"].(map[string]any)
	return len(outbound) == 1
}

// linkBroke reports whether a link has closed since the start.
func (n *network) linkBroke() bool { return n.linksClosed() > n.closedBefore }

func (n *network) linksClosed() (count int) {
	for _, s := range n.running {
		count += s.Log.Count(`(Router|Gateway|Leafnode) connection closed`)
	}
	return count
}

// deviations are the parts of the contract that the servers of a scenario cannot keep.
type deviations struct {
	// strayCopies: nats-server passes a message for a worker that has left to another server of its cluster, whose plain
	// subscribers then get it again.
	strayCopies bool
	// strayLosses: Peregrine does not pass such a message to a server that would do that.
	strayLosses bool
	// leafClusterLosses: nats-server does not pass such a message on within a cluster of leaf nodes.
	leafClusterLosses bool
	// looseImports: nats-server applies neither a limit nor the PONG of a drain to the messages of a stream import.
	looseImports bool
}

func (s *scenario) mixed() bool { return len(s.foreign) > 0 && len(s.foreign) < len(s.servers) }

func (s *scenario) deviations() (d deviations) {
	d.strayLosses = s.mixed()
	if len(s.foreign) < len(s.servers) {
		return d
	}
	d.looseImports = true
	for i, server := range s.servers {
		if len(s.clusterOf(i)) > 1 {
			d.strayCopies = true
			d.leafClusterLosses = d.leafClusterLosses || server.hub != nil
		}
	}
	return d
}
