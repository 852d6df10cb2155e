package leafnodes

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// With default_js_domain, clients of a leaf node without JetStream use the buckets of the hub.
func TestDefaultDomainHasBuckets(t *testing.T) {
	t.Parallel()
	compare(t, settings{
		hub:    `jetstream { domain: hub, store_dir: "STORE" }` + "\naccounts { A { jetstream: enabled, users: [{user: a, password: x}] } }\nno_auth_user: a",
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
				if server.Stop(); server.Log.Count(`\[WRN\].*JetStream is not extended`) != want {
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
