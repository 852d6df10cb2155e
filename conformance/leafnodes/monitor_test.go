package leafnodes

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// Both servers show the link, and what crosses it.
func TestMonitoring(t *testing.T) {
	t.Parallel()
	compare(t, settings{remote: `deny_exports: "x.y"`}, func(t *testing.T, p *pair) string {
		hub, leaf := harness.Connect(t, p.hub), harness.Connect(t, p.leaf)
		sub := harness.Subscribe(t, leaf, "news", "")
		harness.Subscribe(t, hub, "jobs", "workers")
		harness.Heard(t, hub, leaf)
		harness.Heard(t, leaf, hub)
		if err := hub.Publish("news", []byte("four")); err != nil {
			t.Fatal(err)
		}
		if _, err := sub.NextMsg(harness.Patience); err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		for _, s := range []*harness.Server{p.hub, p.leaf} {
			page := harness.Page(t, s, "/leafz?subs=1")
			link := page["leafs"].([]any)[0].(map[string]any)
			var subjects []string
			for _, v := range link["subscriptions_list"].([]any) {
				if subject, _, _ := strings.Cut(v.(string), ".probe"); !strings.HasPrefix(subject, "_INBOX") && !strings.HasPrefix(subject, "probe") {
					if strings.HasPrefix(subject, "$LDS.") {
						subject = "$LDS"
					}
					subjects = append(subjects, subject)
				}
			}
			slices.Sort(subjects)
			compression, _, _ := strings.Cut(link["compression"].(string), "_") // the level depends on the round trip time
			keys := make([]string, 0, len(link))
			for key := range link {
				keys = append(keys, key)
			}
			slices.Sort(keys)
			fmt.Fprintf(&out, "%v %v %v %v %v %v\n%v\n", page["leafnodes"], link["name"], link["is_spoke"], link["account"], compression,
				subjects, keys)
			varz := harness.Page(t, s, "/varz")
			options := varz["leaf"].(map[string]any)
			delete(options, "port")
			if remotes, ok := options["remotes"].([]any); ok {
				delete(remotes[0].(map[string]any), "urls")
			}
			fmt.Fprintf(&out, "%v %v\n", varz["leafnodes"], options)
			for _, a := range harness.Page(t, s, "/accstatz?unused=1")["account_statz"].([]any) {
				if a := a.(map[string]any); a["acc"] == "$G" {
					fmt.Fprintln(&out, a["conns"], a["leafnodes"], a["total_conns"])
				}
			}
		}
		return out.String()
	})
}

// The counters of an account tell how many messages came over leaf nodes, and how many went there.
func TestTraffic(t *testing.T) {
	t.Parallel()
	compare(t, settings{}, func(t *testing.T, p *pair) string {
		return harness.Traffic(t, [2]*harness.Server{p.hub, p.leaf}, "$G")
	})
}
