package leafnodes

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// A permission may concern one queue group of a subject. The other groups still get its messages.
func TestRightsOfGroups(t *testing.T) {
	t.Parallel()
	const users = `authorization { users: [{user: u, password: x, permissions: { subscribe: %s }}, {user: a, password: x}] }`
	for name, permission := range map[string]string{
		"denied":  `{deny: ["one.secret workers", "two.secret workers"]}`,
		"allowed": `{allow: ["one.secret workers", "two.secret workers", "my.subject", "probe.>", "_INBOX.>"]}`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			compare(t, settings{hub: fmt.Sprintf(users, permission), remote: `url: "nats://u:x@HUB"`}, func(t *testing.T, p *pair) string {
				hub, leaf := harness.Connect(t, p.hub, nats.UserInfo("a", "x")), harness.Connect(t, p.leaf)
				var subs []*nats.Subscription
				for _, s := range [][2]string{
					{"one.secret", "workers"}, {"one.secret", "others"}, {"one.secret", ""}, {"two.*", "workers"}, {"two.*", "others"},
					{"my.subject", "workers"}, {"my.subject", ""},
				} {
					subs = append(subs, harness.Subscribe(t, leaf, s[0], s[1]))
				}
				harness.Heard(t, hub, leaf)
				for _, subject := range []string{"one.secret", "two.secret", "my.subject"} {
					if err := hub.Publish(subject, nil); err != nil {
						t.Fatal(err)
					}
				}
				harness.Heard(t, hub, leaf) // the messages are on the same way
				out := ""
				for _, sub := range subs {
					n, _, _ := sub.Pending()
					out += fmt.Sprintf("%s %q: %d\n", sub.Subject, sub.Queue, n)
				}
				return out
			})
		})
	}
}

// Clients of a leaf node use the JetStream of the hub without naming its domain, if default_js_domain has an empty one for their account.
func TestEmptyDefaultDomain(t *testing.T) {
	t.Parallel()
	const empty = `default_js_domain { $G: "" }`
	for name, s := range map[string]settings{"leaf node": {leaf: empty}, "hub": {hub: empty}, "both": {hub: empty, leaf: empty}, "none": {}} {
		s.hub += "\n" + `jetstream { store_dir: "STORE" }`
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			compare(t, s, func(t *testing.T, p *pair) string {
				leaf := harness.Connect(t, p.leaf)
				harness.Heard(t, leaf, harness.Connect(t, p.hub))
				m, err := leaf.Request("$JS.API.STREAM.CREATE.S", []byte(`{"name":"S","subjects":["s"]}`), harness.Patience)
				if err != nil {
					return err.Error()
				}
				var ack *nats.Msg
				harness.Poll(t, "the stream takes messages", func() bool {
					ack, err = leaf.Request("s", nil, harness.Patience)
					return err == nil
				})
				return fmt.Sprint(strings.Contains(string(m.Data), `"did_create":true`), string(ack.Data))
			})
		})
	}
}

// A leaf node without any permission to publish may still answer requests, if its user is allowed to, and those of another cluster, too.
// Other messages do not leave it.
func TestAnswersToOtherClusters(t *testing.T) {
	t.Parallel()
	const users = `
accounts { A { users: [{user: a, password: x}, {user: u, password: x, permissions: { publish: [], subscribe: ["ask", "probe.>"], allow_responses: true }}] }, SYS { users: [{user: sys, password: x}] } }
system_account: SYS
no_auth_user: a`
	compareMixes(t, func(t *testing.T, seat mix) string {
		hub := open(t, seat(0), "hub", plan{cluster: "H", gateway: true, top: users})
		far := open(t, seat(1), "far", plan{cluster: "F", gateway: true, to: []*site{hub}, top: users})
		leaf := harness.Connect(t, open(t, seat(2), "leaf", plan{hubs: []string{hub.remote("u:x@")}}).Server)
		if _, err := leaf.Subscribe("ask", func(m *nats.Msg) { _ = m.Respond([]byte("yes")) }); err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		nc := harness.Connect(t, far.Server, nats.UseOldRequestStyle())
		harness.Heard(t, nc, leaf)
		for range 5 {
			m, err := nc.Request("ask", nil, harness.Patience)
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(&out, "%s\n", m.Data)
		}
		other := harness.Subscribe(t, nc, "other", "")
		harness.Flush(t, nc)
		if err := leaf.Publish("other", nil); err != nil {
			t.Fatal(err)
		}
		harness.Heard(t, nc, leaf) // the answer comes the same way
		n, _, _ := other.Pending()
		return fmt.Sprint(out.String(), n)
	})
}

// A hub that has dialled its leaf node ends the link, too, if the leaf node sends a message without permission.
func TestViolationsAtDiallingHub(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		ln := listen(t)
		hub := startLeaf(t, seat, "hub", settings{remote: "hub: true\ncompression: off\nfirst_info_timeout: \"1h\""}, ln.Addr().String())
		nc := harness.Connect(t, hub)
		all := harness.Subscribe(t, nc, "*", "")
		harness.Flush(t, nc)
		hello := fmt.Sprintf("INFO {\"server_id\":\"NL\",\"server_name\":\"l\",\"client_id\":5,\"headers\":true,\"info_on_connect\":true,"+
			"\"leafnode_urls\":[%q]", ln.Addr())
		out := ""
		for !strings.HasPrefix(out, "-ERR") { // the hub dials again if the test is slow to answer
			leaf := accept(t, ln)
			leaf.Send("%s,\"nonce\":\"abc\"}\r\n", hello)
			leaf.Await("CONNECT {")
			_, _ = fmt.Fprintf(leaf,
				"%s,\"connect_info\":true,\"remote_account\":\"$G\",\"import\":{\"allow\":[\"free\"]},\"export\":{\"allow\":[\"free\"]}}\r\n", hello)
			_, _ = io.WriteString(leaf, "LMSG free 2\r\nhi\r\nLMSG blocked 2\r\nhi\r\n")
			for out = leaf.Next(); strings.HasPrefix(out, "L"); {
				out = leaf.Next()
			}
			leaf.End()
		}
		if err := nc.Publish("end", []byte("end")); err != nil {
			t.Fatal(err)
		}
		hub.Await(`Publish Violation on "blocked"`)
		return fmt.Sprint(out, slices.Compact(harness.Take(t, all)))
	})
}

// A reply to another cluster that the permissions refuse is dropped, and the link stays.
func TestRefusedReplyKeepsTheLink(t *testing.T) {
	t.Parallel()
	hub, port := startHub(t, harness.Peregrine, settings{hubLeafNodes: "compression: off",
		hub: `accounts { A { users: [{user: u, password: x, permissions: { publish: "up", allow_responses: true }}] } }`})
	m := join(t, port, `,"user":"u","pass":"x"`)
	m.Send("LMSG _GR_.abcdef.ghijkl._INBOX.x 2\r\nhi\r\nPING\r\n")
	line := m.Next()
	for strings.HasPrefix(line, "LS") || strings.HasPrefix(line, "INFO") {
		line = m.Next()
	}
	if !strings.HasPrefix(line, "PONG") {
		t.Errorf("the hub answers %q", line)
	}
	hub.Await(`Publish Violation on "_INBOX.x"`)
}
