package mqtt

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

const (
	hubBlock  = "server_name: hub, jetstream { store_dir: STORE, domain: HUB }, leafnodes { listen: \"127.0.0.1:-1\" }\n"
	mqttBlock = "mqtt { listen: \"127.0.0.1:-1\", js_api_timeout: \"2m\" %s }\n"
)

func run(t *testing.T, seat harness.Seat, text string) *server {
	t.Helper()
	path := harness.File(t, "server", text)
	if strings.Contains(text, "mqtt {") {
		return startFile(t, seat, path)
	}
	return &server{Server: harness.Start(t, seat, "-c", path)}
}

func leafPort(hub *server) string {
	return hub.Await(`Listening for leafnode connections on (\S+)$`)[1]
}

func remote(addr string) string {
	return fmt.Sprintf("leafnodes { reconnect: 1, remotes: [{url: \"nats://%s\"}] }\n", addr)
}

// heard waits until the server from knows all subscriptions of the server to.
func heard(t *testing.T, from, to *server) {
	t.Helper()
	harness.Heard(t, harness.Connect(t, from.Server), harness.Connect(t, to.Server))
}

// exchange sends messages of each QoS from one server to a clean and a kept session of another one.
func exchange(t *testing.T, from, to *stage) {
	t.Helper()
	to.kept("absent").sub("~/a", 2).disconnect()
	subscribers, p := []*client{to.clean("clean").sub("~/a", 2), to.kept("kept").sub("~/a", 2)}, from.clean("p")
	heard(t, from.server, to.server)
	for qos := range 3 {
		p.pub("~/a", qos, "m")
		for _, c := range subscribers {
			c.receive(fmt.Sprintf("~/a q%d: m", qos))
		}
	}
	p.pub("~/a", 1, "end")
	for _, c := range subscribers {
		c.receive("~/a q1: end")
	}
	to.resume("absent").receive("~/a q1: m", "~/a q2: m", "~/a q1: end")
}

func both(t *testing.T, a, b *server) {
	t.Helper()
	x, y := a.on(t, 4), b.on(t, 4)
	exchange(t, x, x.at(b))
	exchange(t, y, y.at(a))
}

// TestLeafWithOwnStreams has MQTT and JetStream on both sides of a link.
func TestLeafWithOwnStreams(t *testing.T) {
	t.Parallel()
	for _, seats := range [][2]harness.Seat{{harness.Peregrine, harness.Peregrine}, {harness.Reference, harness.Peregrine},
		{harness.Peregrine, harness.Reference}} {
		t.Run(fmt.Sprint(seats[0], "-", seats[1]), func(t *testing.T) {
			t.Parallel()
			hub := run(t, seats[0], hubBlock+fmt.Sprintf(mqttBlock, ""))
			leaf := run(t, seats[1], "server_name: leaf, jetstream { store_dir: STORE, domain: LEAF }\n"+fmt.Sprintf(mqttBlock,
				"")+remote(leafPort(hub)))
			heard(t, hub, leaf)
			x := hub.on(t, 4)
			first, second := x.kept("same"), x.at(leaf).kept("same")
			both(t, hub, leaf)
			first.ping()
			second.ping()
		})
	}
}

// TestLeafWithoutStreams keeps the sessions of a leaf node in the JetStream of its hub.
func TestLeafWithoutStreams(t *testing.T) {
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		hub := run(t, seat, hubBlock+fmt.Sprintf(mqttBlock, ""))
		hub.on(t, 4).clean("first").disconnect() // a nats-server has its own streams from now on
		for i, way := range [][2]string{
			{", js_domain: HUB", ""}, {"", `default_js_domain { "$G": HUB }`}, {"", `mappings { "$JS.API.>": "$JS.HUB.API.>" }`},
		} {
			leaf := run(t, harness.Peregrine, fmt.Sprintf("server_name: leaf%d\n"+mqttBlock+way[1]+"\n", i, way[0])+remote(leafPort(hub)))
			heard(t, leaf, hub)
			leaf.on(t, 5).clean("first").retain("~/r", 1, "m")
			both(t, hub, leaf)
			leaf.Stop()
		}
	})
}

