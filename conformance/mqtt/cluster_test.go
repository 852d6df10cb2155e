package mqtt

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// cluster is a cluster whose servers all have an MQTT listener.
type cluster struct {
	*harness.Cluster
	t *testing.T
}

// startCluster starts a cluster. block goes into the mqtt blocks, and o.Config after them.
func startCluster(t *testing.T, o harness.ClusterOptions, block string) *cluster {
	o.Seat, o.Config = harness.Peregrine, fmt.Sprintf(mqttBlock, `, ack_wait: "1h", authorization { timeout: 120 }`+block)+o.Config
	c := &cluster{harness.StartCluster(t, o), t}
	for i := range o.Size { // a server without JetStream is healthy before it has routes
		heard(t, c.server(i), c.server(0))
	}
	return c
}

func (c *cluster) server(i int) *server {
	s := c.Servers[i]
	return &server{Server: s, mqtt: s.Await(`Listening for MQTT clients on \w+://(\S+)$`)[1]}
}

// on returns a stage for each server. They have the same prefix.
func (c *cluster) on(t *testing.T, version byte) (all []*stage) {
	x := c.server(0).on(t, version)
	for i := range c.Size {
		all = append(all, x.at(c.server(i)))
	}
	return all
}

// insist connects until the server accepts the client, as a device does while a cluster starts or elects.
func (x *stage) insist(l login) (c *client) {
	x.t.Helper()
	harness.Poll(x.t, "the server accepts "+l.id, func() bool {
		c = x.dial()
		c.send(c.connectPacket(l))
		c.connAck = c.read()
		return strings.HasPrefix(c.connAck.text, "CONNACK 00")
	})
	return c
}

// TestCluster has three servers with JetStream, a fourth one without, and a leaf node without JetStream.
func TestCluster(t *testing.T) {
	t.Parallel()
	c := startCluster(t, harness.ClusterOptions{Size: 4, Without: []int{3}, JetStream: "domain: HUB",
		Config: `leafnodes { listen: "127.0.0.1:-1" }`}, "")
	leaf := run(t, harness.Peregrine, "server_name: leaf\n"+fmt.Sprintf(mqttBlock, ", js_domain: HUB")+remote(leafPort(c.server(1))))
	heard(t, leaf, c.server(0))
	stages := func(t *testing.T, version byte) []*stage {
		all := c.on(t, version)
		return append(all, all[0].at(leaf))
	}
	for _, x := range stages(t, 5) {
		x.insist(login{}).disconnect()
	}
	t.Run("SUBSCRIBE makes no round through the meta group", func(t *testing.T) { subscribeWithoutMeta(stages(t, 4)) })
	t.Run("together", func(t *testing.T) {
		for name, play := range clusterScripts {
			for _, version := range []byte{4, 5} {
				t.Run(fmt.Sprint(name, "/", version), func(t *testing.T) {
					t.Parallel()
					play(stages(t, version))
				})
			}
		}
		for i, s := range scripts {
			if s.notCluster == "" {
				t.Run(s.name, func(t *testing.T) {
					t.Parallel()
					s.play(c.server(i%3).on(t, cmp.Or(s.only, 5)))
				})
			}
		}
		t.Run("mosquitto clients", func(t *testing.T) {
			t.Parallel()
			mosquittoClients(t, c.server(0), c.server(1), c.server(2))
		})
	})
	t.Run("devices move at once", func(t *testing.T) { moveAtOnce(stages(t, 4), soak(300, 10_000)) })
	for _, name := range []string{"$MQTT_sess", "$MQTT_msgs", "$MQTT_rmsgs"} {
		if n := describe(t, harness.Connect(t, c.Servers[0]), name).Config.Replicas; n != 3 {
			t.Errorf("%s has %d replicas", name, n)
		}
	}
}

// subscribeWithoutMeta watches the API. The streams' leaders alone answer direct gets and the lookups after an election.
func subscribeWithoutMeta(x []*stage) {
	t, nc := x[0].t, x[0].nats()
	c, calls := x[0].kept("c"), harness.Subscribe(t, nc, "$JS.API.>", "")
	harness.Flush(t, nc)
	for i := range 20 {
		c.sub(fmt.Sprint("~/", i), 1+i%2)
	}
	harness.Flush(t, nc)
	left, _, _ := calls.Pending()
	for range left {
		if subject := strings.TrimPrefix(next(t, calls).Subject, "$JS.API."); !strings.HasPrefix(subject, "DIRECT.GET.") &&
			!strings.Contains(subject, "INFO") {
			t.Errorf("a SUBSCRIBE calls %s", subject)
		}
	}
	if left == 0 {
		t.Error("the test does not see the reads of retained messages")
	}
	_ = calls.Unsubscribe()
	harness.Flush(t, nc)
}

