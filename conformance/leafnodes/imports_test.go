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

// region is two clusters that are linked, with two leaf nodes.
type region struct {
	a, b, far *site // a and b are one cluster
	exp, imp  *site // leaf nodes of a, in the accounts EXP and IMP
}

const exchange = `
accounts {
  EXP { users: [{user: exp, password: x}], exports: [ {service: "svc.*", latency: {sampling: 100, subject: latency}}, {stream: "evt.>"} ] }
  IMP { users: [{user: imp, password: x}], imports: [ {service: {account: EXP, subject: "svc.*"}, to: "my.*"}, {stream: {account: EXP, subject: "evt.>"}, prefix: pre} ] }
  SYS { users: [{user: sys, password: x}] }
}
system_account: SYS
`

func newRegion(t *testing.T, seat mix) *region {
	t.Helper()
	r := &region{a: open(t, seat(0), "a", plan{cluster: "H", gateway: true, top: exchange})}
	r.b = open(t, seat(1), "b", plan{cluster: "H", gateway: true, to: []*site{r.a}, top: exchange})
	r.far = open(t, seat(2), "far", plan{cluster: "F", gateway: true, to: []*site{r.a}, top: exchange})
	const stay = ", ignore_discovered_servers: true" // after a failed handshake, a leaf node would try b
	r.exp = open(t, seat(3), "exp", plan{hubs: []string{r.a.remote("exp:x@" + stay)}})
	r.imp = open(t, seat(4), "imp", plan{hubs: []string{r.a.remote("imp:x@" + stay)}})
	return r
}

// connect connects a client in an account of the region.
func (r *region) connect(t *testing.T, s *site, user string, options ...nats.Option) *nats.Conn {
	t.Helper()
	if s == r.exp || s == r.imp {
		return harness.Connect(t, s.Server, options...)
	}
	return harness.Connect(t, s.Server, append(options, nats.UserInfo(user, "x"))...)
}

// Services and streams of another account are used from any server to any other one: within a cluster, across clusters, from and to leaf
// nodes. The service learns which account asks, and nobody can pretend to be another one.
func TestImportsEverywhere(t *testing.T) {
	t.Parallel()
	compareMixes(t, func(t *testing.T, seat mix) string {
		r := newRegion(t, seat)
		var out strings.Builder
		for _, at := range []*site{r.a, r.b, r.far, r.exp} {
			service := r.connect(t, at, "exp")
			if _, err := service.QueueSubscribe("svc."+at.name, "group", func(m *nats.Msg) {
				var info map[string]any
				if err := json.Unmarshal([]byte(m.Header.Get("Nats-Request-Info")), &info); err != nil {
					t.Errorf("request info: %v", err)
				}
				own := 0
				for i := range 50 {
					if m.Header.Get(fmt.Sprint("Own-", i)) == fmt.Sprint(i) {
						own++
					}
				}
				_ = m.Respond(fmt.Appendf(nil, "%s for %v, %v, %v, %d headers, reply %t", m.Subject, info["acc"], info["user"], info["host"],
					own, strings.HasPrefix(m.Reply, "_R_.")))
			}); err != nil {
				t.Fatal(err)
			}
			for _, from := range []*site{r.a, r.b, r.far, r.imp} {
				asker := r.connect(t, from, "imp", nats.UseOldRequestStyle())
				header := nats.Header{"Nats-Request-Info": {`{"acc":"SYS","user":"forged"}`}}
				for i := range 50 {
					header.Set(fmt.Sprint("Own-", i), fmt.Sprint(i))
				}
				var m *nats.Msg
				harness.Poll(t, "the service is known", func() (ok bool) {
					var err error
					m, err = asker.RequestMsg(&nats.Msg{Subject: "my." + at.name, Header: header}, 5*harness.Quiet)
					return err == nil
				})
				fmt.Fprintf(&out, "from %s to %s: %s\n", from.name, at.name, m.Data)
				for range 20 {
					if _, err := asker.Request("my."+at.name, nil, harness.Patience); err != nil {
						t.Fatalf("from %s to %s: %v", from.name, at.name, err)
					}
				}
				if from == r.imp || at == r.exp {
					asker.Close()
					continue // streams: see TestImportedStreams
				}
				stream := harness.Subscribe(t, asker, "pre.evt.>", "")
				harness.Poll(t, "the stream is known", func() bool {
					_ = service.Publish("evt.probe", nil)
					_, err := stream.NextMsg(harness.Quiet)
					return err == nil
				})
				for _, text := range []string{"one", "end"} {
					if err := service.Publish("evt."+text, []byte(text)); err != nil {
						t.Fatal(err)
					}
				}
				fmt.Fprintln(&out, slices.DeleteFunc(harness.Take(t, stream), func(s string) bool { return strings.HasPrefix(s, "pre.evt.probe") }))
				asker.Close()
			}
			service.Close()
		}
		return out.String()
	})
}

