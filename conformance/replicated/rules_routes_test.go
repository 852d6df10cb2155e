package replicated

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

var routeRules = []clusterRule{
	{"a server that starts is healthy when it has all routes to the members that are alive", func(t *testing.T) {
		const pool, pinned = "cluster { name: C,", "cluster { accounts: [A], name: C,"
		cluster, p := startProbed(t, nil)
		p.create(p.onServer(0))
		cluster.Stop(1, 2)
		replaceInConfig(&cluster.ClusterOptions, pool, pinned)
		cluster.Start(2) // n0 refuses the route for the account
		p.unhealthy(2, "JetStream is waiting for the routes to the other servers")
		cluster.AwaitHealth(0)

		cluster.Stop(0, 2)
		cluster.Start(0, 2)
		cluster.AwaitHealth(0, 2)
		for _, i := range []int{0, 2} { // n1 is dead, and has caused no wait
			p.equal("5 0", p.page(i, "/varz").get("routes"), cluster.Servers[i].Log.Count("lacks some routes"))
		}
	}},
	{"the first message through a server without JetStream finds a new stream or subject", func(t *testing.T) {
		cluster, p := startProbed(t, nil)
		edge, slow := p.edge(1)
		edge.ask("STREAM.NAMES", "")
		slow.Delay.Store(int64(100 * time.Millisecond))
		for _, via := range []probe{edge, edge, edge, edge, p} { // any member may take a request of the edge
			via.undisturbed(func(p probe) error {
				harness.Subscribe(t, p.nc, p.expand("§.UPDATE"), "") // it must not be taken for the stream's subscription
				return p.findsNewSubjects(1)
			})
		}
		cluster.AwaitHealth(0, 1, 2)
	}},
}

// edge starts a server without JetStream, and returns a probe on it. All its routes to one member pass the wire.
func (p probe) edge(member int) (probe, *harness.Wire) {
	p.Helper()
	silent, err := net.Listen("tcp", "127.0.0.1:0") // members that hear of the server dial this address in vain
	p.must(err)
	p.Cleanup(func() { silent.Close() })
	var routes []string
	for i := range p.cluster.Size {
		routes = append(routes, strings.Replace(p.page(i, "/varz").get("cluster.addr", "cluster.cluster_port"), " ", ":", 1))
	}
	wire := harness.NewWire(p.T, routes[member], false)
	routes[member] = wire.Addr
	s := harness.Start(p.T, options(3).Seat, "-c", harness.File(p.T, "edge.conf", fmt.Sprintf(
		"%s\nserver_name: edge\nhttp: 127.0.0.1:-1\ncluster { name: C, listen: 127.0.0.1:-1, advertise: %q, routes: [nats://%s] }",
		p.cluster.Config, silent.Addr(), strings.Join(routes, ", nats://"))))
	p.await("all routes", func() error { return p.differs(fmt.Sprint(4*len(routes)), harness.Page(p.T, s, "/varz")["routes"]) })
	c := *p.client
	c.nc = harness.Connect(p.T, s, p.login...)
	return probe{&c, p.login}, wire
}

// findsNewSubjects creates and updates a stream on a server, and publishes once after each answer.
func (p probe) findsNewSubjects(server int) error {
	p.Helper()
	for _, verb := range []string{"CREATE", "UPDATE"} {
		begun := time.Now()
		_, err := p.pipeline(p.stream(verb, p.onServer(server)+`,"subjects":["§.`+verb+`"]`))
		gaveUp := time.Since(begun) >= time.Second // the servers wait no longer for the subscriptions
		if err != nil {
			return err
		}
		if _, err = p.once(p.entry(verb, ""), 2*attempt); err != nil && gaveUp {
			p.publish(verb, "") // the next run needs routes that are not late
			return err
		} else if err != nil {
			p.Fatalf("the first message after %s: %v", verb, err)
		}
	}
	return nil
}
