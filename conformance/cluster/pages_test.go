package cluster

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// names returns the keys of an object.
func names(v any) (all []string) {
	m, _ := v.(map[string]any)
	for name := range m {
		all = append(all, name)
	}
	slices.Sort(all)
	return all
}

// What the pages of both servers, and the system account, tell about routes.
func TestPages(t *testing.T) {
	t.Parallel()
	s := settings{top: accounts,
		cluster: "ping_interval: \"200ms\", ping_max: 1000\n  authorization { user: u, password: hidden }\n" +
			"  permissions { import: { deny: \"no.>\" } }"}
	harness.ComparePairs(t, func(t *testing.T, seats [2]harness.Seat) string {
		a := start(t, seats[0], "a", s)
		b := start(t, seats[1], "b", s, &node{route: "u:hidden@" + a.route})
		x, y := connect(t, a, as("exp")), connect(t, b, as("exp"))
		harness.Heard(t, x, y)
		harness.Subscribe(t, y, "news", "group")
		harness.Heard(t, x, y)
		exchange(t, a, b, "sys")
		var out strings.Builder
		for i, n := range []*node{a, b} {
			harness.Poll(t, "all routes are there", func() bool { return len(routesOf(t, n)) == 4 })
			for _, subs := range []string{"0", "1", "detail"} {
				page := harness.Page(t, n.Server, "/routez?subs="+subs)
				var kinds []string
				for _, r := range page["routes"].([]any) {
					r := r.(map[string]any)
					for _, key := range []string{"start", "last_activity", "uptime", "idle"} {
						if text, _ := r[key].(string); text == "" || strings.HasPrefix(text, "0001") {
							t.Errorf("%s is %q", key, text)
						}
					}
					delete(r, "rtt") // the first PING measures it
					kinds = append(kinds, fmt.Sprint(names(r), r["remote_name"], r["account"], r["import"], r["export"]))
				}
				slices.Sort(kinds)
				fmt.Fprintln(&out, names(page), page["import"], page["export"], slices.Compact(kinds))
			}
			resp, err := http.Get("http://" + n.Monitor + "/routez?subs=xxx")
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			varz := harness.Page(t, n.Server, "/varz")
			cluster := varz["cluster"].(map[string]any)
			urls := strings.ReplaceAll(fmt.Sprint(cluster["urls"]), a.route, "A")
			fmt.Fprintln(&out, resp.StatusCode, names(cluster), urls, varz["routes"], varz["remotes"])
			for _, c := range harness.Page(t, n.Server, "/connz")["connections"].([]any) {
				if kind := c.(map[string]any)["kind"]; kind != "Client" {
					t.Errorf("a %v in /connz", kind)
				}
			}
			// Each PONG measures the round trip again.
			rtt := func() string {
				all := ""
				for _, r := range routesOf(t, n) {
					if r["rtt"] == nil {
						return ""
					}
					all += r["rtt"].(string)
				}
				return all
			}
			harness.Poll(t, "the round trip is measured", func() bool { return rtt() != "" })
			before := rtt()
			harness.Poll(t, "the round trip is measured again", func() bool { return rtt() != before })

			sys := connect(t, n, as("sys"))
			m, err := sys.Request("$SYS.REQ.SERVER."+sys.ConnectedServerId()+".STATSZ", nil, harness.Patience)
			if err != nil {
				t.Fatal(err)
			}
			var stats struct{ Statsz map[string]any }
			if err := json.Unmarshal(m.Data, &stats); err != nil {
				t.Fatal(err)
			}
			routes, _ := stats.Statsz["routes"].([]any)
			if len(routes) != 4 {
				t.Fatalf("%d routes in %s", len(routes), m.Data)
			}
			for _, r := range routes {
				if name := r.(map[string]any)["name"]; name != []string{"b", "a"}[i] {
					t.Errorf("a route to %v", name)
				}
			}
			fmt.Fprintln(&out, names(routes[0]), stats.Statsz["slow_consumer_stats"], stats.Statsz["stale_connection_stats"])
		}
		reload(t, b.Server, fmt.Sprintf("%q", "nats://u:hidden@"+a.route), "")
		return out.String() + fmt.Sprint(harness.Page(t, b.Server, "/varz")["cluster"].(map[string]any)["urls"])
	})
}

// /varz has the addresses for clients from the first route on, the server's own one first.
func TestConnectURLsInVarz(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		a := start(t, seat, "a", settings{})
		urls := func() []any { all, _ := harness.Page(t, a.Server, "/varz")["connect_urls"].([]any); return all }
		out := fmt.Sprint(urls())
		b := start(t, seat, "b", settings{}, a)
		harness.Poll(t, "both addresses are there", func() bool { return len(urls()) == 2 })
		out += fmt.Sprint(urls())
		b.Stop()
		harness.Poll(t, "one address is left", func() bool { return len(urls()) == 1 })
		return strings.NewReplacer(a.Addr, "A", b.Addr, "B").Replace(out + fmt.Sprint(urls()))
	})
}

// A server that does not answer is disconnected, and comes back with its interest.
func TestFrozenServer(t *testing.T) {
	t.Parallel()
	compare(t, settings{cluster: "ping_interval: \"500ms\", ping_max: 2"}, func(t *testing.T, a, b *node) string {
		x, y := connect(t, a), connect(t, b)
		sub := harness.Subscribe(t, y, "news", "")
		harness.Heard(t, x, y)
		freeze(t, b.Server)
		a.Await(`Router connection closed: Stale Connection`)
		thaw(t, b.Server)
		harness.Poll(t, "messages come again", func() bool {
			if err := x.Publish("news", nil); err != nil {
				t.Fatal(err)
			}
			_, err := sub.NextMsg(harness.Quiet)
			return err == nil
		})
		return ""
	})
}