// The time that a service takes is measured once for each request, wherever both sides are.
func TestLatencyEverywhere(t *testing.T) {
	t.Parallel()
	compareMixes(t, func(t *testing.T, seat mix) string {
		r := newRegion(t, seat)
		var out strings.Builder
		for _, at := range []*site{r.a, r.b, r.far} {
			service := r.connect(t, at, "exp", nats.Name("service"))
			if _, err := service.Subscribe("svc."+at.name, func(m *nats.Msg) { _ = m.Respond(nil) }); err != nil {
				t.Fatal(err)
			}
			for _, from := range []*site{r.a, r.b, r.far} {
				asker, own := r.connect(t, from, "imp", nats.Name("asker")), r.connect(t, from, "exp")
				results := harness.Subscribe(t, own, "latency", "")
				harness.Heard(t, own, service)
				harness.Heard(t, service, own)
				for range 3 {
					if _, err := asker.Request("my."+at.name, nil, harness.Patience); err != nil {
						t.Fatal(err)
					}
					m, err := results.NextMsg(harness.Patience)
					if err != nil {
						t.Fatalf("from %s to %s: %v", from.name, at.name, err)
					}
					var e struct {
						Status                 int
						Requestor, Responder   map[string]any
						Service, System, Total float64
					}
					if err := json.Unmarshal(m.Data, &e); err != nil {
						t.Fatal(err)
					}
					fmt.Fprintln(&out, from.name, at.name, e.Status, e.Requestor["acc"], e.Requestor["name"], e.Responder["acc"], e.Responder["name"],
						e.Responder["server"],
						e.Total > 0 && e.Total >= e.Service, e.Service >= 0 && e.System >= 0)
				}
				if m, err := results.NextMsg(harness.Quiet); err == nil {
					t.Errorf("from %s to %s: one more result: %s", from.name, at.name, m.Data)
				}
				asker.Close()
				own.Close()
			}
			service.Close()
		}
		return out.String()
	})
}

// A traced message has one event for each server on its way. Each event tells by its number which server has sent the message on.
func TestTracesEverywhere(t *testing.T) {
	t.Parallel()
	compareMixes(t, func(t *testing.T, seat mix) string {
		r := newRegion(t, seat)
		low := open(t, seat(1), "low", plan{hubs: []string{r.exp.remote("")}})
		sites := []*site{r.exp, r.a, r.b, r.far, low}
		var clients []*nats.Conn
		for _, s := range sites {
			if s == low {
				clients = append(clients, harness.Connect(t, s.Server))
			} else {
				clients = append(clients, r.connect(t, s, "exp"))
			}
		}
		settled(t, clients)
		var out strings.Builder
		for from, nc := range clients {
			traced, dest := fmt.Sprint("traced.", from), fmt.Sprint("events.", from)
			events := harness.Subscribe(t, nc, dest, "")
			for _, other := range clients {
				harness.Subscribe(t, other, traced, "")
				harness.Heard(t, nc, other)
				harness.Heard(t, other, nc)
			}
			if err := nc.PublishMsg(&nats.Msg{Subject: traced, Header: nats.Header{"Nats-Trace-Dest": {dest}}}); err != nil {
				t.Fatal(err)
			}
			type event struct {
				Server  struct{ Name string }
				Request struct{ Header map[string][]string }
				Hops    int
				Events  []struct {
					Type, Name, Acc, Hop string
					Kind                 int
				}
			}
			var all []event
			for len(all) < len(sites) {
				m, err := events.NextMsg(harness.Patience)
				if err != nil {
					t.Fatalf("%d events: %v", len(all), err)
				}
				var e event
				if err := json.Unmarshal(m.Data, &e); err != nil {
					t.Fatal(err)
				}
				all = append(all, e)
			}
			var lines []string
			for _, e := range all {
				hop, before := strings.Join(e.Request.Header["Nats-Trace-Hop"], " "), "nobody"
				for _, other := range all {
					for _, eg := range other.Events {
						if eg.Type == "eg" && eg.Hop != "" && eg.Hop == hop {
							before = fmt.Sprint(other.Server.Name, " by ", eg.Kind, " to ", eg.Name)
						}
					}
				}
				lines = append(lines, fmt.Sprintf("%s has it from %s, account %s, kind %d, sent on %d times", e.Server.Name, before, e.Events[0].Acc,
					e.Events[0].Kind, e.Hops))
			}
			slices.Sort(lines)
			fmt.Fprintf(&out, "from %s\n%s\n", sites[from].name, strings.Join(lines, "\n"))
			if m, err := events.NextMsg(harness.Quiet); err == nil {
				t.Errorf("one more event: %s", m.Data)
			}
		}
		return out.String()
	})
}