// TestSessionsMove has two servers with one JetStream. A session continues on the other server, also after a crash of its own.
func TestSessionsMove(t *testing.T) {
	t.Parallel()
	hub := run(t, harness.Peregrine, hubBlock+fmt.Sprintf(mqttBlock, ""))
	leaf := run(t, harness.Peregrine, "server_name: leaf\n"+fmt.Sprintf(mqttBlock, ", js_domain: HUB")+remote(leafPort(hub)))
	heard(t, leaf, hub)
	a, b := hub.plain(t, 5), leaf.plain(t, 5)
	p, old := a.clean("p"), b.clean("clean")
	heard(t, hub, leaf)
	a.clean("clean")
	a.closed(old, "DISCONNECT 8e")

	old = a.kept("c").sub("a", 2)
	p.retain("a", 2, "1")
	id := old.expect("PUBLISH a q2: 1").id
	old.send(pubRec(id))
	old.expect(fmt.Sprint("PUBREL ", id))
	c := b.resume("c")
	a.closed(old, "DISCONNECT 8e")
	c.expect(fmt.Sprint("PUBREL ", id))
	c.send(pubComp(id))
	p.pub("a", 2, "2")
	id = c.expect("PUBLISH a q2: 2").id
	b.clean("late").sub("a", 0).receive("a q0 retain: 1")

	leaf.Kill()
	p.pub("a", 1, "3")
	c = a.resume("c")
	got := c.read()
	if strings.HasPrefix(got.text, "PUBREL") { // the PUBCOMP was not on disk yet
		got = c.read()
	}
	if got.text != "PUBLISH a q2 dup: 2" || got.id != id {
		t.Fatalf("got %q with id %d, want id %d", got.text, got.id, id)
	}
	if got = c.read(); got.payload != "3" {
		t.Fatalf("got %q", got.text)
	}
}

// TestLeafPermissions links a leaf node whose user may use only foo.>. It sees and reaches nothing below $MQTT.
func TestLeafPermissions(t *testing.T) {
	t.Parallel()
	hub := run(t, harness.Peregrine, hubBlock+fmt.Sprintf(mqttBlock, "")+`no_auth_user: all, authorization { `+slowLogin+`, users: [{user: all, password: p},
		{user: leaf, password: p, permissions { publish: ["foo.>", "probe.>", "_INBOX.>"], subscribe: ["foo.>", "probe.>", "_INBOX.>"] }}] }`)
	leaf := run(t, harness.Peregrine, remote("leaf:p@"+leafPort(hub)))
	x, nc := hub.plain(t, 4), harness.Connect(t, leaf.Server)
	own, foo := harness.Subscribe(t, nc, "$MQTT.>", ""), harness.Subscribe(t, nc, "foo.>", "")
	c := x.kept("c").sub("foo/#", 1)
	harness.Heard(t, x.nats(), nc)
	x.clean("p").pub("foo/a", 1, "m")
	c.receive("foo/a q1: m")
	next(t, foo)
	if n, _, _ := own.Pending(); n > 0 {
		t.Fatalf("the leaf node gets %q", next(t, own).Subject)
	}
	_ = nc.Publish("$MQTT.rmsgs.foo.forged", []byte("no"))
	harness.Heard(t, nc, x.nats())
	if n := stored(t, x.nats(), "$MQTT_rmsgs"); n != 0 {
		t.Fatal("the leaf node has stored a retained message")
	}
}

