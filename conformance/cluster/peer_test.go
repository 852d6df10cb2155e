package cluster

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// Permissions of routes may name only one direction, and allow or deny. Each has its effect on what the other server is told, and on what
// it is sent.
func TestKindsOfPermissions(t *testing.T) {
	t.Parallel()
	for name, rule := range map[string]string{
		"import": `import: ["a.>", "mark1", "mark2"]`, "export": `export: ["a.>"]`, "deny import": `import: { deny: "a.>" }`,
		"allow export": `export: { allow: "a.>" }`,
		"both":         `import: { allow: [">"], deny: ["a.b"] }, export: { allow: ["a.>"], deny: ["a.b"] }`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
				n := start(t, seat, "a", settings{cluster: "permissions { " + rule + " }"})
				v, nc := visit(t, n, "NX", ""), connect(t, n)
				subjects := []string{"a.a", "a.b", "b.a"}
				for _, subject := range subjects {
					harness.Subscribe(t, nc, subject, "")
				}
				lines := v.told(nc)
				slices.Sort(lines)
				for _, subject := range subjects {
					v.Send("RS+ $G %s\r\n", subject)
				}
				v.heard()
				for _, subject := range subjects {
					if err := nc.Publish(subject, []byte(subject)); err != nil {
						t.Fatal(err)
					}
				}
				return fmt.Sprintln(lines, v.told(nc))
			})
		})
	}
}

// What a server of another make may do: write verbs in small letters, put blanks and unknown fields into its lines, and talk about other
// clusters to a server that has no links to any, or about unknown accounts.
func TestTolerance(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		n := start(t, seat, "a", settings{})
		v, nc := visit(t, n, "NX", `,"unknown":{"list":[1,2,{}]},"lnoc":true`), connect(t, n)
		v.Send("rs+ $G\t foo.>  \r\nRs+  $G bar\r\n")
		v.Send("RS+ NOBODY foo.a\r\nRMSG NOBODY foo.a 2\r\nhi\r\nRS- NOBODY foo.a\r\n")
		v.Send("info {\"gateway_cmd\":1,\"gateway\":\"B\",\"server_id\":\"GWNX\",\"gateway_urls\":[]} \r\n")
		v.heard()
		n.Await(`Received information about gateway "B" from .*, but gateway is not configured`)
		for _, subject := range []string{"foo.a", "bar"} {
			if err := nc.Publish(subject, []byte("x")); err != nil {
				t.Fatal(err)
			}
		}
		if got := v.told(nc); fmt.Sprint(got) != "[RMSG $G foo.a 1 x RMSG $G bar 1 x]" {
			t.Errorf("%q", got)
		}
	})
}

// However many accounts import a stream, other servers are told one interest in the account that exports it, and send each message once.
func TestSharedImport(t *testing.T) {
	t.Parallel()
	var top strings.Builder
	top.WriteString("accounts {\nEXP { users: [{user: exp, password: x}], exports: [{stream: \"evt.>\"}] }\n")
	for i := range 100 {
		fmt.Fprintf(&top, "I%d { users: [{user: i%d, password: x}], imports: [{stream: {account: EXP, subject: \"evt.>\"}}] }\n", i, i)
	}
	top.WriteString("}\n")
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		n := start(t, seat, "a", settings{top: top.String()})
		v, nc := visit(t, n, "NX", ""), connect(t, n, as("exp"))
		var subs []*nats.Subscription
		for i := range 100 {
			importer := connect(t, n, as(fmt.Sprint("i", i)))
			subs = append(subs, harness.Subscribe(t, importer, "evt.a", ""))
			harness.Flush(t, importer)
		}
		var lines []string
		for _, line := range v.told(nc) {
			if strings.Contains(line, " EXP ") {
				lines = append(lines, line)
			}
		}
		v.Send("RMSG EXP evt.a 3\r\nend\r\n")
		for _, sub := range subs {
			if got := harness.Take(t, sub); len(got) > 0 {
				t.Errorf("%q besides the message", got)
			}
		}
		return fmt.Sprint(slices.Compact(lines))
	})
}

