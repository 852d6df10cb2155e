package leafnodes

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// Every agreement about compression carries messages.
func TestCompression(t *testing.T) {
	t.Parallel()
	for _, modes := range [][2]string{{"off", "s2_auto"}, {"accept", "s2_best"}, {"s2_fast", "accept"}, {"accept", "accept"},
		{"s2_better", "off"}} {
		t.Run(modes[0]+"-"+modes[1], func(t *testing.T) {
			t.Parallel()
			compare(t, settings{hubLeafNodes: "compression: " + modes[0], remote: "compression: " + modes[1]}, echo)
		})
	}
}

// echo sends requests in both directions.
func echo(t *testing.T, p *pair) string {
	hub, leaf := harness.Connect(t, p.hub), harness.Connect(t, p.leaf)
	for _, way := range [][2]*nats.Conn{{hub, leaf}, {leaf, hub}} {
		sub, err := way[1].Subscribe("echo", func(m *nats.Msg) { _ = m.Respond(m.Data) })
		if err != nil {
			t.Fatal(err)
		}
		harness.Heard(t, way[0], way[1])
		for _, size := range []int{0, 10, 100_000} {
			if m, err := way[0].Request("echo", make([]byte, size), harness.Patience); err != nil || len(m.Data) != size {
				t.Fatalf("%d bytes: %v", size, err)
			}
		}
		if err := sub.Unsubscribe(); err != nil {
			t.Fatal(err)
		}
	}
	return "done"
}

// A leaf node logs in with a key, and belongs to the account of its user.
func TestNkeyAndAccount(t *testing.T) {
	t.Parallel()
	key, err := nkeys.CreateUser(nkeys.AlgEd25519)
	if err != nil {
		t.Fatal(err)
	}
	public, _ := key.PublicKey()
	seed, _ := key.Seed()
	compare(t, settings{
		hub:    fmt.Sprintf("accounts { A { users: [ {nkey: %s}, {user: a, password: a} ] }, B { users: [ {user: b, password: b} ] } }", public),
		remote: fmt.Sprintf("nkey: %s, account: L", seed),
		leaf:   "accounts { L { users: [ {user: l, password: l} ] }, M { users: [ {user: m, password: m} ] } }",
	}, func(t *testing.T, p *pair) string {
		in, out := harness.Connect(t, p.hub, nats.UserInfo("a", "a")), harness.Connect(t, p.leaf, nats.UserInfo("l", "l"))
		harness.Heard(t, in, out)
		harness.Heard(t, out, in)
		other, foreign := harness.Connect(t, p.hub, nats.UserInfo("b", "b")), harness.Connect(t, p.leaf, nats.UserInfo("m", "m"))
		subs := []*nats.Subscription{harness.Subscribe(t, other, "x", ""), harness.Subscribe(t, foreign, "x", "")}
		harness.Flush(t, other)
		harness.Flush(t, foreign)
		for _, nc := range []*nats.Conn{in, out} {
			if err := nc.Publish("x", nil); err != nil {
				t.Fatal(err)
			}
			harness.Flush(t, nc)
		}
		harness.Heard(t, in, out)
		for _, sub := range subs {
			if m, err := sub.NextMsg(harness.Quiet); err == nil {
				t.Errorf("another account has received %q", m.Subject)
			}
		}
		return "done"
	})
}

// Wrong credentials are refused, with the same words.
func TestRefused(t *testing.T) {
	t.Parallel()
	compare(t, settings{
		hubLeafNodes: "authorization { user: u, password: right }",
		remote:       `url: "nats://u:wrong@HUB"`,
	}, func(t *testing.T, p *pair) string {
		p.hub.Await(`lid:\d+ - Leafnode connection closed: Authentication Failure`)
		return regexp.MustCompile(`.* - `).ReplaceAllString(p.leaf.Await(`lid:\d+ - (Leafnode Error .*)$`)[1], "")
	})
}

// A server that reaches its hub in two ways finds the loop.
func TestLoop(t *testing.T) {
	t.Parallel()
	for _, of := range seats {
		t.Run(of[0].String()+"-"+of[1].String(), func(t *testing.T) {
			t.Parallel()
			_, port := startHub(t, of[0], settings{})
			middle := startLeaf(t, of[0], "middle", settings{leafNodes: `listen: "127.0.0.1:-1"`}, port)
			below := middle.Await(`Listening for leafnode connections on (\S+)$`)[1]
			low := startLeaf(t, of[1], "low", settings{others: fmt.Sprintf(", { url: \"nats://%s\" }", below)}, port)
			low.Await(`Loop detected for leafnode account="\$G"`)
		})
	}
}

