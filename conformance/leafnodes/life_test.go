package leafnodes

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// A hub turns away leaf nodes of old versions, and takes no message that is too large.
func TestRulesOfHub(t *testing.T) {
	t.Parallel()
	compareMixes(t, func(t *testing.T, seat mix) string {
		picky := open(t, seat(0), "picky", plan{leaf: `min_version: "99.0.0"`})
		open(t, seat(1), "old", plan{hubs: []string{picky.remote("")}}).Await(`connection rejected since minimum version required is .?"99.0.0`)

		const top = "max_payload: 1000\nauthorization { users: [{user: a, password: x}, {user: u, password: x, permissions: {publish: " +
			"[\"old.>\", \"probe.>\", \"_INBOX.>\"]}}] }"
		hub := open(t, seat(0), "hub", plan{top: top})
		leaf := open(t, seat(1), "leaf", plan{hubs: []string{hub.remote("u:x@")}})
		x, y := harness.Connect(t, hub.Server, nats.UserInfo("a", "x")), harness.Connect(t, leaf.Server)
		sub := harness.Subscribe(t, x, "old.a", "")
		harness.Heard(t, y, x)
		if err := y.Publish("old.a", make([]byte, 5000)); err != nil {
			t.Fatal(err)
		}
		if leaf.Seat == harness.Peregrine {
			leaf.Await(`exceeds the max_payload of the remote`)
		} else {
			hub.Await(`(?i)Maximum (Message )?Payload (Violation|Exceeded)|exceed the max_payload`)
		}
		arrives := func(subject string, sub *nats.Subscription) {
			t.Helper()
			harness.Poll(t, subject+" crosses", func() bool {
				if err := y.Publish(subject, []byte("x")); err != nil {
					t.Fatal(err)
				}
				_, err := sub.NextMsg(harness.Quiet)
				return err == nil
			})
		}
		arrives("old.a", sub)
		return ""
	})
}

// A hub that does not answer is disconnected, and the link comes back with it.
func TestFrozenHub(t *testing.T) {
	t.Parallel()
	compareMixes(t, func(t *testing.T, seat mix) string {
		hub := open(t, seat(0), "hub", plan{})
		leaf := open(t, seat(1), "leaf", plan{hubs: []string{hub.remote("")}, leaf: "ping_interval: \"500ms\", ping_max: 2"})
		x, y := harness.Connect(t, hub.Server), harness.Connect(t, leaf.Server)
		settled(t, []*nats.Conn{x, y})
		signal := func(s syscall.Signal) {
			if err := syscall.Kill(hub.PID(), s); err != nil {
				t.Error(err)
			}
		}
		signal(syscall.SIGSTOP)
		defer signal(syscall.SIGCONT)
		leaf.Await(`Leafnode connection closed: Stale Connection`)
		signal(syscall.SIGCONT)
		settled(t, []*nats.Conn{x, y})
		return ""
	})
}

