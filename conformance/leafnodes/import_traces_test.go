package leafnodes

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// The trace of a request ends where another account imports the service without allow_trace. A leaf node behind such an import gets the
// message, and sends no event. Otherwise its event reaches the client that has asked for the trace.
func TestTracesEndAtImports(t *testing.T) {
	t.Parallel()
	compare(t, settings{
		hub: `
accounts {
  X { users: [{user: x, password: x}], imports: [{service: {account: Y, subject: "ask.closed"}}, {service: {account: Y, subject: "ask.open"}}] }
  Y { users: [{user: y, password: x}], exports: [{service: "ask.closed"}, {service: "ask.open", allow_trace: true}] }
}`,
		remote: `url: "nats://y:x@HUB"`,
	}, func(t *testing.T, p *pair) string {
		x, y, leaf := harness.Connect(t, p.hub, nats.UserInfo("x", "x")), harness.Connect(t, p.hub, nats.UserInfo("y", "x")),
			harness.Connect(t, p.leaf)
		events := harness.Subscribe(t, x, "events", "")
		harness.Flush(t, x)
		var out strings.Builder
		for n, subject := range []string{"ask.closed", "ask.open"} {
			sub := harness.Subscribe(t, leaf, subject, "")
			harness.Heard(t, y, leaf)
			if err := x.PublishMsg(&nats.Msg{Subject: subject, Header: nats.Header{"Nats-Trace-Dest": {"events"}}}); err != nil {
				t.Fatal(err)
			}
			m, err := sub.NextMsg(harness.Patience)
			if err != nil {
				t.Fatal(err)
			}
			dest := m.Header.Get("Nats-Trace-Dest")
			if strings.HasPrefix(dest, "_R_.") {
				dest = "an answer"
			}
			fmt.Fprintf(&out, "%s: destination %q\n", subject, dest)
			var lines []string
			for range 1 + n {
				m, err := events.NextMsg(harness.Patience)
				if err != nil {
					t.Fatalf("%v after %q", err, lines)
				}
				var e struct {
					Server struct{ Name string }
					Hops   int
					Events []struct {
						Type, Acc, Name, Sub, To, Error string
						Kind                            int
					}
				}
				if err := json.Unmarshal(m.Data, &e); err != nil {
					t.Fatal(err)
				}
				lines = append(lines, fmt.Sprintf("  %s, %d hops: %+v", e.Server.Name, e.Hops, e.Events))
			}
			if m, err := events.NextMsg(harness.Quiet); err == nil {
				t.Errorf("one more event: %s", m.Data)
			}
			slices.Sort(lines)
			fmt.Fprintln(&out, strings.Join(lines, "\n"))
		}
		return out.String()
	})
}

// The same holds for streams. A leaf node of nats-server would continue the trace.
func TestTracesEndAtStreamImports(t *testing.T) {
	t.Parallel()
	hub := open(t, harness.Peregrine, "hub", plan{top: `
accounts {
  X { users: [{user: x, password: x}], exports: [{stream: "s.>"}] }
  Y { users: [{user: y, password: x}], imports: [{stream: {account: X, subject: "s.closed"}}, {stream: {account: X, subject: "s.open"}, allow_trace: true}] }
}`})
	leaf := open(t, harness.Peregrine, "leaf", plan{hubs: []string{hub.remote("y:x@")}})
	x, y, at := harness.Connect(t, hub.Server, nats.UserInfo("x", "x")), harness.Connect(t, hub.Server, nats.UserInfo("y", "x")),
		harness.Connect(t, leaf.Server)
	sub := harness.Subscribe(t, at, "s.*", "")
	harness.Heard(t, y, at)
	for subject, want := range map[string]string{"s.closed": "trace disabled", "s.open": "events"} {
		if err := x.PublishMsg(&nats.Msg{Subject: subject, Header: nats.Header{"Nats-Trace-Dest": {"events"}}}); err != nil {
			t.Fatal(err)
		}
		m, err := sub.NextMsg(harness.Patience)
		if err != nil {
			t.Fatal(err)
		}
		if got := m.Header.Get("Nats-Trace-Dest"); m.Subject != subject || got != want {
			t.Errorf("%s: the destination is %q, want %q", m.Subject, got, want)
		}
	}
}