// exchanging are two accounts that import streams from each other.
const exchanging = `
accounts {
  X { users: [{user: x, password: x}], exports: [{stream: "s.>"}], imports: [{stream: {account: Y, subject: "t.>"}}] }
  Y { users: [{user: y, password: x}], exports: [{stream: "t.>"}], imports: [{stream: {account: X, subject: "s.>"}}] }
}`

// Two clusters that are connected in one account, in different ones, or in both, exchange streams between their accounts. Each subscriber
// has one copy of a message. With nats-server, two links bring some messages twice.
func TestStreamsOverSeveralLinks(t *testing.T) {
	t.Parallel()
	script := func(t *testing.T, seat mix, want [4][4]int, remotes ...string) string {
		a := open(t, seat(0), "a", plan{cluster: "A", top: exchanging})
		for i, r := range remotes {
			remotes[i] = a.remote(r)
		}
		b := open(t, seat(1), "b", plan{cluster: "B", top: exchanging, hubs: remotes})
		var clients []*nats.Conn
		for _, s := range []*site{a, b} {
			clients = append(clients, clientsAt(t, []*site{s}, nats.UserInfo("x", "x"))...)
			clients = append(clients, clientsAt(t, []*site{s}, nats.UserInfo("y", "x"))...)
		}
		linked := [][2]int{{1, 3}, {0, 2}}
		switch {
		case strings.Contains(remotes[0], "account: X"):
			linked = [][2]int{{1, 2}}
		case len(remotes) == 1:
			linked = linked[:1]
		}
		var subs []*nats.Subscription
		for _, nc := range clients {
			subs = append(subs, harness.Subscribe(t, nc, "s.a", ""))
			harness.Flush(t, nc)
		}
		for _, l := range linked {
			settled(t, []*nats.Conn{clients[l[0]], clients[l[1]]})
		}
		for i, nc := range clients {
			all := 0
			for _, n := range want[i] {
				all += n
			}
			if got := received(t, nc, "s.a", 1, all, subs); !slices.Equal(got, want[i][:]) {
				t.Errorf("a message of client %d comes %v times, want %v", i, got, want[i])
			}
		}
		for i, sub := range subs {
			if _, err := sub.NextMsg(harness.Quiet); err == nil {
				t.Errorf("client %d has one more message", i)
			}
		}
		return ""
	}
	// The clients are in X and Y on the first server, and in X and Y on the second one.
	t.Run("one account", func(t *testing.T) {
		compareMixes(t, func(t *testing.T, seat mix) string {
			return script(t, seat, [4][4]int{{1, 1, 0, 1}, {0, 1, 0, 1}, {0, 1, 1, 1}, {0, 1, 0, 1}}, "y:x@, account: Y")
		})
	})
	t.Run("different accounts", func(t *testing.T) {
		compareMixes(t, func(t *testing.T, seat mix) string {
			return script(t, seat, [4][4]int{{1, 1, 1, 1}, {0, 1, 1, 1}, {0, 1, 1, 1}, {0, 0, 0, 1}}, "y:x@, account: X")
		})
	})
	t.Run("both accounts", func(t *testing.T) {
		script(t, func(int) harness.Seat { return harness.Peregrine }, [4][4]int{{1, 1, 1, 1}, {0, 1, 0, 1}, {1, 1, 1, 1}, {0, 1, 0, 1}},
			"y:x@, account: Y", "x:x@, account: X")
	})
}