// TestRetainedOfOtherServers takes a permission away on one of two servers. Only the retained messages that this server has stored vanish.
func TestRetainedOfOtherServers(t *testing.T) {
	t.Parallel()
	const users = `no_auth_user: all, authorization { ` + slowLogin +
		`, users: [{user: all, password: p}, {user: u, password: p, permissions { publish: "r.*" }}] }` + "\n"
	hub := run(t, harness.Peregrine, hubBlock+users+fmt.Sprintf(mqttBlock, ""))
	leaf := run(t, harness.Peregrine, "server_name: leaf\n"+users+fmt.Sprintf(mqttBlock, ", js_domain: HUB")+remote("all:p@"+leafPort(hub)))
	heard(t, leaf, hub)
	x := hub.plain(t, 5)
	x.as("u").retain("r/hub", 1, "m")
	x.at(leaf).as("u").retain("r/leaf", 1, "m")
	harness.Reload(t, hub.Server, `publish: "r.*"`, `publish: "s.*"`)
	nc := x.nats()
	harness.Poll(t, "one message is deleted", func() bool { return stored(t, nc, "$MQTT_rmsgs") == 1 })
	x.clean("c").sub("r/+", 0).receive("r/leaf q0 retain: m")
}

// TestBrokenLink cuts the link to JetStream. Nothing is acknowledged meanwhile, and nothing is lost.
func TestBrokenLink(t *testing.T) {
	t.Parallel()
	hub := run(t, harness.Peregrine, hubBlock+fmt.Sprintf(mqttBlock, ""))
	wire := harness.NewWire(t, leafPort(hub), false)
	leaf := run(t, harness.Peregrine,
		"server_name: leaf\nmqtt { listen: \"127.0.0.1:-1\", js_domain: HUB, js_api_timeout: \"3s\" }\n"+remote(wire.Addr))
	heard(t, leaf, hub)
	x := leaf.plain(t, 5)
	c, near, far := x.kept("c").sub("a", 1), x.clean("near"), x.at(hub).clean("far")
	heard(t, hub, leaf)
	wire.Drops.Store(true)
	far.pub("a", 1, "while cut")
	near.send(near.publishPacket(msg{topic: "a", qos: 1, id: 1, payload: "lost"}))
	x.closed(near, "DISCONNECT 80")
	wire.Drops.Store(false)
	wire.Cut(0)
	heard(t, hub, leaf)
	far.pub("a", 1, "after")
	c.receive("a q1: while cut", "a q1: after")
}

// TestRoutesAndGateways sends messages through a nats-server of the same cluster, and of another one.
func TestRoutesAndGateways(t *testing.T) {
	t.Parallel()
	for kind, blocks := range map[string][2]string{
		"route": {`cluster { name: c, listen: "127.0.0.1:-1" }`, `cluster { name: c, listen: "127.0.0.1:-1", routes: ["nats://%s"] }`},
		"gateway": {`gateway { name: a, listen: "127.0.0.1:-1" }`,
			`gateway { name: b, listen: "127.0.0.1:-1", gateways: [{name: a, url: "nats://%s"}] }`},
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			const system = "\naccounts { SYS {} }, system_account: SYS\n"
			hub, other := run(t, harness.Peregrine, hubBlock), run(t, harness.Reference, "server_name: other\n"+blocks[0]+system)
			addr := other.Await(`Listening for (?:route|gateways) connections on (\S+)$`)[1]
			own := run(t, harness.Peregrine, "server_name: own\n"+fmt.Sprintf(mqttBlock, ", js_domain: HUB")+fmt.Sprintf(blocks[1],
				addr)+system+remote(leafPort(hub)))
			heard(t, own, hub)
			x, nc := own.plain(t, 5), harness.Connect(t, other.Server)
			c, sub := x.kept("c").sub("down/#", 1), harness.Subscribe(t, nc, "up.>", "")
			heard(t, own, other)
			heard(t, other, own)
			c.publish(msg{topic: "up/a b", qos: 1, payload: "?", props: props{pResponseTopic, "down/a b", pUser, "k=v"}})
			m := next(t, sub)
			if m.Subject != "up.a/20b" || m.Header.Get("k") != "v" {
				t.Fatalf("got %+v", m)
			}
			_ = m.Respond([]byte("!"))
			c.receive("down/a b q0: !")
			_ = nc.PublishMsg(&nats.Msg{Subject: "down", Header: nats.Header{"Nmqtt-Pub": {"1"}}})
			c.receive("down q1: ")
		})
	}
}
