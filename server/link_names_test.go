package server

import (
	"context"
	"net"
	"net/url"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"peregrine/cluster"
	"peregrine/internal/testworld/poll"
)

// names is a name service whose answer a test can change. It has the same addresses for each name.
type names struct{ ips atomic.Pointer[[]string] }

func (n *names) set(ips ...string) { n.ips.Store(&ips) }

func (n *names) lookup(context.Context, string) ([]string, error) { return *n.ips.Load(), nil }

// startNamed is startServer for a server that uses a name service.
func startNamed(t *testing.T, n *names, change func(o *Options)) (*Server, *quietLog) {
	t.Helper()
	o := DefaultOptions()
	o.Host, o.Port, o.Loops, o.NewEngine = "127.0.0.1", -1, 1, newEngine
	change(&o)
	log := new(quietLog)
	s, err := New(o, log)
	if err != nil {
		t.Fatal(err)
	}
	s.links.SetResolver(n.lookup)
	if err := s.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Shutdown)
	return s, log
}

// twoHosts returns two loopback addresses of this machine. Every system has the first one.
func twoHosts(t *testing.T) (first, second string) {
	for _, host := range []string{"127.0.0.2", "::1"} {
		if ln, err := net.Listen("tcp", net.JoinHostPort(host, "0")); err == nil {
			ln.Close()
			return "127.0.0.1", host
		}
	}
	t.Fatal("this machine has only one loopback address")
	return "", ""
}

func nameAt(port int) []*url.URL {
	return []*url.URL{{Scheme: "nats", Host: "all.example:" + strconv.Itoa(port)}}
}

// The name of a route leads only to the server itself at first. Then it also has the address of another server, and all routes appear.
func TestRouteNameIncludesItself(t *testing.T) {
	t.Parallel()
	far, own := twoHosts(t)
	b, _ := startServer(t, func(o *Options) {
		o.Cluster = &ClusterOptions{Name: "c", Host: far, Port: -1, AuthTimeout: clientTimeout}
	})
	port := b.Routes().Addr().Port
	var n names
	n.set(own)
	a, log := startNamed(t, &n, func(o *Options) {
		o.Cluster = &ClusterOptions{Name: "c", Host: own, Port: port, Routes: nameAt(port), AuthTimeout: clientTimeout}
	})
	poll.Until(t, clientTimeout, "the server has met itself", func() bool { return log.has("Duplicate Route") })
	n.set(own, far)
	poll.Until(t, clientTimeout, "all routes exist", func() bool {
		return len(a.RouteInfos(false)) == a.options().Cluster.PoolSize+len(a.options().Cluster.Accounts)
	})
	if log.hasLevel("ERR") {
		t.Errorf("errors in the log: %q", log.lines)
	}
}

// A leaf node whose remote leads to itself, too, goes on to the hub without the long pause for a loop.
func TestRemoteNameIncludesItself(t *testing.T) {
	t.Parallel()
	far, own := twoHosts(t)
	hub, _ := startServer(t, func(o *Options) {
		o.LeafNode = &LeafNodeOptions{Used: true, Host: far, Port: -1, AuthTimeout: clientTimeout}
	})
	port := hub.LeafNodes().Addr().Port
	n := new(names)
	n.set(own, far)
	// The first attempt reaches the server itself.
	urls := []*url.URL{{Scheme: "nats", Host: net.JoinHostPort(own, strconv.Itoa(port))}, nameAt(port)[0]}
	_, log := startNamed(t, n, func(o *Options) {
		o.LeafNode = &LeafNodeOptions{Used: true, Host: own, Port: port, AuthTimeout: clientTimeout, Reconnect: time.Millisecond,
			Remotes: []*cluster.LeafRemote{
				{URLs: urls, NoRandomize: true, DialTimeout: clientTimeout, FirstInfoTimeout: clientTimeout},
			}}
	})
	const beforePauseEnds = 20 * time.Second // 30 s are the pause after a loop
	linked := poll.Within(beforePauseEnds, 10*time.Millisecond, func() bool { return len(hub.LeafNodeInfos(false)) == 1 })
	if !linked || !log.has("same cluster name") {
		t.Errorf("the hub has its leaf node: %v; the log is %q", linked, log.lines)
	}
}

// The name of another cluster has an address of the server itself, too.
func TestGatewayNameIncludesItself(t *testing.T) {
	t.Parallel()
	far, own := twoHosts(t)
	b, _ := startServer(t, func(o *Options) {
		o.Gateway = &GatewayOptions{Name: "B", Host: far, Port: -1, AuthTimeout: clientTimeout}
	})
	port := b.gateways.Load().Addr().Port
	var n names
	n.set(own)
	_, log := startNamed(t, &n, func(o *Options) {
		o.Gateway = &GatewayOptions{Name: "A", Host: own, Port: port, AuthTimeout: clientTimeout, Remotes: []*RemoteGateway{
			{Name: "B", URLs: nameAt(port)},
		}}
	})
	poll.Until(t, clientTimeout, "the server has met itself", func() bool { return log.has(`remote gateway name is "A"`) })
	n.set(own, far)
	poll.Until(t, clientTimeout, "both links exist", func() bool { return len(b.GatewayInfos(false)) == 2 })
}