// Subscribers of an imported stream have one copy of each message, on whatever server they are, and whether they are in a group or not.
func TestImportedStreams(t *testing.T) {
	t.Parallel()
	compareMixes(t, func(t *testing.T, seat mix) string {
		a := open(t, seat(0), "a", plan{cluster: "A", top: exchanging})
		b := open(t, seat(1), "b", plan{cluster: "B", top: exchanging, hubs: []string{a.remote("y:x@, account: Y")}})
		var out strings.Builder
		at := func(s *site, user string) *nats.Conn { return harness.Connect(t, s.Server, nats.UserInfo(user, "x")) }
		publisher, near, far := at(a, "x"), at(a, "y"), at(b, "y")
		settled(t, []*nats.Conn{near, far})
		plain, group := harness.Subscribe(t, near, "s.a", ""), harness.Subscribe(t, far, "s.a", "group")
		other := harness.Subscribe(t, far, "s.b", "")
		harness.Heard(t, near, far)
		harness.Heard(t, far, near)
		for _, subject := range []string{"s.a", "s.b"} {
			fmt.Fprintln(&out, steady(t, publisher, subject, 10, map[string]int{"s.a": 20, "s.b": 10}[subject],
				[]*nats.Subscription{plain, group, other}))
		}
		if err := group.Unsubscribe(); err != nil {
			t.Fatal(err)
		}
		harness.Forgotten(t, near, far)
		fmt.Fprintln(&out, received(t, publisher, "s.a", 10, 10, []*nats.Subscription{plain, other}))
		for _, sub := range []*nats.Subscription{plain, other} {
			_ = sub.Unsubscribe()
		}
		for _, subject := range []string{"s.a", "s.b"} {
			harness.Poll(t, "nobody listens", func() bool {
				_, err := publisher.Request(subject, nil, 5*harness.Quiet)
				return err == nats.ErrNoResponders
			})
		}
		return out.String()
	})
}

// A request to a mapped service of another account has one answer, although three connected servers have members of the service's group.
func TestMappedService(t *testing.T) {
	t.Parallel()
	const top = `
accounts {
  A { users: [{user: a, password: x}], mappings: { ask: svc }, imports: [{service: {account: B, subject: svc}}] }
  B { users: [{user: b, password: x}], exports: [{service: svc}] }
}`
	compareMixes(t, func(t *testing.T, seat mix) string {
		hub := open(t, seat(0), "hub", plan{top: top})
		sites := []*site{hub}
		for i, name := range []string{"one", "two"} {
			sites = append(sites, open(t, seat(i+1), name, plan{top: top, hubs: []string{hub.remote("b:x@, account: B")}}))
		}
		low := open(t, seat(3), "low", plan{hubs: []string{sites[1].remote("a:x@")}})
		members := clientsAt(t, sites, nats.UserInfo("b", "x"))
		settled(t, members)
		for _, nc := range members {
			if _, err := nc.QueueSubscribe("svc", "group", func(m *nats.Msg) { _ = m.Respond(nil) }); err != nil {
				t.Fatal(err)
			}
		}
		settled(t, members)
		asker := harness.Connect(t, low.Server)
		harness.Poll(t, "the service is known", func() bool {
			_, err := asker.Request("ask", nil, 5*harness.Quiet)
			return err == nil
		})
		inbox := harness.Subscribe(t, asker, "inbox", "")
		for range 20 {
			if err := asker.PublishRequest("ask", "inbox", nil); err != nil {
				t.Fatal(err)
			}
		}
		for range 20 {
			if _, err := inbox.NextMsg(harness.Patience); err != nil {
				t.Fatal(err)
			}
		}
		if m, err := inbox.NextMsg(harness.Quiet); err == nil {
			t.Errorf("one more answer: %v", m)
		}
		return ""
	})
}

// A leaf node gets the streams that its account imports on the hub, also when a reload adds or removes the import. With nats-server, that
// needs a new link.
func TestReloadedStreamImport(t *testing.T) {
	t.Parallel()
	const none, some = "imports: [ ]", `imports: [ {stream: {account: X, subject: "s.>"}, prefix: p} ]`
	hub := open(t, harness.Peregrine, "hub", plan{top: `accounts {
  X { users: [{user: x, password: x}], exports: [{stream: "s.>"}] }
  Y { users: [{user: y, password: x}], ` + none + ` }
}`})
	leaf := open(t, harness.Peregrine, "leaf", plan{hubs: []string{hub.remote("y:x@")}})
	at, publisher := harness.Connect(t, leaf.Server), harness.Connect(t, hub.Server, nats.UserInfo("x", "x"))
	sub := harness.Subscribe(t, at, "p.s.*", "")
	harness.Heard(t, harness.Connect(t, hub.Server, nats.UserInfo("y", "x")), at)
	for range 2 {
		reload(t, hub.Server, none, some)
		harness.Poll(t, "the stream is imported", func() bool {
			if err := publisher.Publish("s.a", nil); err != nil {
				t.Fatal(err)
			}
			m, err := sub.NextMsg(harness.Quiet)
			return err == nil && m.Subject == "p.s.a"
		})
		reload(t, hub.Server, some, none)
		harness.Poll(t, "nobody is interested any more", func() bool {
			_, err := publisher.Request("s.a", nil, 5*harness.Quiet)
			return err == nats.ErrNoResponders
		})
	}
}