// moveAtOnce connects many devices, and takes all their sessions over on other servers. Each finds its message.
func moveAtOnce(x []*stage, n int) {
	clients := make([]*client, n)
	connect := func(shift int, want string) {
		for i := range clients {
			clients[i] = x[(i+shift)%len(x)].dial()
			clients[i].send(clients[i].connectPacket(login{id: fmt.Sprint(i), keep: true}))
		}
		for _, c := range clients {
			c.expect(want)
		}
	}
	connect(0, "CONNACK 00")
	for _, c := range clients {
		c.send(c.subscribePacket(1, nil, "~/all", 2))
	}
	for _, c := range clients {
		c.expect("SUBACK 02")
	}
	x[0].kept("p").pub("~/all", 2, "m")
	for _, c := range clients {
		c.expect("PUBLISH ~/all q2: m")
		c.conn.Close()
	}
	connect(1, "CONNACK 00 present")
	for _, c := range clients {
		if got := c.read(); got.payload != "m" {
			c.t.Fatalf("got %q", got.text)
		}
	}
}

// clusterScripts get a stage for each server of TestCluster, and one for the leaf node.
var clusterScripts = map[string]func(x []*stage){
	// No step waits for interest: the acknowledgements alone make the next step work on any server.
	"a session continues on each server": func(x []*stage) {
		x[0].kept("c").sub("~/a", 2).disconnect()
		for i := range x {
			at, topic := x[(i+2)%len(x)], fmt.Sprint("~/", i)
			p := x[(i+1)%len(x)].clean("")
			p.pub("~/a", 2, "queued")
			c := at.resume("c")
			c.receiveNew("~/a q2: queued")
			c.sub(topic, 2)
			p.pub(topic, 2, "live")
			c.receiveNew(topic + " q2: live")
			c.disconnect()
		}
	},
	"takeover in the middle of QoS 2": func(x []*stage) {
		old, p := x[0].kept("c").sub("~/a", 2), x[1].kept("p")
		p.pub("~/a", 2, "released")
		p.send(p.publishPacket(msg{topic: "~/a", qos: 2, id: 7, payload: "sent"}))
		p.expect("PUBREC 7")
		released, sent := old.expect("PUBLISH ~/a q2: released").id, old.expect("PUBLISH ~/a q2: sent").id
		old.send(pubRec(released))
		old.expect(fmt.Sprint("PUBREL ", released))

		c, again := x[2].resume("c"), x[3].resume("p")
		x[0].closed(old, "DISCONNECT 8e")
		x[1].closed(p, "DISCONNECT 8e")
		if c.expect(fmt.Sprint("PUBREL ", released), "PUBLISH ~/a q2 dup: sent").id != sent {
			c.t.Fatal("the repetition has another id")
		}
		again.send(again.publishPacket(msg{topic: "~/a", qos: 2, id: 7, payload: "sent", dup: true}))
		again.expect("PUBREC 7")
		again.pub("~/a", 1, "end")
		c.expect("PUBLISH ~/a q1: end")
	},
	"clean sessions": func(x []*stage) {
		old, p := x[0].kept("c").sub("~/a", 1), x[3].clean("p")
		p.pub("~/a", 1, "for the old session")
		old.expect("PUBLISH ~/a q1: for the old session")
		for _, at := range x[1:] {
			c := at.clean("c")
			at.closed(old, "DISCONNECT 8e")
			old = c
		}
		c := x[0].kept("c").sub("~/a", 1)
		x[0].closed(old, "DISCONNECT 8e")
		p.pub("~/a", 1, "new")
		c.receive("~/a q1: new")
	},
	"each QoS between all servers": func(x []*stage) {
		for i := range x {
			from := x[i].server.on(x[i].t, x[i].version)
			exchange(from.t, from, from.at(x[(i+1)%len(x)].server))
		}
	},
	"the largest message": func(x []*stage) {
		c, payload := x[1].kept("c").sub("~/a", 2), strings.Repeat("x", 1<<20-100)
		for _, at := range x[:3] {
			at.clean("").pub("~/a", 2, payload)
			c.receive("~/a q2: " + payload)
		}
	},
	"a clean session outgrows the memory": func(x []*stage) {
		const n = 200
		c, payload := x[0].clean("c").sub("~/a", 1), strings.Repeat("x", 32<<10)
		heard(c.t, x[1].server, x[0].server)
		x[1].clean("p").flood(n, func(i int) msg { return msg{topic: "~/a", payload: fmt.Sprint(i, payload)} })
		c.drain(n, func(i int, p packet) bool { return p.payload == fmt.Sprint(i, payload) })
		x[2].kept("c").ping()
		x[0].closed(c, "DISCONNECT 8e")
	},
	"retained messages": func(x []*stage) {
		var want []string
		for i, at := range x {
			p, other := at.clean(""), x[(i+1)%len(x)].clean("")
			p.retain("~/a", 1, fmt.Sprint(i))
			heard(at.t, at.server, other.stage.server) // a live copy that is still under way would replace the stored one
			other.sub("~/a", 0).receive(fmt.Sprint("~/a q0 retain: ", i))
			p.flood(20, func(n int) msg { return msg{topic: fmt.Sprint("~/", i, "/", n), payload: "m", retain: true} })
			for n := range 20 {
				want = append(want, fmt.Sprint("PUBLISH ~/", i, "/", n, " q0 retain: m"))
			}
		}
		x[2].clean("").retain("~/a", 1, "")
		for _, at := range x {
			heard(at.t, x[2].server, at.server) // no live copy is still under way
			at.clean("").sub("~/#", 0).expect(want...)
		}
	},
	"wills": func(x []*stage) {
		x[0].kept("w").sub("~/+", 1).disconnect()
		w := x[1].resume("w")
		for i, at := range x {
			at.connect(login{will: &msg{topic: "~/cut", payload: fmt.Sprint(i), qos: 1}}).cut()
			w.receive(fmt.Sprint("~/cut q1: ", i))
		}
		old := x[0].connect(login{id: "a", keep: true, will: &msg{topic: "~/taken", qos: 1}})
		c := x[2].resume("a")
		x[0].closed(old, "DISCONNECT 8e")
		w.receive("~/taken q1: ")
		if c.version == 5 {
			// A delayed will is dropped if the session continues, and is due if it ends.
			for _, id := range []string{"continues", "ends"} {
				x[0].connect(login{id: id, keep: true, will: &msg{topic: "~/" + id, qos: 1, props: props{pWillDelay, 1000}}}).cut()
			}
			x[1].resume("continues")
			x[2].clean("ends")
			w.receive("~/ends q1: ")
		}
		c.pub("~/end", 1, "")
		w.receive("~/end q1: ")
	},
	"one share name with two filters on two servers": overlappingShares,
	"shared subscriptions": func(x []*stage) {
		for _, clean := range []bool{false, true} {
			group := fmt.Sprint("$share/~", clean, "/~/", clean)
			members := []*client{x[0].kept(fmt.Sprint("a", clean)), x[1].kept(fmt.Sprint("b", clean)),
				x[2].connect(login{id: fmt.Sprint("c", clean), keep: !clean})}
			for i, c := range members {
				c.sub(group, 1)
				heard(c.t, x[3].server, x[i].server)
			}
			shareAll(x[3].clean(""), members, fmt.Sprint("~/", clean))
		}
	},
}