// The first server decides whether a message is traced. The others trace the same ones.
func TestSampledTraces(t *testing.T) {
	t.Parallel()
	const top = "accounts { A { users: [{user: a, password: x}], msg_trace: {dest: traces, sampling: 50} }, SYS { users: [{user: " +
		"sys, password: x}] } }\nsystem_account: SYS"
	for _, seats := range pairs {
		t.Run(seats[0].String()+"-"+seats[1].String(), func(t *testing.T) {
			t.Parallel()
			a := start(t, seats[0], "a", settings{top: top})
			b := start(t, seats[1], "b", settings{top: top}, a)
			x, y := connect(t, a, as("a")), connect(t, b, as("a"))
			traces := harness.Subscribe(t, x, "traces", "")
			harness.Subscribe(t, y, "s", "")
			harness.Subscribe(t, y, "last", "")
			harness.Heard(t, x, y)
			harness.Heard(t, y, x)
			const n = 200
			for range n {
				if err := x.PublishMsg(&nats.Msg{Subject: "s",
					Header: nats.Header{"traceparent": {"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"}}}); err != nil {
					t.Fatal(err)
				}
			}
			if err := x.PublishMsg(&nats.Msg{Subject: "last", Header: nats.Header{"Nats-Trace-Dest": {"traces"}}}); err != nil {
				t.Fatal(err)
			}
			by := map[bool]int{}
			for last := 0; last < 2; {
				m, err := traces.NextMsg(harness.Patience)
				if err != nil {
					t.Fatal(err)
				}
				if strings.Contains(string(m.Data), `"last"`) {
					last++
				} else {
					by[strings.HasPrefix(string(m.Data), `{"server":{"name":"a"`)]++
				}
			}
			if by[true] != by[false] || by[true] < n/4 || by[true] > n*3/4 {
				t.Errorf("%d of %d messages were traced by the first server, %d by the second", by[true], n, by[false])
			}
		})
	}
}

// A client that does not read is disconnected. The record of its connection has the reason and its subscriptions, and no server remembers
// its interest.
func TestSlowClient(t *testing.T) {
	t.Parallel()
	for _, seats := range pairs {
		t.Run(seats[0].String()+"-"+seats[1].String(), func(t *testing.T) {
			t.Parallel()
			const top = "max_pending: 2MB\nwrite_deadline: \"1s\""
			a := start(t, seats[0], "a", settings{top: top})
			b := start(t, seats[1], "b", settings{top: top}, a)
			slow := harness.Dial(t, b.Addr)
			slow.Await("INFO")
			slow.Connect()
			slow.Send("SUB flood 1\r\n")
			slow.Flush()
			x, data := connect(t, a), make([]byte, 500_000)
			harness.Heard(t, x, connect(t, b))
			closed := func() map[string]any {
				for _, c := range harness.Page(t, b.Server, "/connz?state=closed&subs=1")["connections"].([]any) {
					return c.(map[string]any)
				}
				return nil
			}
			harness.Poll(t, "the client is disconnected", func() bool {
				for range 20 {
					if err := x.Publish("flood", data); err != nil {
						t.Fatal(err)
					}
				}
				harness.Flush(t, x)
				return closed() != nil
			})
			if c := closed(); !strings.HasPrefix(fmt.Sprint(c["reason"]), "Slow Consumer") || fmt.Sprint(c["subscriptions_list"]) != "[flood]" {
				t.Errorf("reason %v, subscriptions %v", c["reason"], c["subscriptions_list"])
			}
			harness.Poll(t, "its interest is forgotten", func() bool {
				_, err := x.Request("flood", nil, time.Second)
				return err == nats.ErrNoResponders
			})
		})
	}
}

// The tools of operators list both servers, whatever kind they are of.
func TestTools(t *testing.T) {
	t.Parallel()
	compare(t, settings{top: accounts}, func(t *testing.T, a, b *node) string {
		sys := connect(t, a, as("sys"))
		harness.Heard(t, sys, connect(t, b, as("sys")))
		for _, n := range []*node{a, b} { // the tool waits for so many answers
			subject := fmt.Sprintf("$SYS.REQ.SERVER.%s.STATSZ", harness.Page(t, n.Server, "/varz")["server_id"])
			harness.Poll(t, "both servers count each other", func() bool {
				m, err := sys.Request(subject, nil, harness.Patience)
				return err == nil && strings.Contains(string(m.Data), `"active_servers":2`)
			})
		}
		connect(t, b, as("imp"), nats.Name("guest"))
		clusterOrAccount := regexp.MustCompile(`town|\bIMP\b`) // a random server ID may contain IMP
		var out strings.Builder
		for _, args := range [][]string{
			{"server", "list", "2"}, {"server", "ping", "2"}, {"server", "report", "connections", "--account", "IMP"},
			{"server", "report", "routes"}, {"server", "report", "accounts"}, {"server", "request", "variables", "2"},
		} {
			text := harness.Nats(t, a.Server, append([]string{"--user", "sys", "--password", "x"}, args...)...)
			fmt.Fprintln(&out, args, clusterOrAccount.MatchString(text), strings.Contains(text, "guest"), strings.Contains(text, "rror"))
		}
		return out.String()
	})
}

