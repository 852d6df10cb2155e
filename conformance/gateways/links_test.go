package gateways

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// One configured gateway is enough: the clusters of a chain find each other.
func TestDiscovery(t *testing.T) {
	t.Parallel()
	for _, seats := range [][3]harness.Seat{{r, r, r}, {p, p, p}, {r, p, r}, {p, r, p}} {
		t.Run(fmt.Sprint(seats), func(t *testing.T) {
			t.Parallel()
			a := start(t, seats[0], "A", "a", settings{})
			b := start(t, seats[1], "B", "b", settings{}, a)
			c := start(t, seats[2], "C", "c", settings{}, b)
			awaitLinks(t, a, "B", "C")
			awaitLinks(t, b, "A", "C")
			awaitLinks(t, c, "A", "B")
			x, y := connect(t, a), connect(t, c)
			harness.Heard(t, x, y)
			harness.Heard(t, y, x)
		})
	}
}

// A cluster that comes back is linked again, and its clients get their messages.
func TestReturn(t *testing.T) {
	t.Parallel()
	compare(t, settings{}, func(t *testing.T, a, b *node) string {
		awaitLinks(t, a, "B")
		b.Stop()
		harness.Poll(t, "the links have ended", func() bool {
			out, in := linked(t, a)
			return len(out)+len(in) == 0
		})
		again := start(t, b.Seat, "B", "b", settings{}, a)
		x, y := connect(t, a), connect(t, again)
		harness.Heard(t, x, y)
		harness.Heard(t, y, x)
		awaitLinks(t, a, "B")
		return ""
	})
}

// Clusters with a wrong password, an unknown name or the name of another server stay outside.
func TestRefused(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, guard, guest, says string
		cluster, server          string
	}{
		{name: "password", guard: "authorization { user: g, password: right }", guest: "authorization { user: g, password: wrong }",
			says: "Authorization Violation"},
		{name: "unknown", guard: "reject_unknown_cluster: true", says: `Connection to gateway "A" rejected`},
		{name: "duplicate server", server: "a", says: `Remote server has a duplicate name: "a"`},
		{name: "wrong cluster", cluster: "X", says: `Failing connection to gateway "X", remote gateway name is "A"`},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			for _, seats := range pairs {
				t.Run(seats[0].String()+"-"+seats[1].String(), func(t *testing.T) {
					t.Parallel()
					a := start(t, seats[0], "A", "a", settings{gateway: c.guard})
					known := *a
					if c.cluster != "" {
						known.cluster = c.cluster
					}
					server := "b"
					if c.server != "" {
						server = c.server
					}
					b := start(t, seats[1], "B", server, settings{gateway: c.guest}, &known)
					b.Await(`(?i)` + strings.NewReplacer(`"`, `.?"`, "(", `\(`).Replace(c.says))
					for _, n := range []*node{a, b} {
						if c.name == "wrong cluster" {
							break
						}
						harness.Poll(t, n.cluster+" has no links", func() bool { // one side knows the end of a connection first
							out, in := linked(t, n)
							return len(out)+len(in) == 0
						})
					}
				})
			}
		})
	}
}

// Gateways work with TLS, for which both sides show a certificate.
func TestTLS(t *testing.T) {
	t.Parallel()
	cert, key := harness.Certificate(t)
	secure := fmt.Sprintf("tls { cert_file: %[1]q, key_file: %[2]q, ca_file: %[1]q, timeout: 10 }", cert, key)
	compare(t, settings{gateway: secure}, func(t *testing.T, a, b *node) string {
		x, y := connect(t, a), connect(t, b)
		sub := harness.Subscribe(t, y, "s", "")
		harness.Heard(t, x, y)
		harness.Heard(t, y, x)
		for _, text := range []string{strings.Repeat("large ", 50_000), "small", "end"} {
			if err := x.Publish("s", []byte(text)); err != nil {
				t.Fatal(err)
			}
		}
		return fmt.Sprint(harness.Take(t, sub))
	})
}

