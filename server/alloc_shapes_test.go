package server

import (
	"bytes"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"peregrine/account"
	"peregrine/cluster"
	"peregrine/internal/testworld/poll"
	"peregrine/jetstream"
)

// shape is a kind of production traffic.
type shape struct {
	name, reply, header, group string
	permissions                bool
}

const (
	shapeReply   = "_INBOX.Zx81kQpLmN4vB7cD2eF9gH.aB3d "
	shapeParent  = "traceparent: 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01\r\n"
	shapeSubject = "orders.ap-southeast-1.tenant-%02d.shipment.label-printed"
)

var shapes = []shape{
	{name: "long"},
	{name: "header", header: "Content-Type: application/json\r\n"},
	{name: "traceparent", header: shapeParent},
	{name: "reply", reply: shapeReply},
	{name: "queue", group: "workers "},
	{name: "permissions", permissions: true},
	{name: "all", reply: shapeReply, header: shapeParent, group: "workers ", permissions: true},
}

// message returns a publish, and the same message for the subscription 1.
func (s shape) message(subject string, size int) (publish, deliver string) {
	verb, sizes, content := "", fmt.Sprint(size), strings.Repeat("x", size)
	if s.header != "" {
		head := "NATS/1.0\r\n" + s.header + "\r\n"
		verb, sizes, content = "H", fmt.Sprint(len(head), len(head)+size), head+content
	}
	tail := s.reply + sizes + "\r\n" + content + "\r\n"
	return verb + "PUB " + subject + " " + tail, verb + "MSG " + subject + " 1 " + tail
}

// shapeUsers gives a server the users "any" and "limited".
func shapeUsers(t *testing.T, change func(o *Options)) func(o *Options) {
	allowed := &account.SubjectPermission{Allow: []string{"orders.>", "billing.*.events", "_INBOX.>"}}
	users := withUsers(t, account.Contents{Users: []*account.User{
		{Name: "any", Password: "x"},
		{Name: "limited", Password: "x", Permissions: &account.Permissions{Publish: allowed, Subscribe: allowed}},
	}})
	return func(o *Options) {
		users(o)
		change(o)
	}
}

func (s shape) logIn(c *client) *client {
	user := "any"
	if s.permissions {
		user = "limited"
	}
	c.send(`CONNECT {"verbose":false,"headers":true,"no_responders":true,"user":"` + user + `","pass":"x"}` + "\r\n")
	c.sync()
	return c
}

// linkedServers start the server of a publisher and that of a subscriber.
var linkedServers = map[string]func(t *testing.T) (from, to *Server){
	"local": func(t *testing.T) (from, to *Server) {
		s, _ := startServer(t, shapeUsers(t, func(*Options) {}))
		return s, s
	},
	"route": func(t *testing.T) (from, to *Server) {
		start := func(routes ...*url.URL) *Server {
			s, _ := startServer(t, shapeUsers(t, func(o *Options) {
				o.Cluster = &ClusterOptions{Name: "c", Host: "127.0.0.1", Port: -1, Routes: routes, AuthTimeout: clientTimeout}
			}))
			return s
		}
		from = start()
		to = start(&url.URL{Scheme: "nats", Host: from.Routes().Addr().String()})
		poll.Until(t, clientTimeout, "all routes exist", func() bool {
			all := to.options().Cluster.PoolSize + len(to.options().Cluster.Accounts)
			return len(from.RouteInfos(false)) == all && len(to.RouteInfos(false)) == all
		})
		return from, to
	},
	"gateway": func(t *testing.T) (from, to *Server) {
		start := func(name string, remotes ...*RemoteGateway) *Server {
			s, _ := startServer(t, shapeUsers(t, func(o *Options) {
				o.Gateway = &GatewayOptions{Name: name, Host: "127.0.0.1", Port: -1, AuthTimeout: clientTimeout, Remotes: remotes}
			}))
			return s
		}
		to = start("B")
		urls := []*url.URL{{Scheme: "nats", Host: to.gateways.Load().Addr().String()}}
		return start("A", &RemoteGateway{Name: "B", URLs: urls}), to
	},
	"leaf": func(t *testing.T) (from, to *Server) {
		to, _ = startServer(t, shapeUsers(t, func(o *Options) {
			o.LeafNode = &LeafNodeOptions{Used: true, Host: "127.0.0.1", Port: -1, AuthTimeout: clientTimeout}
		}))
		urls := []*url.URL{{Scheme: "nats", User: url.UserPassword("any", "x"), Host: to.LeafNodes().Addr().String()}}
		from, _ = startServer(t, shapeUsers(t, func(o *Options) {
			o.LeafNode = &LeafNodeOptions{Used: true, AuthTimeout: clientTimeout,
				Remotes: []*cluster.LeafRemote{{URLs: urls, DialTimeout: clientTimeout, FirstInfoTimeout: clientTimeout}}}
		}))
		return from, to
	},
}

