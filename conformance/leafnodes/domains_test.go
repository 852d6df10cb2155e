package leafnodes

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// With default_js_domain, clients of a leaf node without JetStream use the buckets of the hub.
func TestDefaultDomainHasBuckets(t *testing.T) {
	t.Parallel()
	compare(t, settings{
		hub: `jetstream { domain: hub, store_dir: "STORE" }` +
			"\naccounts { A { jetstream: enabled, users: [{user: a, password: x}] } }\nno_auth_user: a",
		remote: `account: A`,
		leaf:   "accounts { A { users: [{user: a, password: x}] } }\nno_auth_user: a\ndefault_js_domain { A: hub }",
	}, func(t *testing.T, p *pair) string {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		leaf := harness.Connect(t, p.leaf)
		harness.Heard(t, leaf, harness.Connect(t, p.hub))
		js, err := leaf.JetStream(nats.MaxWait(harness.Patience))
		must(err)
		kv, err := js.CreateKeyValue(&nats.KeyValueConfig{Bucket: "prices"})
		must(err)
		_, err = kv.PutString("tea", "3")
		must(err)
		entry, err := kv.Get("tea")
		must(err)
		must(kv.Delete("tea"))
		_, gone := kv.Get("tea")
		info, err := js.AccountInfo()
		must(err)
		return fmt.Sprintln(string(entry.Value()), gone, info.Domain, info.Streams)
	})
}

// Single servers that share the system account make one JetStream if their domain has a name. Otherwise they warn.
func TestSharedDomainWarns(t *testing.T) {
	t.Parallel()
	const accounts = "\nsystem_account: SYS\naccounts { SYS { users: [{user: sys, password: x}] }, A { users: [{user: a, password: x}] } }"
	f := func(hub, leaf, remote string, want int) {
		t.Run(hub+"-"+leaf+"-"+remote[len(remote)-1:], func(t *testing.T) {
			t.Parallel()
			const streams = `jetstream { domain: %q, store_dir: "STORE" }` + accounts
			s := settings{hub: fmt.Sprintf(streams, hub), leaf: fmt.Sprintf(streams, leaf), remote: remote}
			h, port := startHub(t, harness.Peregrine, s)
			for _, server := range []*harness.Server{h, startLeaf(t, harness.Peregrine, "leaf", s, port)} {
				server.Await("JetStream using domains")
				server.Stop()
				if server.Log.Count(`\[WRN\].*JetStream is not extended`) != want {
					t.Errorf("want %d warnings:\n%s", want, server.Log.Tail(30))
				}
			}
		})
	}
	f("hub", "hub", `url: "nats://sys:x@HUB", account: SYS`, 0)
	f("", "", `url: "nats://sys:x@HUB", account: SYS`, 1)
	f("hub", "leaf", `url: "nats://sys:x@HUB", account: SYS`, 0)
	f("hub", "hub", `url: "nats://a:x@HUB", account: A`, 0)
}

// allAnswers sends a request, and returns the error code or status of each answer. A success is 0.
func allAnswers(t *testing.T, nc *nats.Conn, subject, body string) (codes []string) {
	t.Helper()
	sub := harness.Subscribe(t, nc, nats.NewInbox(), "")
	if err := nc.PublishRequest(subject, sub.Subject, []byte(body)); err != nil {
		t.Fatal(err)
	}
	for wait := harness.Patience; ; wait = harness.Quiet {
		m, err := sub.NextMsg(wait)
		if err != nil {
			return append(codes, err.Error())
		}
		var answer struct {
			Error struct {
				Code int `json:"err_code"`
			}
		}
		if err := json.Unmarshal(m.Data, &answer); err != nil {
			t.Fatal(err)
		}
		codes = append(codes, fmt.Sprint(answer.Error.Code))
	}
}

// The prefix of the domain stands for $JS.API in accounts without JetStream too, and imports apply to the result.
func TestDomainPrefixWithoutJetStream(t *testing.T) {
	t.Parallel()
	compare(t, settings{
		hub: `jetstream { domain: hub, store_dir: "STORE" }
accounts {
  OWNER { jetstream: enabled, exports: [{service: "$JS.API.>"}] }
  EDGE { users: [{user: edge, password: x}], imports: [{service: {account: OWNER, subject: "$JS.API.STREAM.NAMES"}}] }
  PLAIN { users: [{user: plain, password: x}] }
}`,
		remote: `url: "nats://edge:x@HUB"`,
	}, func(t *testing.T, p *pair) string {
		edge, leaf := harness.Connect(t, p.hub, nats.UserInfo("edge", "x")), harness.Connect(t, p.leaf)
		harness.Heard(t, leaf, edge)
		return fmt.Sprintln(allAnswers(t, edge, "$JS.hub.API.STREAM.NAMES", ""), allAnswers(t, leaf, "$JS.hub.API.STREAM.NAMES", ""),
			allAnswers(t, harness.Connect(t, p.hub, nats.UserInfo("plain", "x")), "$JS.hub.API.INFO", ""))
	})
}

// A hub with JetStream for other accounts leaves the plain API to the leaf node, whichever side the client is on.
func TestEmptyDefaultDomainBesideJetStream(t *testing.T) {
	t.Parallel()
	const (
		top   = "jetstream { store_dir: \"STORE\" }\naccounts { A { jetstream: %s, users: [{user: a, password: x}] } }\nno_auth_user: a\n"
		empty = `default_js_domain { A: "" }`
	)
	for name, onHub := range map[string]string{"on both sides": empty, "on the leaf node": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := settings{hub: fmt.Sprintf(top, "disabled") + onHub, remote: "account: A", leaf: fmt.Sprintf(top, "enabled") + empty}
			compare(t, s, func(t *testing.T, p *pair) string {
				hub, leaf := harness.Connect(t, p.hub), harness.Connect(t, p.leaf)
				harness.Heard(t, hub, leaf)
				harness.Heard(t, leaf, hub)
				answers := allAnswers(t, leaf, "$JS.API.STREAM.NAMES", "")
				if onHub != "" {
					answers = append(answers, allAnswers(t, hub, "$JS.API.STREAM.NAMES", "")...)
				}
				return fmt.Sprintln(answers)
			})
		})
	}
}