// receiveNew is receive for a session that has come from another server. That server may not have stored the last PUBCOMP.
func (c *client) receiveNew(text string) {
	c.t.Helper()
	for {
		_ = c.conn.SetReadDeadline(time.Now().Add(patience))
		if first, _ := c.in.Peek(1); !slices.Equal(first, []byte{0x62}) {
			c.receive(text)
			return
		}
		c.send(pubComp(c.read().id))
	}
}

// shareAll publishes to a group. Each message reaches one member, and each member gets some.
func shareAll(p *client, members []*client, topic string) {
	const n = 150
	p.flood(n, func(i int) msg { return msg{topic: topic, payload: fmt.Sprint(i)} })
	type delivery struct {
		member int
		packet
	}
	got := make(chan delivery, 2*n)
	for i, c := range members {
		go func() {
			for m := c.read(); m.qos == 1; m = c.read() {
				got <- delivery{i, m}
			}
		}()
	}
	seen, served := map[string]bool{}, map[int]bool{}
	for range n {
		d := harness.Receive(p.t, got, patience, "a message")
		if seen[d.payload] {
			p.t.Fatalf("the group gets %q twice", d.text)
		}
		seen[d.payload], served[d.member] = true, true
	}
	if len(served) != len(members) {
		p.t.Fatalf("only these members get messages: %v", served)
	}
}

// TestLeafCluster has two servers with a JetStream of their own behind a hub. Their streams have two replicas, and the hub has none.
func TestLeafCluster(t *testing.T) {
	t.Parallel()
	hub := run(t, harness.Peregrine, hubBlock+`http: "127.0.0.1:-1"`)
	c := startCluster(t, harness.ClusterOptions{Size: 2, JetStream: "domain: LEAF", Config: remote(leafPort(hub))}, ", consumer_replicas: 1")
	x := c.on(t, 4)
	heard(t, hub, x[0].server)
	x[0].insist(login{}).disconnect()
	x[0].kept("c").sub("~/a", 1).disconnect()
	x[1].clean("p").pub("~/a", 1, "m")
	x[1].resume("c").receive("~/a q1: m")
	if n := describe(t, x[0].nats(), "$MQTT_sess").Config.Replicas; n != 2 {
		t.Errorf("the stream has %d replicas", n)
	}
	if n := harness.Page(t, hub.Server, "/jsz")["streams"]; n != 0.0 {
		t.Errorf("the hub has %v streams", n)
	}
}