// Clients of a leaf node without JetStream use consumers of the hub: the messages have their own subjects, and acknowledgements arrive.
func TestConsumersOfHub(t *testing.T) {
	t.Parallel()
	compare(t, settings{hub: `jetstream { domain: H, store_dir: "STORE" }`}, func(t *testing.T, p *pair) string {
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
		defer cancel()
		hub, leaf := harness.Connect(t, p.hub), harness.Connect(t, p.leaf)
		harness.Heard(t, leaf, hub)
		if _, err := leaf.Request("$JS.API.INFO", nil, harness.Patience); err != nats.ErrNoResponders {
			t.Errorf("the API without a domain crosses: %v", err)
		}
		js, err := jetstream.NewWithDomain(leaf, "H")
		check(err)
		stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"ord.*"}})
		check(err)
		for i := range 5 {
			_, err := js.Publish(ctx, fmt.Sprint("ord.", i), fmt.Append(nil, i))
			check(err)
		}
		var out strings.Builder
		pull, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "pull", AckPolicy: jetstream.AckExplicitPolicy})
		check(err)
		batch, err := pull.FetchNoWait(10) // the answer ends with a status
		check(err)
		for m := range batch.Messages() {
			fmt.Fprintf(&out, "%s %s\n", m.Subject(), m.Data())
			check(m.DoubleAck(ctx))
		}
		fmt.Fprintln(&out, batch.Error())
		old, err := leaf.JetStream(nats.Domain("H"))
		check(err)
		push, err := old.SubscribeSync("ord.*", nats.BindStream("S"), nats.ManualAck(), nats.Durable("push"))
		check(err)
		for range 5 {
			m, err := push.NextMsg(harness.Patience)
			check(err)
			fmt.Fprintln(&out, m.Subject, strings.HasPrefix(m.Reply, "$JS.ACK."), strings.Contains(m.Reply, "@"))
			check(m.AckSync(nats.Context(ctx)))
		}
		for _, name := range []string{"pull", "push"} {
			info, err := old.ConsumerInfo("S", name)
			check(err)
			fmt.Fprintln(&out, name, info.AckFloor.Stream, info.NumAckPending)
		}
		return out.String()
	})
}

// Messages of one publisher stay in order on the way from a leaf node through two clusters to another one.
func TestOrder(t *testing.T) {
	t.Parallel()
	const n = 30_000
	compareMixes(t, func(t *testing.T, seat mix) string {
		a := open(t, seat(0), "a", plan{cluster: "H", gateway: true})
		b := open(t, seat(1), "b", plan{cluster: "H", gateway: true, to: []*site{a}})
		far := open(t, seat(2), "far", plan{cluster: "F", gateway: true, to: []*site{a}})
		from := harness.Connect(t, open(t, seat(3), "from", plan{hubs: []string{b.remote("")}}).Server)
		to := harness.Connect(t, open(t, seat(1), "to", plan{hubs: []string{far.remote("")}}).Server)
		sub := harness.Subscribe(t, to, "s.*", "")
		harness.Heard(t, from, to)
		for i := range n {
			if err := from.Publish(fmt.Sprint("s.", i%3), fmt.Append(nil, i)); err != nil {
				t.Fatal(err)
			}
		}
		for i := range n {
			if m, err := sub.NextMsg(harness.Patience); err != nil || string(m.Data) != fmt.Sprint(i) {
				t.Fatalf("message %d: %v, %v", i, m, err)
			}
		}
		return ""
	})
}

// A cluster whose servers are leaf nodes of two clusters that are linked gets one answer to a request. A member that may not have the
// subject does not keep it from others.
func TestTwoWays(t *testing.T) {
	t.Parallel()
	const top = "accounts { A { users: [{user: a, password: x}, {user: deaf, password: x, permissions: {subscribe: {deny: work}}}] }, " +
		"SYS { users: [{user: sys, password: x}] } }\nsystem_account: SYS\nno_auth_user: a"
	compareMixes(t, func(t *testing.T, seat mix) string {
		hub := open(t, seat(0), "hub", plan{cluster: "H", gateway: true, top: top})
		far := open(t, seat(1), "far", plan{cluster: "F", gateway: true, to: []*site{hub}, top: top})
		x := open(t, seat(2), "x", plan{cluster: "L", hubs: []string{hub.remote(", ignore_discovered_servers: true")}})
		y := open(t, seat(3), "y", plan{cluster: "L", to: []*site{x}, hubs: []string{far.remote(", ignore_discovered_servers: true")}})
		deaf := open(t, seat(1), "deaf", plan{hubs: []string{hub.remote("deaf:x@")}})
		clients := clientsAt(t, []*site{hub, far, x, y})
		settled(t, clients)
		for _, nc := range clients[:2] {
			if _, err := nc.QueueSubscribe("ask", "group", func(m *nats.Msg) { _ = m.Respond(nil) }); err != nil {
				t.Fatal(err)
			}
		}
		settled(t, clients)
		for _, from := range clients[2:] {
			answers := harness.Subscribe(t, from, nats.NewInbox(), "")
			for range 20 {
				if err := from.PublishRequest("ask", answers.Subject, nil); err != nil {
					t.Fatal(err)
				}
			}
			for range 20 {
				if _, err := answers.NextMsg(harness.Patience); err != nil {
					t.Fatal(err)
				}
			}
			if m, err := answers.NextMsg(harness.Quiet); err == nil {
				t.Errorf("one more answer: %v", m)
			}
		}
		hears := harness.Connect(t, deaf.Server)
		harness.Subscribe(t, hears, "*", "group")
		harness.Heard(t, clients[0], hears)
		sub := harness.Subscribe(t, clients[1], "*", "group")
		harness.Heard(t, clients[0], clients[1])
		return fmt.Sprint(received(t, clients[0], "work", 20, 20, []*nats.Subscription{sub}))
	})
}

