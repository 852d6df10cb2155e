package cluster

import (
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// A wildcard does not widen the permissions of a route.
func TestRoutePermissionsCoverInterest(t *testing.T) {
	t.Parallel()
	const needed = `"probe.>", "_INBOX.>"`
	for _, c := range []struct {
		sender, receiver string
		wide, narrow     []string // what the subscriptions to "a.>" and "a.*" get
	}{
		{sender: `export: { allow: ["a.*", ` + needed + `] }`, narrow: []string{"a.b", "a.c"}},
		{receiver: `import: { allow: ["a.*", ` + needed + `] }`, narrow: []string{"a.b", "a.c"}},
		{sender: `export: { deny: ["a.*"] }`, wide: []string{"a.b.c"}},
		{sender: `export: { deny: ["a.b"] }`, wide: []string{"a.b.c", "a.c"}, narrow: []string{"a.c"}},
		{receiver: `import: { deny: ["a.*"] }`},
	} {
		t.Run(c.sender+c.receiver, func(t *testing.T) {
			t.Parallel()
			a := start(t, harness.Peregrine, "a", settings{cluster: "permissions { " + c.sender + " }"})
			b := start(t, harness.Peregrine, "b", settings{cluster: "permissions { " + c.receiver + " }"}, a)
			from, to := connect(t, a), connect(t, b)
			for _, filter := range []string{"a.>", "a.*"} {
				sub := harness.Subscribe(t, to, filter, "")
				harness.Heard(t, from, to)
				for _, subject := range []string{"a.b", "a.b.c", "a.c"} {
					if err := from.Publish(subject, nil); err != nil {
						t.Fatal(err)
					}
				}
				harness.Heard(t, from, to)
				if err := to.PublishMsg(&nats.Msg{Subject: "a.last", Data: []byte("end")}); err != nil {
					t.Fatal(err)
				}
				got, want := strings.Fields(strings.Join(harness.Take(t, sub), " ")), c.wide
				if filter == "a.*" {
					want = c.narrow
				}
				if !slices.Equal(got, want) {
					t.Errorf("%s gets %q, expected are %q", filter, got, want)
				}
				if err := sub.Unsubscribe(); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}