// A leaf node reaches clients in other clusters, and they reach it.
func TestLeafNode(t *testing.T) {
	t.Parallel()
	for _, seats := range [][3]harness.Seat{{r, r, r}, {p, p, p}, {p, r, r}, {r, p, r}, {r, r, p}} {
		t.Run(fmt.Sprint(seats), func(t *testing.T) {
			t.Parallel()
			const top = "accounts { SYS { users: [{user: sys, password: x}] } }\nsystem_account: SYS\nleafnodes { listen: \"127.0.0.1:-1\" }"
			a := start(t, seats[0], "A", "a", settings{top: top})
			b := start(t, seats[1], "B", "b", settings{top: top}, a)
			hub := a.Await(`Listening for leafnode connections on (\S+)$`)[1]
			leaf := harness.Start(t, seats[2], "-c",
				harness.File(t, "leaf", fmt.Sprintf("server_name: leaf\nleafnodes { remotes: [{url: \"nats://%s\"}] }", hub)))
			x, y := harness.Connect(t, leaf, nats.UseOldRequestStyle()), connect(t, b, nats.UseOldRequestStyle())
			for _, way := range [][2]*nats.Conn{{x, y}, {y, x}} {
				if _, err := way[1].Subscribe("echo", func(m *nats.Msg) { _ = m.Respond(m.Data) }); err != nil {
					t.Fatal(err)
				}
				sub := harness.Subscribe(t, way[1], "news", "")
				harness.Heard(t, way[0], way[1])
				for i := range 50 {
					if m, err := way[0].Request("echo", fmt.Append(nil, i), harness.Patience); err != nil || string(m.Data) != fmt.Sprint(i) {
						t.Fatalf("request %d: %v", i, err)
					}
					if err := way[0].Publish("news", fmt.Append(nil, i)); err != nil {
						t.Fatal(err)
					}
				}
				if err := way[0].Publish("news", []byte("end")); err != nil {
					t.Fatal(err)
				}
				if got := harness.Take(t, sub); len(got) != 50 {
					t.Errorf("%d messages came", len(got))
				}
				if err := sub.Unsubscribe(); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// Both servers show the links, and what is known about accounts.
func TestMonitoring(t *testing.T) {
	t.Parallel()
	const top = "accounts { SYS { users: [{user: sys, password: x}] }, ACC { users: [{user: acc, password: x}] } }\nsystem_account: SYS"
	compare(t, settings{top: top}, func(t *testing.T, a, b *node) string {
		awaitLinks(t, a, "B")
		awaitLinks(t, b, "A")
		as := nats.UserInfo("acc", "x")
		x, y := connect(t, a, as), connect(t, b, as)
		harness.Subscribe(t, x, "jobs", "workers")
		harness.Subscribe(t, x, "news", "")
		harness.Heard(t, y, x)
		harness.Heard(t, x, y)
		var out strings.Builder
		for _, n := range []*node{a, b} {
			page := harness.Page(t, n.Server, "/gatewayz?acc_name=ACC&subs=1")
			for _, direction := range []string{"outbound_gateways", "inbound_gateways"} {
				for name, v := range page[direction].(map[string]any) {
					if list, ok := v.([]any); ok {
						v = list[0]
					}
					link := v.(map[string]any)
					account := link["accounts"].([]any)[0].(map[string]any)
					subjects := fmt.Sprint(account["subscriptions_list"])
					fmt.Fprintln(&out, direction, name, link["configured"], keys(link["connection"]), keys(account), account["interest_mode"],
						strings.Contains(subjects, "news"), strings.Contains(subjects, "jobs"))
				}
			}
			options := harness.Page(t, n.Server, "/varz")["gateway"].(map[string]any)
			delete(options, "port")
			if list, ok := options["gateways"].([]any); ok {
				delete(list[0].(map[string]any), "urls")
			}
			fmt.Fprintln(&out, keys(page), options)
		}
		return out.String()
	})
}

func keys(v any) (all []string) {
	for key := range v.(map[string]any) {
		all = append(all, key)
	}
	slices.Sort(all)
	return all
}

// Servers of other clusters answer in the system account, and services of one account are used in another one.
func TestAccounts(t *testing.T) {
	t.Parallel()
	const top = `
accounts {
  EXP { users: [{user: exp, password: x}], exports: [ {service: svc}, {stream: "evt.>"} ] }
  IMP { users: [{user: imp, password: x}], imports: [ {service: {account: EXP, subject: svc}, to: mysvc}, {stream: {account: EXP, subject: "evt.>"}, prefix: pre} ] }
  SYS { users: [{user: sys, password: x}] }
}
system_account: SYS
`
	compare(t, settings{top: top}, func(t *testing.T, a, b *node) string {
		as := func(user string) nats.Option { return nats.UserInfo(user, "x") }
		sys := connect(t, a, as("sys"))
		inbox := harness.Subscribe(t, sys, "answers", "")
		harness.Poll(t, "both servers answer", func() bool {
			if err := sys.PublishRequest("$SYS.REQ.SERVER.PING", "answers", nil); err != nil {
				t.Fatal(err)
			}
			n := 0
			for {
				if _, err := inbox.NextMsg(harness.Quiet); err != nil {
					return n == 2
				}
				n++
			}
		})
		var out strings.Builder
		for _, way := range [][2]*node{{a, b}, {b, a}} {
			exporter, importer := connect(t, way[0], as("exp")), connect(t, way[1], as("imp"))
			if _, err := exporter.Subscribe("svc", func(m *nats.Msg) {
				_ = m.Respond(fmt.Appendf(nil, "%s, reply %t", m.Data, strings.HasPrefix(m.Reply, "_R_.")))
			}); err != nil {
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
			harness.Poll(t, "the stream crosses", func() bool {
				_ = exporter.Publish("evt.probe", nil)
				_, err := stream.NextMsg(harness.Quiet)
				return err == nil
			})
			exporter.Close()
			importer.Close()
		}
		return out.String()
	})
}

// A trace continues in the other cluster.
func TestTraces(t *testing.T) {
	t.Parallel()
	compare(t, settings{}, func(t *testing.T, a, b *node) string {
		return harness.Traces(t, connect(t, a), connect(t, b)) + harness.Traces(t, connect(t, b), connect(t, a))
	})
}

// The counters of an account tell how many messages came from other clusters, and how many went there.
func TestTraffic(t *testing.T) {
	t.Parallel()
	compare(t, settings{}, func(t *testing.T, a, b *node) string {
		return harness.Traffic(t, [2]*harness.Server{a.Server, b.Server}, "$G")
	})
}