// A cluster of leaf nodes gets another name: the link is made again with it.
func TestClusterIsRenamed(t *testing.T) {
	t.Parallel()
	for _, of := range seats {
		t.Run(of[0].String()+"-"+of[1].String(), func(t *testing.T) {
			t.Parallel()
			hub, port := startHub(t, of[0], settings{})
			leaf := startLeaf(t, of[1], "leaf", settings{leaf: "cluster { listen: \"127.0.0.1:-1\", routes: [] }"}, port)
			id := func() any {
				for _, l := range harness.Page(t, hub, "/leafz")["leafs"].([]any) {
					return l.(map[string]any)["id"]
				}
				return nil
			}
			harness.Poll(t, "the leaf node is there", func() bool { return id() != nil })
			before := id()
			named := open(t, of[1], "named", plan{cluster: "town"})
			reload(t, leaf, "routes: []", fmt.Sprintf("routes: [%q]", "nats://"+named.route))
			harness.Poll(t, "the leaf node has come again", func() bool { now := id(); return now != nil && now != before })
			alone := startLeaf(t, of[1], "alone", settings{}, port)
			if n := alone.Log.Count(`Cluster:`); n > 0 {
				t.Error("a server without a cluster shows one at its start")
			}
		})
	}
}

// A leaf node that came over WebSocket learns where the other servers of the hub have that port.
func TestServersOverWebSocket(t *testing.T) {
	t.Parallel()
	top := func(types string) string {
		return fmt.Sprintf(`
websocket { listen: "127.0.0.1:-1", no_tls: true }
no_auth_user: anybody
system_account: SYS
accounts { A { users: [{user: anybody, password: x}, {user: l, password: x, allowed_connection_types: [%s]}] }, SYS { users: [{user: sys, password: x}] } }`, types)
	}
	compareMixes(t, func(t *testing.T, seat mix) string {
		a := open(t, seat(0), "a", plan{cluster: "H", top: top("LEAFNODE")})
		b := open(t, seat(1), "b", plan{cluster: "H", to: []*site{a}, top: top("LEAFNODE")})
		harness.Heard(t, harness.Connect(t, a.Server), harness.Connect(t, b.Server))
		web := a.Await(`Listening for websocket clients on ws://(\S+)$`)[1]
		leaf := open(t, seat(2), "leaf", plan{hubs: []string{fmt.Sprintf("{url: \"ws://l:x@%s\"}", web)}})
		harness.Poll(t, "one of the servers refuses the leaf node", func() bool {
			const refused = `Leafnode connection closed: Authentication Failure`
			return a.Log.Count(refused)+b.Log.Count(refused) > 0
		})
		for _, s := range []*site{a, b} {
			reload(t, s.Server, "[LEAFNODE]", "[LEAFNODE_WS]")
		}
		link := func(s *site) map[string]any {
			for _, l := range harness.Page(t, s.Server, "/leafz")["leafs"].([]any) {
				return l.(map[string]any)
			}
			return nil
		}
		harness.Poll(t, "the leaf node is accepted", func() bool { return link(a) != nil || link(b) != nil })
		if link(a) == nil { // it has heard of the other server before
			return fmt.Sprint(link(b)["websocket"])
		}
		harness.Heard(t, harness.Connect(t, leaf.Server), harness.Connect(t, a.Server)) // it has read the addresses by then
		a.Stop()
		harness.Poll(t, "the leaf node has moved", func() bool { return link(b) != nil })
		return fmt.Sprint(link(b)["websocket"])
	})
}

