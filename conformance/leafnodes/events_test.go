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

// Leaf nodes are connections of their account: events, /connz and the service that closes connections know them.
func TestConnections(t *testing.T) {
	t.Parallel()
	const accounts = "accounts { A { users: [{user: a, password: a}] }, SYS { users: [{user: sys, password: sys}] } }\nsystem_account: SYS"
	compare(t, settings{hub: accounts, leaf: accounts, remote: "url: \"nats://a:a@HUB\"\naccount: A"}, func(t *testing.T, p *pair) string {
		var out strings.Builder
		hub, leaf := harness.Connect(t, p.hub, nats.UserInfo("a", "a")), harness.Connect(t, p.leaf, nats.UserInfo("a", "a"))
		harness.Heard(t, hub, leaf)
		for _, s := range []*harness.Server{p.hub, p.leaf} {
			sys := harness.Connect(t, s, nats.UserInfo("sys", "sys"))
			events := harness.Subscribe(t, sys, "$SYS.ACCOUNT.A.*", "")
			harness.Flush(t, sys)
			entry := leafEntry(t, s, "open")
			fmt.Fprintln(&out, describe(entry))
			answer, err := sys.Request("$SYS.REQ.SERVER."+harness.Page(t, s, "/varz")["server_id"].(string)+".KICK",
				fmt.Appendf(nil, `{"cid":%v}`, entry["cid"]), harness.Patience)
			if err != nil || strings.Contains(string(answer.Data), "error") {
				t.Errorf("kick: %v, %s", err, answer.Data)
			}
			for seen := 0; seen < 2; { // it disconnects, and connects again
				m, err := events.NextMsg(harness.Patience)
				if err != nil {
					t.Fatal(err)
				}
				var event map[string]any
				if err := json.Unmarshal(m.Data, &event); err != nil {
					t.Fatal(err)
				}
				client := event["client"].(map[string]any)
				if strings.HasSuffix(m.Subject, ".CONNECT") && client["id"] == entry["cid"] {
					continue // /connz lists a connection before its event is sent
				}
				seen++
				fmt.Fprintln(&out, m.Subject, event["type"], event["reason"], describe(client))
			}
			fmt.Fprintln(&out, describe(leafEntry(t, s, "closed")), "new cid:", leafEntry(t, s, "open")["cid"] != entry["cid"])
			sys.Close()
		}
		return out.String()
	})
}

// leafEntry returns the newest entry of a leaf node in /connz.
func leafEntry(t *testing.T, s *harness.Server, state string) (found map[string]any) {
	t.Helper()
	harness.Poll(t, "a leaf node in /connz", func() bool {
		for _, c := range harness.Page(t, s, "/connz?auth=1&state="+state)["connections"].([]any) {
			if c := c.(map[string]any); c["kind"] == "Leafnode" {
				found = c
			}
		}
		return found != nil
	})
	return found
}

// describe shows what does not differ from run to run.
func describe(m map[string]any) string {
	var all []string
	for key, v := range m {
		switch key {
		case "cid", "id", "port", "start", "stop", "last_activity", "uptime", "idle", "rtt", "in_msgs", "out_msgs", "in_bytes", "out_bytes",
			"subscriptions", "pending_bytes":
			v = "…"
		}
		all = append(all, fmt.Sprint(key, "=", v))
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}
