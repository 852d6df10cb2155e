package leafnodes

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// A server counts the subscribers on all servers of its cluster, and those of leaf nodes with all members of their queue groups.
func TestSubscribersAreCounted(t *testing.T) {
	t.Parallel()
	const top = `
accounts {
  APP { users: [{user: app, password: x}], imports: [{service: {account: SYS, subject: "$SYS.DEBUG.SUBSCRIBERS"}}] }
  SYS { users: [{user: sys, password: x}], exports: [{service: "$SYS.DEBUG.SUBSCRIBERS"}] }
}
system_account: SYS
no_auth_user: app
`
	compareMixes(t, func(t *testing.T, seat mix) string {
		hub := open(t, seat(0), "hub", plan{cluster: "H", top: top})
		other := open(t, seat(1), "other", plan{cluster: "H", to: []*site{hub}, top: top})
		leaf := open(t, seat(2), "leaf", plan{hubs: []string{hub.remote("")}})
		clients := clientsAt(t, []*site{hub, other, leaf})
		settled(t, clients)
		// a group of a leaf node counts once within wildcards
		numbers := map[string][]int{"a.b": {6, 12, 18}, "a.b one": {3, 6, 9}, "a.b two": {1, 2, 3}, "a.*": {5, 10, 13}}
		for i, nc := range clients {
			for _, s := range [][2]string{{"a.b", ""}, {"a.*", ""}, {"a.b", "one"}, {"a.b", "one"}, {"a.b", "one"}, {"a.>", "two"}} {
				harness.Subscribe(t, nc, s[0], s[1])
			}
			harness.Flush(t, nc)
			for what, want := range numbers {
				for _, from := range clients[:2] {
					harness.Poll(t, fmt.Sprintf("%d subscribers to %s", want[i], what), func() bool { // a server that is slow to answer is left out
						m, err := from.Request("$SYS.DEBUG.SUBSCRIBERS", []byte(what), harness.Patience)
						if err != nil {
							t.Fatal(err)
						}
						return string(m.Data) == fmt.Sprint(want[i])
					})
				}
			}
		}
		return ""
	})
}

// A service learns which account asks. Behind a link to a leaf node, that is the account of the leaf node. What a client writes about
// itself does not cross an account boundary.
func TestRequestInfoOfLeafNodes(t *testing.T) {
	t.Parallel()
	const accounts = `
accounts {
  EXP { users: [{user: exp, password: x}], exports: [{service: "svc"}, {service: "shared"}] }
  IMP { users: [{user: imp, password: x}], imports: [{service: {account: EXP, subject: "svc"}}, {service: {account: EXP, subject: "shared"}, share: true}] }
}`
	for name, s := range map[string]settings{
		"on the hub": {hub: accounts, remote: `url: "nats://exp:x@HUB"`}, "on the leaf node": {leaf: accounts, remote: "account: EXP"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			compare(t, s, func(t *testing.T, p *pair) string {
				near, far := p.hub, p.leaf
				if s.leaf != "" {
					near, far = far, near
				}
				exp, imp, service := harness.Connect(t, near, nats.UserInfo("exp", "x")), harness.Connect(t, near, nats.UserInfo("imp", "x"),
					nats.Name("asker")), harness.Connect(t, far)
				sub := harness.Subscribe(t, service, "*", "")
				harness.Heard(t, exp, service)
				var out strings.Builder
				for _, header := range []nats.Header{nil, {"Own": {"1"}}, {"Nats-Request-Info": {`{"acc":"SYS","user":"forged"}`}, "Own": {"1"}}} {
					for _, reply := range []string{"", "inbox"} {
						for _, ask := range []struct {
							nc      *nats.Conn
							subject string
						}{{imp, "svc"}, {imp, "shared"}, {exp, "svc"}} {
							if err := ask.nc.PublishMsg(&nats.Msg{Subject: ask.subject, Reply: reply, Header: header}); err != nil {
								t.Fatal(err)
							}
							m, err := sub.NextMsg(harness.Patience)
							if err != nil {
								t.Fatal(err)
							}
							var info map[string]any
							if text := m.Header.Get("Nats-Request-Info"); text != "" {
								if err := json.Unmarshal([]byte(text), &info); err != nil {
									t.Fatalf("%s: %v", text, err)
								}
							}
							for _, varies := range []string{"start", "id", "rtt"} {
								if info[varies] != nil {
									info[varies] = "some"
								}
							}
							fmt.Fprintf(&out, "%s, reply %q: %v, %d headers\n", ask.subject, reply, info, len(m.Header))
						}
					}
				}
				return out.String()
			})
		})
	}
}

// Requests to services of other accounts cross the link in both directions, also after a restart of either server.
func TestServicesAfterRestarts(t *testing.T) {
	t.Parallel()
	s := settings{relayed: true, remote: `url: "nats://exp:x@HUB"`, hub: `
accounts {
  EXP { users: [{user: exp, password: x}], exports: [{service: "on.*"}] }
  IMP { users: [{user: imp, password: x}], imports: [{service: {account: EXP, subject: "on.*"}, to: "ask.*"}] }
}`}
	compare(t, s, func(t *testing.T, p *pair) string {
		ask := func(when string) {
			t.Helper()
			exp, imp, leaf := harness.Connect(t, p.hub, nats.UserInfo("exp", "x")), harness.Connect(t, p.hub, nats.UserInfo("imp", "x")),
				harness.Connect(t, p.leaf)
			for name, nc := range map[string]*nats.Conn{"hub": exp, "leaf": leaf} {
				if _, err := nc.Subscribe("on."+name, func(m *nats.Msg) { _ = m.Respond([]byte(m.Subject)) }); err != nil {
					t.Fatal(err)
				}
			}
			harness.Heard(t, exp, leaf)
			harness.Heard(t, leaf, exp)
			for _, r := range []struct {
				from    *nats.Conn
				subject string
			}{{imp, "ask.leaf"}, {imp, "ask.hub"}, {leaf, "on.hub"}} {
				if _, err := r.from.Request(r.subject, nil, harness.Patience); err != nil {
					t.Errorf("%s %s: %v", r.subject, when, err)
				}
			}
			for _, nc := range []*nats.Conn{exp, imp, leaf} {
				nc.Close()
			}
		}
		ask("at first")
		p.hub.Stop()
		p.hub, p.port = startHub(t, p.hub.Seat, s)
		p.relay.Move(p.port)
		ask("after a restart of the hub")
		p.leaf.Stop()
		p.leaf = startLeaf(t, p.leaf.Seat, "leaf", s, p.relay.Addr)
		ask("after a restart of the leaf node")
		return ""
	})
}