// Leaf nodes that leave while they log in are not counted. nats-server is not asked, because it now and then
// goes on counting one of them.
func TestLeavingDuringLogin(t *testing.T) {
	t.Parallel()
	hub, port := startHub(t, harness.Peregrine, settings{hubLeafNodes: "compression: off"})
	for range 50 {
		p := harness.Dial(t, port)
		p.Send("CONNECT {\"name\":\"leaf\"}\r\n")
		p.Close()
	}
	join(t, port, "").Close()
	harness.Poll(t, "no leaf node is left", func() bool {
		for _, v := range harness.Page(t, hub, "/accstatz?unused=1")["account_statz"].([]any) {
			if a := v.(map[string]any); a["leafnodes"] != 0.0 || a["total_conns"] != 0.0 {
				return false
			}
		}
		return harness.Page(t, hub, "/varz")["leafnodes"] == 0.0
	})
}

// Both kinds of servers write the same lines about their links.
func TestLogOfLinks(t *testing.T) {
	t.Parallel()
	compareMixes(t, func(t *testing.T, seat mix) string {
		a := open(t, seat(0), "a", plan{cluster: "H", gateway: true})
		b := open(t, seat(0), "b", plan{cluster: "H", gateway: true, to: []*site{a}})
		far := open(t, seat(0), "far", plan{cluster: "F", gateway: true, to: []*site{a}})
		leaf := open(t, seat(0), "leaf", plan{hubs: []string{a.remote(", ignore_discovered_servers: true")}})
		settled(t, clientsAt(t, []*site{a, b, far, leaf}))
		names := strings.NewReplacer(a.route, "ROUTE-A", b.route, "ROUTE-B", a.gateway, "GATEWAY-A", b.gateway, "GATEWAY-B", far.gateway,
			"GATEWAY-FAR", a.leaf, "LEAF-A")
		about := regexp.MustCompile(`\[(?:INF|ERR|WRN)\] (.*(?:connection created|connection closed|gateway connection|Connecting to).*)$`)
		reason := regexp.MustCompile(`closed: \w+ \w+`) // who notices first that a server ends differs from run to run
		secret := regexp.MustCompile(`127\.0\.0\.1:\d+|\bN[A-Z2-7]{55}\b|id:\d+|\(attempt \d+\)`)
		far.AwaitCount(`Inbound gateway connection from "H" .* registered`, 2)
		a.Stop()
		var out []string
		for _, s := range []*site{b, far, leaf} {
			closed := map[*site]string{b: `Router connection closed`, far: `Gateway connection closed`, leaf: `Leafnode connection closed`}[s]
			s.Await(closed + `.* - Remote: a, Host: `)
			if s == far { // it also has a link that the other server has dialled
				s.Await(closed + `.* - Remote: a$`)
			}
			for _, line := range s.Log.Lines() {
				if seat(0) == harness.Reference && strings.HasSuffix(line, "Route connection created") {
					continue // nats-server sometimes dials back the server that has joined it
				}
				// A handshake that takes too long is repeated.
				if m := about.FindStringSubmatch(line); m != nil &&
					(!strings.Contains(line, "connection closed") || strings.Contains(line, " - Remote: ")) {
					out = append(out, s.name+": "+reason.ReplaceAllString(secret.ReplaceAllString(names.Replace(m[1]), "…"), "closed"))
				}
			}
		}
		slices.Sort(out)
		return strings.Join(slices.Compact(out), "\n")
	})
}
