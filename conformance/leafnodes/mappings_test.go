package leafnodes

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// A reload of the hub changes which subjects it maps. Messages of the leaf node follow: those to the old subject stay at home, those to the
// new one cross the link, and another target holds at once.
func TestMappingsOfHub(t *testing.T) {
	t.Parallel()
	compare(t, settings{hub: "mappings { \"old.*\": \"first.$1\" }"}, func(t *testing.T, p *pair) string {
		hub, leaf := harness.Connect(t, p.hub), harness.Connect(t, p.leaf)
		for _, subject := range []string{"first.a", "second.a"} {
			if _, err := hub.Subscribe(subject, func(m *nats.Msg) { _ = m.Respond([]byte(subject)) }); err != nil {
				t.Fatal(err)
			}
		}
		harness.Heard(t, leaf, hub)
		ask := func(subject string) string {
			m, err := leaf.Request(subject, nil, harness.Patience)
			if err != nil {
				return err.Error()
			}
			return string(m.Data)
		}
		answers := func(subject, want string) {
			t.Helper()
			harness.Poll(t, fmt.Sprintf("%s is answered with %q", subject, want), func() bool { return ask(subject) == want })
		}
		answers("old.a", "first.a")
		harness.Reload(t, p.hub, `"old.*"`, `"new.*"`)
		answers("new.a", "first.a")
		answers("old.a", nats.ErrNoResponders.Error())
		harness.Reload(t, p.hub, `first.$1`, `second.$1`)
		return ask("new.a")
	})
}

// A group behind a leaf node counts as many subscribers as it has members.
func TestCountedMembers(t *testing.T) {
	t.Parallel()
	const top = "accounts { SYS { users: [{user: sys, password: x}] } }\nsystem_account: SYS"
	compare(t, settings{hub: top}, func(t *testing.T, p *pair) string {
		hub, leaf := harness.Connect(t, p.hub), harness.Connect(t, p.leaf)
		for range 3 {
			harness.Subscribe(t, leaf, "work", "group")
			harness.Subscribe(t, leaf, "work", "")
		}
		harness.Heard(t, hub, leaf)
		m, err := harness.Connect(t, p.hub, nats.UserInfo("sys", "x")).Request("$SYS.DEBUG.SUBSCRIBERS", []byte(`{"acc":"$G","subject":"work"}`),
			harness.Patience)
		if err != nil {
			t.Fatal(err)
		}
		n, err := strconv.Atoi(string(m.Data))
		if err != nil {
			return string(m.Data)
		}
		return fmt.Sprint(n)
	})
}

// A reload of the hub changes what its leaf node may do from the next link on. The present one keeps its permissions.
func TestPermissionsOfHub(t *testing.T) {
	t.Parallel()
	hub := `accounts { A { users: [{user: u, password: x}, {user: leaf, password: x, permissions: { publish: { deny: "no.>" } }}] } }`
	compare(t, settings{hub: hub, remote: `url: "nats://leaf:x@HUB"`, relayed: true}, func(t *testing.T, p *pair) string {
		service, asker := harness.Connect(t, p.hub, nats.UserInfo("u", "x")), harness.Connect(t, p.leaf)
		for _, subject := range []string{"no.a", "yes.a"} {
			if _, err := service.Subscribe(subject, func(m *nats.Msg) { _ = m.Respond(nil) }); err != nil {
				t.Fatal(err)
			}
		}
		harness.Heard(t, asker, service)
		denied := func(subject string) bool {
			_, err := asker.Request(subject, nil, time.Second)
			return err == nats.ErrNoResponders
		}
		allowed := func(subject string) bool {
			_, err := asker.Request(subject, nil, time.Second)
			return err == nil
		}
		harness.Poll(t, "the permissions hold", func() bool { return denied("no.a") && allowed("yes.a") })
		harness.Reload(t, p.hub, "no.>", "yes.>")
		harness.Heard(t, asker, service)
		out := fmt.Sprint(denied("no.a"), allowed("yes.a"))
		p.relay.Cut(0)
		harness.Poll(t, "the new permissions hold", func() bool { return denied("yes.a") && allowed("no.a") })
		return out
	})
}

// The hub traces a message whose subject it maps, and does not deliver one that is trace-only.
func TestTracesOfMappedMessages(t *testing.T) {
	t.Parallel()
	compare(t, settings{hub: "mappings { traced: renamed }"}, func(t *testing.T, p *pair) string {
		hub, leaf := harness.Connect(t, p.hub), harness.Connect(t, p.leaf)
		events, sub := harness.Subscribe(t, leaf, "events", ""), harness.Subscribe(t, hub, "renamed", "")
		harness.Heard(t, leaf, hub)
		harness.Heard(t, hub, leaf)
		var lines []string
		for _, only := range []string{"true", "false"} {
			header := nats.Header{"Nats-Trace-Dest": {"events"}, "Nats-Trace-Only": {only}}
			if err := leaf.PublishMsg(&nats.Msg{Subject: "traced", Header: header, Data: []byte(only)}); err != nil {
				t.Fatal(err)
			}
			for range 2 {
				m, err := events.NextMsg(harness.Patience)
				if err != nil {
					t.Fatalf("%v after %q", err, lines)
				}
				var e struct {
					Server struct{ Name string }
					Events []struct{ Type, Subj, To, Sub string }
				}
				if err := json.Unmarshal(m.Data, &e); err != nil {
					t.Fatal(err)
				}
				lines = append(lines, fmt.Sprintln(only, e))
			}
		}
		first, err := sub.NextMsg(harness.Patience)
		if err != nil {
			t.Fatal(err)
		}
		slices.Sort(lines)
		return fmt.Sprintf("%sthe first delivery is trace-only: %s", lines, first.Data)
	})
}