// The result of a measured request tells why there was no answer, and each request has one result.
func TestLatencyStatus(t *testing.T) {
	t.Parallel()
	const top = `
accounts {
  EXP { users: [{user: exp, password: x}], exports: [
    {service: "svc.*", latency: {sampling: 100, subject: latency}}, {service: late, latency: {sampling: 100, subject: latency}, response_threshold: "500ms"}
  ] }
  IMP { users: [{user: imp, password: x}], imports: [ {service: {account: EXP, subject: "svc.*"}}, {service: {account: EXP, subject: late}} ] }
  SYS { users: [{user: sys, password: x}] }
}
system_account: SYS
`
	compare(t, settings{top: top}, func(t *testing.T, a, b *node) string {
		exchange(t, a, b, "sys")
		service, own, asker := connect(t, a, as("exp")), connect(t, b, as("exp")), connect(t, b, as("imp"))
		results := harness.Subscribe(t, own, "latency", "")
		if _, err := service.Subscribe("svc.twice", func(m *nats.Msg) { _, _ = m.Respond(nil), m.Respond(nil) }); err != nil {
			t.Fatal(err)
		}
		harness.Subscribe(t, service, "svc.never", "")
		harness.Subscribe(t, service, "late", "")
		harness.Heard(t, own, service)
		harness.Heard(t, service, own)
		var out strings.Builder
		status := func(what string) {
			t.Helper()
			m, err := results.NextMsg(harness.Patience)
			if err != nil {
				t.Fatalf("%s: %v", what, err)
			}
			var e struct{ Status int }
			if err := json.Unmarshal(m.Data, &e); err != nil {
				t.Fatal(err)
			}
			fmt.Fprintln(&out, what, e.Status)
		}
		publish := func(nc *nats.Conn, subject, reply string) {
			t.Helper()
			if err := nc.PublishRequest(subject, reply, nil); err != nil {
				t.Fatal(err)
			}
			harness.Flush(t, nc)
		}
		if err := asker.Publish("svc.twice", nil); err != nil {
			t.Fatal(err)
		}
		status("no reply subject")
		inbox := harness.Subscribe(t, asker, "inbox", "")
		publish(asker, "svc.nobody", inbox.Subject)
		status("no service")
		publish(asker, "svc.twice", inbox.Subject)
		status("two answers")
		publish(asker, "late", inbox.Subject)
		status("no answer")
		leaves := connect(t, b, as("imp"))
		harness.Subscribe(t, leaves, "other", "")
		publish(leaves, "svc.never", "other")
		leaves.Close()
		status("the asker has left")
		return out.String()
	})
}

// A server that knows no traces gets traced messages, but not those that are only traced.
func TestOldServersAndTraces(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		n := start(t, seat, "a", settings{})
		v, nc := visit(t, n, "NX", ""), connect(t, n)
		traces := harness.Subscribe(t, nc, "traces", "")
		v.Send("RS+ $G s\r\n")
		v.heard()
		v.told(nc)
		var out strings.Builder
		for _, only := range []string{"false", "true"} {
			if err := nc.PublishMsg(&nats.Msg{Subject: "s",
				Header: nats.Header{"Nats-Trace-Dest": {"traces"}, "Nats-Trace-Only": {only}}}); err != nil {
				t.Fatal(err)
			}
			m, err := traces.NextMsg(harness.Patience)
			if err != nil {
				t.Fatal(err)
			}
			var e struct{ Events []map[string]any }
			if err := json.Unmarshal(m.Data, &e); err != nil {
				t.Fatal(err)
			}
			for _, event := range e.Events {
				fmt.Fprintln(&out, event["type"], event["kind"], event["name"], event["error"])
			}
			fmt.Fprintln(&out, len(v.told(nc)))
		}
		return out.String()
	})
}

// A route that takes its output too late is counted. It works again later, in the same connection or in a new one.
func TestSlowRoute(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{"retry", "close"} {
		for _, seats := range pairs[:2] {
			t.Run(policy+"-"+seats[0].String(), func(t *testing.T) {
				t.Parallel()
				s := settings{cluster: fmt.Sprintf("write_deadline: \"2s\", write_timeout: %s, compression: off", policy)}
				b := start(t, seats[1], "b", s)
				wire := harness.NewWire(t, b.route, false)
				a := start(t, seats[0], "a", s, &node{route: wire.Addr})
				harness.Slow(t, wire, a.Server, b.Server, "routes")
			})
		}
	}
}
