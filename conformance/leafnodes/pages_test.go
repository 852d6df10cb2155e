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

// Both ends of a link show the same messages, and the options of remotes without secrets.
func TestPages(t *testing.T) {
	t.Parallel()
	const top = "accounts { A { users: [{user: a, password: hidden}] }, B { users: [{user: b, password: x}] }, SYS { users: [{user: " +
		"sys, password: x}] } }\nsystem_account: SYS"
	compare(t, settings{hub: top, leaf: top, remote: `url: "nats://a:hidden@HUB", account: B`}, func(t *testing.T, p *pair) string {
		var out strings.Builder
		for _, s := range []*harness.Server{p.hub, p.leaf} {
			harness.Poll(t, "the link is there", func() bool { return harness.Page(t, s, "/varz")["leafnodes"] == 1.0 })
			for _, v := range harness.Page(t, s, "/accstatz")["account_statz"].([]any) {
				if a := v.(map[string]any); a["acc"] != "$G" && a["acc"] != "SYS" {
					fmt.Fprintln(&out, a["acc"], a["conns"], a["leafnodes"], a["total_conns"])
				}
			}
		}
		hub, leaf := harness.Connect(t, p.hub, nats.UserInfo("a", "hidden")), harness.Connect(t, p.leaf, nats.UserInfo("b", "x"))
		sub, back := harness.Subscribe(t, leaf, "news", ""), harness.Subscribe(t, hub, "back", "")
		for range 3 {
			harness.Subscribe(t, leaf, "work", "group")
		}
		harness.Heard(t, hub, leaf)
		harness.Heard(t, leaf, hub)
		link := func(s *harness.Server, query string) map[string]any {
			all := harness.Page(t, s, "/leafz"+query)["leafs"].([]any)
			if len(all) == 0 {
				return nil
			}
			return all[0].(map[string]any)
		}
		before := []map[string]any{link(p.hub, ""), link(p.leaf, "")}
		for i := range 20 {
			if err := hub.Publish("news", []byte("eleven char")); err != nil {
				t.Fatal(err)
			}
			if i < 10 {
				if err := leaf.Publish("back", []byte("eleven char")); err != nil {
					t.Fatal(err)
				}
			}
		}
		_ = hub.Publish("news", []byte("end"))
		_ = leaf.Publish("back", []byte("end"))
		harness.Take(t, sub)
		harness.Take(t, back)
		for i, s := range []*harness.Server{p.hub, p.leaf} {
			now := link(s, "")
			for _, key := range []string{"in_msgs", "out_msgs", "in_bytes", "out_bytes"} {
				fmt.Fprint(&out, key, " ", now[key].(float64)-before[i][key].(float64), " ")
			}
			fmt.Fprintln(&out, now["name"], now["is_spoke"], now["websocket"])
			other := "B"
			if i == 1 {
				other = "A"
			}
			_, list := link(s, "?subs=1")["subscriptions_list"]
			_, none := link(s, "")["subscriptions_list"]
			fmt.Fprintln(&out, list, none, link(s, "?acc="+other), link(s, "?acc=unknown"), link(s, "")["subscriptions"].(float64) > 0)
			varz := harness.Page(t, s, "/varz")
			text := fmt.Sprint(varz["leaf"])
			if strings.Contains(text, "hidden") {
				t.Error(text)
			}
			fmt.Fprintln(&out, varz["cluster"], strings.ReplaceAll(fmt.Sprint(varz["leaf"].(map[string]any)["remotes"]), p.port, "HUB"))
		}
		sys := harness.Connect(t, p.hub, nats.UserInfo("sys", "x"))
		events := harness.Subscribe(t, sys, "$SYS.ACCOUNT.A.DISCONNECT", "")
		harness.Flush(t, sys)
		p.leaf.Stop()
		m, err := events.NextMsg(harness.Patience)
		if err != nil {
			t.Fatal(err)
		}
		var e struct{ Sent, Received map[string]any }
		if err := json.Unmarshal(m.Data, &e); err != nil {
			t.Fatal(err)
		}
		return out.String() + fmt.Sprint(len(e.Sent), len(e.Received), e.Sent["msgs"].(float64) >= 20, e.Received["msgs"].(float64) >= 10)
	})
}

// A reload adds, removes and reorders remotes. Without a change, links and ports stay.
func TestReloadOfRemotes(t *testing.T) {
	t.Parallel()
	const top = "accounts { A { users: [{user: a, password: x}] }, B { users: [{user: b, password: x}] } }"
	compareMixes(t, func(t *testing.T, seat mix) string {
		hub := open(t, seat(0), "hub", plan{top: top})
		leaf := open(t, seat(1), "leaf", plan{top: top, hubs: []string{hub.remote("a:x@, account: A")}})
		x, y := harness.Connect(t, hub.Server, nats.UserInfo("a", "x")), harness.Connect(t, leaf.Server, nats.UserInfo("a", "x"))
		settled(t, []*nats.Conn{x, y})
		var out strings.Builder
		state := func(s *site) string {
			var ids []string
			for _, l := range harness.Page(t, s.Server, "/leafz")["leafs"].([]any) {
				ids = append(ids, fmt.Sprint(l.(map[string]any)["id"], l.(map[string]any)["account"]))
			}
			slices.Sort(ids)
			return fmt.Sprint(ids, harness.Page(t, s.Server, "/varz")["leaf"].(map[string]any)["port"])
		}
		before := state(hub)
		reload(t, hub.Server, "\n", "\n\n")
		reload(t, leaf.Server, "\n", "\n\n")
		harness.Heard(t, x, y)
		fmt.Fprintln(&out, "all as before:", state(hub) == before)

		first, second := hub.remote("a:x@, account: A"), hub.remote("b:x@, account: B")
		reload(t, leaf.Server, "remotes: [ "+first, "remotes: [ "+second+", "+first)
		harness.Poll(t, "the second link is there", func() bool { return harness.Page(t, hub.Server, "/varz")["leafnodes"] == 2.0 })
		settled(t, []*nats.Conn{harness.Connect(t, hub.Server, nats.UserInfo("b", "x")),
			harness.Connect(t, leaf.Server, nats.UserInfo("b", "x"))})
		both := state(hub)
		reload(t, leaf.Server, second+", "+first, first+", "+second)
		fmt.Fprintln(&out, "another order changes nothing:", state(hub) == both,
			len(harness.Page(t, leaf.Server, "/varz")["leaf"].(map[string]any)["remotes"].([]any)))
		reload(t, leaf.Server, second, second+", "+second)
		leaf.Await(`Failed to reload server configuration: .*duplicate remote urls=\["nats://b:xxxxx@`)
		reload(t, leaf.Server, ", "+second+", "+second, "")
		harness.Poll(t, "the second link has ended", func() bool { return state(hub) == before })

		return out.String()
	})
}