// The link comes back when the hub does.
func TestReconnect(t *testing.T) {
	t.Parallel()
	for _, of := range seats {
		t.Run(of[0].String()+"-"+of[1].String(), func(t *testing.T) {
			t.Parallel()
			hub, port := startHub(t, of[0], settings{})
			leaf := startLeaf(t, of[1], "leaf", settings{}, port)
			at := harness.Connect(t, leaf)
			sub := harness.Subscribe(t, at, "news", "")
			harness.Heard(t, harness.Connect(t, hub), at)
			hub.Stop()
			hub = harness.Start(t, of[0], "-c", harness.File(t, "again", fmt.Sprintf("server_name: hub\nleafnodes { listen: %q }\n", port)))
			from := harness.Connect(t, hub)
			harness.Heard(t, from, at)
			if err := from.Publish("news", []byte("back")); err != nil {
				t.Fatal(err)
			}
			if m, err := sub.NextMsg(harness.Patience); err != nil || string(m.Data) != "back" {
				t.Fatalf("%v %v", m, err)
			}
		})
	}
}

// Clients of a leaf node reach the streams of the hub by its domain, and those of their own server without one.
func TestDomains(t *testing.T) {
	t.Parallel()
	compare(t, settings{
		hub:  `jetstream { domain: hub, store_dir: "STORE" }`,
		leaf: `jetstream { domain: leaf, store_dir: "STORE" }`,
	}, func(t *testing.T, p *pair) string {
		hub, leaf := harness.Connect(t, p.hub), harness.Connect(t, p.leaf)
		harness.Heard(t, leaf, hub)
		out := ""
		for _, domain := range []string{"hub", "leaf"} {
			for name, nc := range map[string]*nats.Conn{"hub": hub, "leaf": leaf} {
				js, err := jetstream.NewWithDomain(nc, domain)
				if err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
				defer cancel()
				stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{domain + "." + name}})
				if err != nil {
					t.Fatalf("a stream in %s from %s: %v", domain, name, err)
				}
				ack, err := js.Publish(ctx, domain+"."+name, []byte(name))
				if err != nil {
					t.Fatal(err)
				}
				m, err := stream.GetMsg(ctx, 1)
				if err != nil {
					t.Fatal(err)
				}
				out += fmt.Sprintf("%s in %s: %s %d %s\n", name, domain, ack.Domain, ack.Sequence, m.Data)
			}
		}
		return sortLines(out)
	})
}

func sortLines(text string) string {
	lines := strings.Split(text, "\n")
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// A reload disables a remote, and enables it again.
func TestReload(t *testing.T) {
	t.Parallel()
	for _, of := range seats {
		t.Run(of[0].String()+"-"+of[1].String(), func(t *testing.T) {
			t.Parallel()
			hub, port := startHub(t, of[0], settings{})
			leaf := startLeaf(t, of[1], "leaf", settings{}, port)
			from, at := harness.Connect(t, hub), harness.Connect(t, leaf)
			harness.Heard(t, from, at)
			for i, disabled := range []string{"true", "false"} {
				text, err := os.ReadFile(leaf.ConfigFile())
				if err != nil {
					t.Fatal(err)
				}
				changed := regexp.MustCompile(`(disabled: \w+\n)?url:`).ReplaceAll(text, []byte("disabled: "+disabled+"\nurl:"))
				if err := os.WriteFile(leaf.ConfigFile(), changed, 0o600); err != nil {
					t.Fatal(err)
				}
				leaf.Signal(syscall.SIGHUP)
				leaf.AwaitCount(`Reloaded server configuration`, i+1)
				if disabled == "true" {
					harness.Poll(t, "the link has ended", func() bool { return harness.Page(t, hub, "/varz")["leafnodes"] == 0.0 })
				} else {
					harness.Heard(t, from, at)
				}
			}
		})
	}
}

// Both sides of a link may use TLS, with INFO before or after the handshake.
func TestTLS(t *testing.T) {
	t.Parallel()
	cert, key := harness.Certificate(t)
	for _, first := range []string{"false", "true", "auto"} {
		t.Run("first="+first, func(t *testing.T) {
			t.Parallel()
			remote := "false"
			if first != "false" {
				remote = "true"
			}
			compare(t, settings{
				hubLeafNodes: fmt.Sprintf("tls { cert_file: %q, key_file: %q, handshake_first: %s }", cert, key, first),
				remote:       fmt.Sprintf("tls { ca_file: %q, handshake_first: %s }", cert, remote),
			}, echo)
		})
	}
}

// Clients of a server without JetStream use that of the hub, if default_js_domain says so.
func TestDefaultDomain(t *testing.T) {
	t.Parallel()
	compare(t, settings{
		hub:  `jetstream { domain: hub, store_dir: "STORE" }`,
		leaf: `default_js_domain { $G: hub }`,
	}, func(t *testing.T, p *pair) string {
		leaf := harness.Connect(t, p.leaf)
		harness.Heard(t, leaf, harness.Connect(t, p.hub))
		js, err := jetstream.New(leaf)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
		defer cancel()
		if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}); err != nil {
			t.Fatal(err)
		}
		ack, err := js.Publish(ctx, "s", nil)
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(ack.Domain, ack.Sequence)
	})
}

// A trace continues on the other side of the link.
func TestTraces(t *testing.T) {
	t.Parallel()
	compare(t, settings{}, func(t *testing.T, p *pair) string {
		hub, leaf := harness.Connect(t, p.hub), harness.Connect(t, p.leaf)
		return harness.Traces(t, hub, leaf) + harness.Traces(t, leaf, hub)
	})
}
