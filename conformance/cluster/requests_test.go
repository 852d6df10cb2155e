package cluster

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// owed returns how many answers the services of an account owe, as a server sees it.
func owed(t *testing.T, n *node, account string) int {
	t.Helper()
	a, _ := harness.Page(t, n.Server, "/accountz?acc="+account)["account_detail"].(map[string]any)
	open, _ := a["responses"].(map[string]any)
	return len(open)
}

// Requests that nobody answers are forgotten when their time is over, and when the server of those who asked has left.
func TestUnansweredRequests(t *testing.T) {
	t.Parallel()
	const top = `
accounts {
  EXP { users: [{user: exp, password: x}], exports: [ {service: short, response_threshold: "1s"}, {service: long} ] }
  IMP { users: [{user: imp, password: x}], imports: [ {service: {account: EXP, subject: short}}, {service: {account: EXP, subject: long}} ] }
}
`
	compare(t, settings{top: top}, func(t *testing.T, a, b *node) string {
		service, asker := connect(t, a, as("exp")), connect(t, b, as("imp"))
		sub := harness.Subscribe(t, service, "*", "")
		inbox := harness.Subscribe(t, asker, "inbox.*", "")
		harness.Heard(t, connect(t, b, as("exp")), service)
		ask := func(subject string) {
			t.Helper()
			for i := range 100 {
				if err := asker.PublishRequest(subject, fmt.Sprint("inbox.", i), []byte(subject)); err != nil {
					t.Fatal(err)
				}
			}
			for n := 0; n < 100; {
				m, err := sub.NextMsg(harness.Patience)
				if err != nil {
					t.Fatal(err)
				}
				if string(m.Data) == subject {
					n++
				}
			}
		}
		ask("short")
		harness.Poll(t, "the requests are forgotten in time", func() bool { return owed(t, a, "EXP")+owed(t, b, "EXP")+owed(t, b, "IMP") == 0 })
		ask("long")
		b.Kill()
		harness.Poll(t, "the requests of the other server are forgotten", func() bool { return owed(t, a, "EXP") == 0 })
		n, _, _ := inbox.Pending()
		return fmt.Sprint(n)
	})
}

// Two requests with the same reply subject are measured each by itself, although the answers cross.
func TestLatencyOfEqualReplies(t *testing.T) {
	t.Parallel()
	const top = `
accounts {
  EXP { users: [{user: exp, password: x}], exports: [ {service: svc, latency: {sampling: 100, subject: latency}} ] }
  IMP { users: [{user: imp, password: x}], imports: [ {service: {account: EXP, subject: svc}} ] }
  SYS { users: [{user: sys, password: x}] }
}
system_account: SYS
`
	compare(t, settings{top: top}, func(t *testing.T, a, b *node) string {
		exchange(t, a, b, "sys") // servers tell each other there how long a service has taken
		service, own, asker := connect(t, a, as("exp"), nats.Name("service")), connect(t, b, as("exp")), connect(t, b, as("imp"))
		requests, results := harness.Subscribe(t, service, "svc", ""), harness.Subscribe(t, own, "latency", "")
		inbox := harness.Subscribe(t, asker, "inbox", "")
		harness.Heard(t, own, service)
		harness.Heard(t, service, own)
		var open []*nats.Msg
		for i := range 2 {
			if err := asker.PublishRequest("svc", "inbox", fmt.Append(nil, i)); err != nil {
				t.Fatal(err)
			}
			m, err := requests.NextMsg(harness.Patience)
			if err != nil {
				t.Fatal(err)
			}
			open = append(open, m)
		}
		var out strings.Builder
		for _, m := range []*nats.Msg{open[1], open[0]} {
			if err := m.Respond(m.Data); err != nil {
				t.Fatal(err)
			}
			answer, err := inbox.NextMsg(harness.Patience)
			if err != nil {
				t.Fatal(err)
			}
			result, err := results.NextMsg(harness.Patience)
			if err != nil {
				t.Fatal(err)
			}
			var e struct {
				Status    int
				Responder struct{ Name string }
			}
			if err := json.Unmarshal(result.Data, &e); err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(&out, "%s %d %s\n", answer.Data, e.Status, e.Responder.Name)
		}
		return out.String()
	})
}

