package leafnodes

import (
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// traceEvent is what a server publishes about a traced message.
type traceEvent struct {
	Server  struct{ Name string }
	Request struct{ Header map[string][]string }
	Hops    int
	Events  []struct {
		Type, Name, Hop, Sub, Error string
		Kind                        int
	}
}

// traced publishes a message with a trace and returns the events of n servers, which sub gets.
func traced(t *testing.T, nc *nats.Conn, sub *nats.Subscription, n int, header nats.Header) (events []traceEvent) {
	t.Helper()
	header["Nats-Trace-Dest"] = []string{sub.Subject}
	if err := nc.PublishMsg(&nats.Msg{Subject: "traced", Header: header, Data: []byte("data")}); err != nil {
		t.Fatal(err)
	}
	for range n {
		m, err := sub.NextMsg(harness.Patience)
		if err != nil {
			t.Fatalf("%v after %d events: %+v", err, len(events), events)
		}
		var e traceEvent
		if err := json.Unmarshal(m.Data, &e); err != nil {
			t.Fatal(err)
		}
		events = append(events, e)
	}
	if m, err := sub.NextMsg(harness.Quiet); err == nil {
		t.Errorf("one more event: %s", m.Data)
	}
	return events
}

// TestHops checks that a message goes through eight servers, over routes, a gateway and
// chains of leaf nodes. The hops of their traces show the way.
//
//	a2 ── a1 ══ b1 ── l5
//	      └─ l1 ── l2
//	          └─── l3 ── l4
func TestHops(t *testing.T) {
	t.Parallel()
	const p, r = harness.Peregrine, harness.Reference
	outcomes := map[string]string{}
	mixes := map[string][2]harness.Seat{"reference": {r, r}, "peregrine": {p, p}, "peregrine first": {p, r}, "reference first": {r, p}}
	t.Run("mixes", func(t *testing.T) {
		for name, seats := range mixes {
			t.Run(name, func(t *testing.T) { outcomes[name] = hops(t, seats) })
		}
	})
	harness.Accept(t, outcomes["reference"], harness.Same(outcomes), func(t *testing.T) string { return hops(t, mixes["reference"]) })
}

// hops starts the servers, of both seats in turn, and describes a trace.
func hops(t *testing.T, seats [2]harness.Seat) string {
	const system = "accounts { SYS { users: [{user: sys, password: x}] } }\nsystem_account: SYS\n" // gateways with leaf nodes need it
	ports := map[string]string{}
	var clients []*nats.Conn
	run := func(name, blocks string) {
		for at, port := range ports {
			blocks = strings.ReplaceAll(blocks, "<"+at+">", "\"nats://"+port+"\"")
		}
		blocks = strings.ReplaceAll(blocks, "ANY", "\"127.0.0.1:-1\"")
		s := harness.Start(t, seats[len(clients)%2], "-c", harness.File(t, name, "server_name: "+name+"\n"+system+blocks))
		for block, kind := range map[string]string{"leafnodes": "leafnode", "cluster": "route", "gateway": "gateways"} {
			if strings.Contains(blocks, block+" {") {
				ports[name+" "+block] = s.Await("Listening for " + kind + ` connections on (\S+)$`)[1]
			}
		}
		clients = append(clients, harness.Connect(t, s))
	}
	run("a1", "cluster { name: A, listen: ANY }\ngateway { name: A, listen: ANY }\nleafnodes { listen: ANY }")
	run("a2", "cluster { name: A, listen: ANY, routes: [<a1 cluster>] }\ngateway { name: A, listen: ANY }")
	run("b1", "cluster { name: B, listen: ANY }\ngateway { name: B, listen: ANY, gateways: [{name: A, url: <a1 gateway>}] }\n"+
		"leafnodes { listen: ANY }")
	for _, leaf := range [][2]string{{"l1", "a1"}, {"l2", "l1"}, {"l3", "l1"}, {"l4", "l3"}, {"l5", "b1"}} {
		run(leaf[0], `leafnodes { listen: ANY, remotes: [{url: <`+leaf[1]+` leafnodes>}] }`)
	}
	for _, nc := range clients {
		harness.Subscribe(t, nc, "traced", "")
	}
	sub := harness.Subscribe(t, clients[0], "events", "")
	for _, nc := range clients {
		harness.Heard(t, clients[0], nc)
		harness.Heard(t, nc, clients[0])
	}

	ways := map[string]string{"": "a1"} // by hop
	events := traced(t, clients[0], sub, len(clients), nats.Header{})
	hop := func(e *traceEvent) string { return strings.Join(e.Request.Header["Nats-Trace-Hop"], ",") }
	slices.SortFunc(events, func(a, b traceEvent) int { return strings.Count(hop(&a), ".") - strings.Count(hop(&b), ".") })
	slices.SortStableFunc(events, func(a, b traceEvent) int { return min(len(hop(&a)), 1) - min(len(hop(&b)), 1) })
	var lines []string
	for _, e := range events {
		at := hop(&e)
		line := fmt.Sprintf("%s, %s, to %d servers:", e.Server.Name, ways[at], e.Hops)
		var parts []string
		for _, part := range e.Events {
			if part.Hop != "" {
				if before, _, _ := cutLast(part.Hop); before != at || ways[part.Hop] != "" {
					t.Errorf("%s sends with hop %q, it got %q", e.Server.Name, part.Hop, at)
				}
				ways[part.Hop] = ways[at] + " " + part.Name
			}
			parts = append(parts, fmt.Sprintf(" %s kind %d %s %s", part.Type, part.Kind, part.Name, part.Sub))
		}
		slices.Sort(parts)
		lines = append(lines, line+strings.Join(parts, ","))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// cutLast splits a hop before its last number.
func cutLast(hop string) (before, after string, found bool) {
	i := strings.LastIndexByte(hop, '.')
	if i < 0 {
		return "", hop, false
	}
	return hop[:i], hop[i+1:], true
}

// TestTraceToOldServer checks that a server that does not know traces gets the message, unless
// there should only be a trace. The event of the last server that knows them says so.
func TestTraceToOldServer(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		hub, port := startHub(t, seat, settings{})
		c, err := net.Dial("tcp", port)
		if err != nil {
			t.Fatal(err)
		}
		old := harness.NewPeer(t, c)
		old.Send("CONNECT {\"server_id\":\"OLD\",\"name\":\"old\",\"version\":\"2.9.25\",\"protocol\":1}\r\nLS+ traced\r\nPING\r\n")
		for line := ""; line != "PONG"; {
			if line = old.Next(); harness.Ended(line) {
				t.Fatalf("the hub has closed the connection: %s", hub.Log.Tail(5))
			}
		}
		nc := harness.Connect(t, hub)
		sub, out := harness.Subscribe(t, nc, "events", ""), ""
		for _, header := range []nats.Header{{}, {"Nats-Trace-Only": {"true"}}} {
			e := traced(t, nc, sub, 1, header)[0]
			out += fmt.Sprintln(e.Hops, e.Events)
		}
		if err := nc.Publish("traced", []byte("end")); err != nil {
			t.Fatal(err)
		}
		for !strings.HasSuffix(out, "end\n") {
			if line := old.Next(); strings.HasPrefix(line, "LMSG") {
				out += line + "\n"
			}
		}
		return out
	})
}
