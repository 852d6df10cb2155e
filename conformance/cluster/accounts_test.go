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

const accounts = `
accounts {
  EXP { users: [{user: exp, password: x}], exports: [ {service: svc}, {stream: "evt.>"} ] }
  IMP { users: [{user: imp, password: x}], imports: [ {service: {account: EXP, subject: svc}, to: mysvc}, {stream: {account: EXP, subject: "evt.>"}, prefix: pre} ] }
  FEW { users: [{user: few, password: x}], limits: {max_conn: 2} }
  SYS { users: [{user: sys, password: x}] }
}
system_account: SYS
`

func as(user string) nats.Option { return nats.UserInfo(user, "x") }

// Services and streams of one account are used in another one, with a route in between.
func TestImports(t *testing.T) {
	t.Parallel()
	compare(t, settings{top: accounts}, func(t *testing.T, a, b *node) string {
		var out strings.Builder
		for _, way := range [][2]*node{{a, b}, {b, a}} {
			exporter, importer := connect(t, way[0], as("exp")), connect(t, way[1], as("imp"))
			_, err := exporter.Subscribe("svc", func(m *nats.Msg) {
				var who struct {
					Account string `json:"acc"`
				}
				if err := json.Unmarshal([]byte(m.Header.Get("Nats-Request-Info")), &who); err != nil {
					t.Errorf("request info: %v", err)
				}
				_ = m.Respond(fmt.Appendf(nil, "%s for %s, reply %t", m.Data, who.Account, strings.HasPrefix(m.Reply, "_R_.")))
			})
			if err != nil {
				t.Fatal(err)
			}
			stream := harness.Subscribe(t, importer, "pre.evt.>", "")
			harness.Heard(t, connect(t, way[1], as("exp")), exporter)
			for i := range 50 {
				m, err := importer.Request("mysvc", fmt.Append(nil, i), harness.Patience)
				if err != nil {
					t.Fatal(err)
				}
				if i == 0 {
					fmt.Fprintf(&out, "%s\n", m.Data)
				}
			}
			// The exporter's server knows the importer's interest when it has crossed the route.
			harness.Poll(t, "the stream crosses the route", func() bool {
				_ = exporter.Publish("evt.probe", nil)
				_, err := stream.NextMsg(harness.Quiet)
				return err == nil
			})
			for _, text := range []string{"one", "two", "end"} {
				if err := exporter.Publish("evt."+text, []byte(text)); err != nil {
					t.Fatal(err)
				}
			}
			got := slices.DeleteFunc(harness.Take(t, stream), func(s string) bool { return strings.HasPrefix(s, "pre.evt.probe") })
			fmt.Fprintln(&out, got)
			exporter.Close()
			importer.Close()
		}
		return out.String()
	})
}

// Every server answers in the system account, and connections of an account count in the whole cluster.
func TestSystemAccount(t *testing.T) {
	t.Parallel()
	compare(t, settings{top: accounts}, func(t *testing.T, a, b *node) string {
		sys := connect(t, a, as("sys"))
		var names []string
		harness.Poll(t, "both servers answer", func() bool {
			names = ping(t, sys, "$SYS.REQ.SERVER.PING")
			return len(names) == 2
		})
		harness.Poll(t, "both servers answer a request for a page", func() bool { return len(ping(t, sys, "$SYS.REQ.SERVER.PING.VARZ")) == 2 })
		events := harness.Subscribe(t, sys, "$SYS.ACCOUNT.IMP.CONNECT", "")
		harness.Heard(t, connect(t, b, as("sys")), sys)
		connect(t, b, as("imp"), nats.Name("guest"))
		m, err := events.NextMsg(harness.Patience)
		if err != nil || !strings.Contains(string(m.Data), `"guest"`) {
			t.Errorf("no event about a client of the other server: %v", err)
		}

		connect(t, a, as("few"))
		connect(t, b, as("few"), nats.IgnoreDiscoveredServers())
		harness.Poll(t, "a third connection is refused on both servers", func() bool {
			for _, n := range []*node{a, b} {
				nc, err := nats.Connect(n.URL(), as("few"), nats.NoReconnect())
				if err == nil {
					nc.Close()
					return false
				}
			}
			return true
		})
		b.Stop()
		harness.Poll(t, "the place of a client of a server that has ended is free", func() bool {
			nc, err := nats.Connect(a.URL(), as("few"), nats.NoReconnect())
			if err != nil {
				return false
			}
			nc.Close()
			return true
		})
		return fmt.Sprint(names)
	})
}

// ping returns the names of the servers that answer a request. Those of a slow server may be missing.
func ping(t *testing.T, nc *nats.Conn, subject string) (names []string) {
	t.Helper()
	sub := harness.Subscribe(t, nc, nats.NewInbox(), "")
	if err := nc.PublishRequest(subject, sub.Subject, nil); err != nil {
		t.Fatal(err)
	}
	for {
		m, err := sub.NextMsg(4 * harness.Quiet)
		if err != nil {
			slices.Sort(names)
			return names
		}
		var answer struct {
			Server struct{ Name, Cluster string }
		}
		if err := json.Unmarshal(m.Data, &answer); err != nil {
			t.Fatal(err)
		}
		names = append(names, answer.Server.Name+" of "+answer.Server.Cluster)
	}
}

// A trace continues on the other server.
func TestTraces(t *testing.T) {
	t.Parallel()
	compare(t, settings{}, func(t *testing.T, a, b *node) string {
		return harness.Traces(t, connect(t, a), connect(t, b)) + harness.Traces(t, connect(t, b), connect(t, a))
	})
}

// The latency of a service is measured although it answers on another server.
func TestLatency(t *testing.T) {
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
		var out strings.Builder
		for _, way := range [][2]*node{{a, b}, {b, a}} {
			service, asker := connect(t, way[0], as("exp"), nats.Name("service")), connect(t, way[1], as("imp"), nats.Name("asker"))
			sub, err := service.Subscribe("svc", func(m *nats.Msg) { _ = m.Respond(nil) })
			if err != nil {
				t.Fatal(err)
			}
			own := connect(t, way[1], as("exp"))
			results := harness.Subscribe(t, own, "latency", "")
			harness.Heard(t, own, service)
			harness.Heard(t, service, own)
			for range 3 {
				if _, err := asker.Request("svc", nil, harness.Patience); err != nil {
					t.Fatal(err)
				}
				m, err := results.NextMsg(harness.Patience)
				if err != nil {
					t.Fatal(err)
				}
				var e struct {
					Status               int
					Requestor, Responder map[string]any
					Service, Total       float64
				}
				if err := json.Unmarshal(m.Data, &e); err != nil {
					t.Fatal(err)
				}
				fmt.Fprintln(&out, e.Status, e.Requestor["acc"], e.Responder["acc"], e.Responder["name"], e.Responder["server"],
					e.Total > 0 && e.Total >= e.Service)
			}
			if m, err := results.NextMsg(harness.Quiet); err == nil {
				t.Errorf("one more result: %s", m.Data)
			}
			if err := sub.Unsubscribe(); err != nil {
				t.Fatal(err)
			}
			harness.Flush(t, service)
		}
		return out.String()
	})
}