// Accounts may use each other's services and streams. A message comes once to everybody, and never returns.
func TestMutualImports(t *testing.T) {
	t.Parallel()
	const top = `
accounts {
  A { users: [{user: a, password: x}], exports: [ {service: "a.>"}, {stream: ">"} ]
      imports: [ {service: {account: B, subject: "b.>"}} ] }
  B { users: [{user: b, password: x}], exports: [ {service: "b.>"} ]
      imports: [ {service: {account: A, subject: "a.>"}}, {stream: {account: A, subject: ">"}, prefix: from} ] }
}
`
	compare(t, settings{top: top}, func(t *testing.T, a, b *node) string {
		var out strings.Builder
		for _, way := range [][2]*node{{a, b}, {b, a}} {
			asker, service, curious := connect(t, way[0], as("b"), nats.UseOldRequestStyle()), connect(t, way[1], as("a")),
				connect(t, way[1], as("b"))
			plain, group := harness.Subscribe(t, service, "a.ask", ""), harness.Subscribe(t, service, "a.*", "q")
			seen := harness.Subscribe(t, curious, "from.a.ask", "")
			harness.Heard(t, connect(t, way[0], as("a")), service)
			harness.Heard(t, asker, curious)
			for i := range 3 {
				if err := asker.PublishRequest("a.ask", "inbox", fmt.Append(nil, i)); err != nil {
					t.Fatal(err)
				}
			}
			if err := asker.Publish("a.ask", []byte("end")); err != nil {
				t.Fatal(err)
			}
			for _, sub := range []*nats.Subscription{plain, group, seen} {
				for _, text := range harness.Take(t, sub) {
					words := strings.Fields(text)
					fmt.Fprintln(&out, sub.Subject, words[0], strings.HasPrefix(words[1], "_R_."), words[2:3])
				}
				if m, err := sub.NextMsg(harness.Quiet); err == nil {
					t.Errorf("one more message for %s: %s", sub.Subject, m.Data)
				}
			}
			for _, nc := range []*nats.Conn{asker, service, curious} {
				nc.Close()
			}
		}
		return out.String()
	})
}

// The answer of a service is traced on its way back as well: each server tells once of the request, and once of the answer.
func TestTracedAnswers(t *testing.T) {
	t.Parallel()
	const top = `
accounts {
  EXP { users: [{user: exp, password: x}], exports: [ {service: svc, allow_trace: true} ] }
  IMP { users: [{user: imp, password: x}], imports: [ {service: {account: EXP, subject: svc}} ] }
  SYS { users: [{user: sys, password: x}] }
}
system_account: SYS
`
	compare(t, settings{top: top}, func(t *testing.T, a, b *node) string {
		var out strings.Builder
		for _, way := range [][2]*node{{a, b}, {b, a}} {
			service, asker := connect(t, way[0], as("exp")), connect(t, way[1], as("imp"))
			requests := harness.Subscribe(t, service, "svc", "")
			events, inbox := harness.Subscribe(t, asker, "events", ""), harness.Subscribe(t, asker, "inbox", "")
			harness.Heard(t, connect(t, way[1], as("exp")), service)
			harness.Heard(t, connect(t, way[0], as("imp")), asker)
			if err := asker.PublishMsg(&nats.Msg{Subject: "svc", Reply: "inbox", Header: nats.Header{"Nats-Trace-Dest": {"events"}}}); err != nil {
				t.Fatal(err)
			}
			// take returns the events of two servers.
			take := func() string {
				t.Helper()
				var all []string
				for range 2 {
					m, err := events.NextMsg(harness.Patience)
					if err != nil {
						t.Fatalf("after %q: %v", all, err)
					}
					var e struct {
						Server struct{ Name string }
						Events []map[string]any
					}
					if err := json.Unmarshal(m.Data, &e); err != nil {
						t.Fatal(err)
					}
					text := e.Server.Name + ":"
					for _, event := range e.Events {
						text += fmt.Sprint(" ", event["type"], " ", event["kind"], " ", event["acc"])
					}
					all = append(all, text)
				}
				slices.Sort(all)
				return strings.Join(all, "\n")
			}
			m, err := requests.NextMsg(harness.Patience)
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintln(&out, take())
			if err := m.RespondMsg(&nats.Msg{Header: m.Header}); err != nil {
				t.Fatal(err)
			}
			if _, err := inbox.NextMsg(harness.Patience); err != nil {
				t.Fatal(err)
			}
			if a.Seat == harness.Peregrine && b.Seat == harness.Peregrine { // nats-server may have forgotten where the events go
				take()
			}
			for _, n := range way {
				harness.Poll(t, "no request is open", func() bool { return owed(t, n, "EXP")+owed(t, n, "IMP") == 0 })
			}
			service.Close()
			asker.Close()
		}
		return out.String()
	})
}

// A traced message is dropped if its events must not go where it says. Behind a service import, that is a subject below _R_.
func TestTraceBeyondPermissions(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		n := start(t, seat, "a", settings{cluster: `permissions { import: { deny: "_R_.>" } }`})
		v, nc := visit(t, n, "NX", ""), connect(t, n)
		sub := harness.Subscribe(t, nc, "svc", "")
		harness.Flush(t, nc)
		for _, dest := range []string{"_R_.x.y", "events"} {
			header := "NATS/1.0\r\nNats-Trace-Dest: " + dest + "\r\n\r\n"
			v.Send("HMSG $G svc %d %d\r\n%s%s\r\n", len(header), len(header)+len(dest), header, dest)
		}
		v.Send("RMSG $G svc 3\r\nend\r\n")
		if got := harness.Take(t, sub); len(got) != 1 || !strings.HasPrefix(got[0], "svc  events") {
			t.Fatalf("delivered: %q", got)
		}
		n.Await(`Publish Violation - Subject "_R_.x.y"`)
	})
}