// eachShape runs a test for each shape, with a small and a large payload.
func eachShape(t *testing.T, shapes []shape, test func(t *testing.T, s shape, size int)) {
	if raceEnabled {
		t.Skip("under the race detector pools forget at random")
	}
	for _, s := range shapes {
		for _, size := range []int{128, 4 << 10} {
			t.Run(fmt.Sprintf("%s,size=%d", s.name, size), func(t *testing.T) { test(t, s, size) })
		}
	}
}

// trip returns messages to 25 subjects below scope, for one subscriber.
func (s shape) trip(t *testing.T, dial func() *client, scope string, size int) *trip {
	var publish, deliver string
	for i := range 25 {
		p, d := s.message(fmt.Sprintf(scope+".tenant-%02d.shipment.label-printed", i), size+i%3)
		publish, deliver = publish+p, deliver+d
	}
	r := newTrip(t, dial, 1, "SUB "+scope+".> "+s.group+"1", publish, deliver, max(8, 2560/size))
	r.each = 25
	return r
}

// Production traffic allocates nothing for a message, on one server and across each kind of link.
func TestShapesAllocateNothing(t *testing.T) {
	for name, start := range linkedServers {
		t.Run(name, func(t *testing.T) {
			from, to := start(t)
			scopes := 0
			tried := shapes
			if from != to {
				tried = []shape{shapes[0], shapes[len(shapes)-1]}
			}
			eachShape(t, tried, func(t *testing.T, s shape, size int) {
				scopes++
				scope, next := fmt.Sprintf("orders.ap-southeast-%d", scopes), from
				r := s.trip(t, func() *client {
					c := s.logIn(greeted(t, next))
					next = to
					return c
				}, scope, size)
				poll.Until(t, clientTimeout, "the interest has arrived", func() bool { return from.global.Interest.HasInterest([]byte(scope + ".x")) })
				r.allocates(t, 1, 0)
			})
		})
	}
}

func TestShapesAllocateNothingOverTLS(t *testing.T) {
	a := newAuthority(t)
	eachShape(t, shapes[len(shapes)-1:], func(t *testing.T, s shape, size int) {
		server, _ := startTLSServer(t, a, func(o *Options) { o.Debug = false })
		dial := func() *client { return s.logIn(secureConnect(t, server, a.client())) }
		known := float64(size) / 8192 // crypto/tls allocates for each record
		s.trip(t, dial, "orders.ap-southeast-1", size).allocates(t, 1, known)
	})
}

// A stream allocates for chunks, writes and the growth of its indexes, but nothing for a message.
func TestStoredShapesAllocateNothing(t *testing.T) {
	const id = "Nats-Msg-Id: 00000000"
	stored := []shape{
		{name: "long", reply: shapeReply},
		{name: "traceparent", reply: shapeReply, header: shapeParent},
		{name: "id", reply: shapeReply, header: id + "\r\n"},
	}
	eachShape(t, stored, func(t *testing.T, s shape, size int) {
		server, _ := startServer(t, func(o *Options) {
			o.JetStream = &jetstream.Options{Dir: t.TempDir(), MaxMemory: 1 << 30, MaxStorage: 1 << 30}
		})
		c := connect(t, server)
		const config = `{"name":"S","subjects":["orders.>"]}`
		c.send(fmt.Sprintf("SUB _INBOX.> 1\r\nPUB $JS.API.STREAM.CREATE.S %s%d\r\n%s\r\n", s.reply, len(config), config))
		c.line()
		c.line()
		const batch = 1000
		var in []byte
		for i := range batch {
			publish, _ := s.message(fmt.Sprintf(shapeSubject, i%25), size)
			in = append(in, publish...)
		}
		number := 0
		round := func() {
			for at, first := 0, bytes.Index(in, []byte("Nats-Msg-Id")); first >= 0 && at < len(in); at += len(in) / batch {
				number++
				for i, n := 1, number; n > 0; i, n = i+1, n/10 {
					in[at+first+len(id)-i] = '0' + byte(n%10)
				}
			}
			if _, err := c.Write(in); err != nil {
				t.Fatal(err)
			}
			for range batch {
				ack, err := c.r.ReadSlice('}')
				if err != nil || bytes.Contains(ack, []byte("error")) || bytes.Contains(ack, []byte("duplicate")) {
					t.Fatalf("%q, %v", ack, err)
				}
			}
		}
		n := min(testing.AllocsPerRun(1, round), testing.AllocsPerRun(1, round), testing.AllocsPerRun(1, round))
		if n/batch > 0.7 {
			t.Errorf("%.0f allocations for %d messages", n, batch)
		}
	})
}
