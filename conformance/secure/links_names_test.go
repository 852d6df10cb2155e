package secure

import (
	"crypto/x509"
	"fmt"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// forHost makes a certificate for a host alone, and for no address.
func forHost(name string) func(c *x509.Certificate) {
	return func(c *x509.Certificate) { c.DNSNames, c.IPAddresses = []string{name}, nil }
}

// A server may only come from hosts that the configuration knows, if that says so. A reload can add hosts to the list of routes.
func TestKnownHosts(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "authority")
	server, known, other := ca.issue(t, "server", nil), ca.issue(t, "known", func(c *x509.Certificate) { c.DNSNames = []string{"localhost"} }),
		ca.issue(t, "other", func(c *x509.Certificate) { c.DNSNames = []string{"other.example"} })
	nobody := map[string]string{ // nobody listens there
		"route": "\nroutes: [\"nats://localhost:1\"]", "gateway": "\ngateways: [{name: X, url: \"nats://localhost:1\"}]",
	}
	for _, kind := range linkKinds[:2] {
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			eachLink(t, []linkKind{kind}, block(ca, server, "timeout: 20", "verify_cert_and_check_known_urls: true")+nobody[kind.name],
				func(p *parts) string {
					p.dial("B", block(ca, known, "timeout: 20"))
					p.await("B")
					refused := p.dial("C", block(ca, other, "timeout: 20"))
					refused.Await(`(?i)Authorization Violation|connection closed`)
					p.await("B")
					return ""
				})
		})
	}
}

// With verify_and_map, the certificate of a route or gateway must name the user of the configuration, and replaces the password.
func TestServersLogInByCertificate(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "authority")
	named := func(name string) identity {
		return ca.issue(t, name, func(c *x509.Certificate) { c.DNSNames = []string{name + ".example"} })
	}
	server, known, other := named("server"), named("known"), named("other")
	listen := block(ca, server, "timeout: 20", "verify_and_map: true") + "\nauthorization { user: known.example, password: x, timeout: 20 }"
	eachLink(t, linkKinds[:2], listen, func(p *parts) string {
		p.dial("B", block(ca, known, "timeout: 20"))
		p.await("B")
		p.dial("C", block(ca, other, "timeout: 20")).Await(`(?i)Authorization Violation|connection closed`)
		p.await("B")
		return ""
	})
}

// Certificates may be for names although servers learn each other's IP addresses: the name is that of the configuration.
func TestNamesOfLearnedServers(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "authority")
	secure := block(ca, ca.issue(t, "server", forHost("localhost")), "timeout: 20")
	harness.Each(t, func(t *testing.T, which harness.Seat) {
		// port returns where a server listens for a kind of links.
		port := func(s *seat, kind string) string {
			address := s.Await(`Listening for ` + kind + ` connections on (\S+)$`)[1]
			return address[strings.LastIndexByte(address, ':'):]
		}
		member := func(name string, routes string) *seat {
			return start(t, which, fmt.Sprintf(`
				server_name: %s
				accounts { SYS { users: [{user: sys, password: x}] } }
				system_account: SYS
				cluster { name: A, listen: "127.0.0.1:-1", %s
				routes: [%s] }
				gateway { name: A, listen: "127.0.0.1:-1", %[2]s }
				leafnodes { listen: "127.0.0.1:-1", %[2]s }`, name, secure, routes))
		}
		a := member("a", "")
		to := fmt.Sprintf("%q", "nats://localhost"+port(a, "route"))
		b, c := member("b", to), member("c", to)
		for _, s := range []*seat{a, b, c} {
			harness.Poll(t, "each server knows the others", func() bool { return s.get("/varz")["remotes"] == 2.0 })
		}
		away := start(t, which, fmt.Sprintf(
			"gateway { name: B, listen: \"127.0.0.1:-1\", %s\ngateways: [{name: A, url: \"nats://localhost%s\"}] }", secure, port(a, "gateways")))
		leaf := start(t, which, fmt.Sprintf("leafnodes { reconnect: \"100ms\", remotes: [{%s\nurl: \"nats://localhost%s\"}] }", secure,
			port(a, "leafnode")))
		linked := func() bool {
			return len(away.get("/gatewayz")["outbound_gateways"].(map[string]any)) == 1 && len(leaf.get("/leafz")["leafs"].([]any)) == 1
		}
		harness.Poll(t, "others are linked with the first server", linked)
		harness.Poll(t, "the other cluster knows all servers", func() bool {
			return strings.Count(fmt.Sprint(away.get("/varz")["gateway"].(map[string]any)["gateways"]), ":") >= 3
		})
		a.Stop()
		harness.Poll(t, "others are linked with another server", linked)
	})
}

// The certificate of a leaf node selects its user, and not what its address says.
func TestUsersOfLeafNodes(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "authority")
	server, known, other := ca.issue(t, "server", nil),
		ca.issue(t, "known", func(c *x509.Certificate) { c.DNSNames = []string{"leaf.example"} }), ca.issue(t, "other", nil)
	listen := "authorization { users: [{user: leaf.example, account: A}, {user: u, password: x, account: B}] }\n" + block(ca, server,
		"timeout: 20", "verify_and_map: true")
	harness.Compare(t, func(t *testing.T, which harness.Seat) string {
		hub := start(t, which, "accounts { A {}, B {} }\nleafnodes { listen: \"127.0.0.1:-1\"\n"+listen+" }")
		address, out := hub.Await(`Listening for leafnode connections on (\S+)$`)[1], ""
		for _, id := range []identity{known, other} {
			leaf := start(t, which, fmt.Sprintf("leafnodes { reconnect: \"100ms\", remotes: [{url: \"nats://u:x@%s\"\n%s}] }", address,
				block(ca, id, "timeout: 20")))
			harness.Poll(t, "the leaf node is accepted or refused", func() bool {
				for _, l := range hub.get("/leafz")["leafs"].([]any) {
					out += fmt.Sprintln("in account", l.(map[string]any)["account"])
					return true
				}
				if leaf.Log.Count(`Authorization Violation`) > 0 {
					out += "refused\n"
					return true
				}
				return false
			})
			leaf.Stop()
			harness.Poll(t, "the leaf node has left", func() bool { return hub.get("/varz")["leafnodes"] == 0.0 })
		}
		return out + fmt.Sprint("warned: ", hub.Log.Count(`User "u" found in connect proto, but user required from cert`) > 0)
	})
}

// A reload changes the settings of TLS that a server dials another cluster with: those of all clusters, and those of a single one. However
// often the server has tried in vain, there is one link in the end.
func TestGatewayReload(t *testing.T) {
	t.Parallel()
	ours, theirs := newAuthority(t, "ours"), newAuthority(t, "theirs")
	server, client := ours.issue(t, "server", nil), ours.issue(t, "client", nil)
	for name, c := range map[string]struct{ all, one string }{
		"all": {block(theirs, client, "timeout: 20"), ""}, "one": {block(ours, client, "timeout: 20"), block(theirs, client, "timeout: 20")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			harness.Each(t, func(t *testing.T, which harness.Seat) {
				a := start(t, which, "gateway { name: A, listen: \"127.0.0.1:-1\"\n"+block(ours, server, "timeout: 20")+" }")
				b := start(t, which, fmt.Sprintf("gateway { name: B, listen: \"127.0.0.1:-1\"\n%s\ngateways: [{name: A, url: \"nats://%s\"\n%s}] }",
					c.all, a.Await(`Listening for gateways connections on (\S+)$`)[1], c.one))
				b.AwaitCount(`TLS gateway handshake error`, 3)
				harness.Reload(t, b.Server, theirs.file, ours.file)
				for _, s := range []*seat{a, b} { // A has heard of B by its link, and dials it with the settings for all clusters
					harness.Poll(t, "the clusters are linked", func() bool { return len(s.get("/gatewayz")["outbound_gateways"].(map[string]any)) == 1 })
				}
				if n := b.Log.Count(`Outbound gateway connection to "A" .* registered`); n != 1 {
					t.Errorf("%d links to the other cluster", n)
				}
			})
		})
	}
}

// A leaf node needs no settings of TLS if its address or the hub asks for it: the authorities of the machine decide.
func TestAuthoritiesOfMachine(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "authority")
	server := ca.issue(t, "server", nil)
	harness.Each(t, func(t *testing.T, which harness.Seat) {
		hub := start(t, which, fmt.Sprintf("leafnodes { listen: \"127.0.0.1:-1\"\n%s }\nwebsocket { listen: \"127.0.0.1:-1\"\n%[1]s }",
			block(ca, server, "timeout: 20")))
		port := hub.Await(`Listening for leafnode connections on (\S+)$`)[1]
		web := hub.Await(`Listening for websocket clients on wss://(\S+)$`)[1]
		for _, url := range []string{"nats://" + port, "tls://" + port, "wss://" + web} {
			for _, trusts := range []bool{true, false} {
				command := []string{harness.Binary(t, which), "-a", "127.0.0.1", "-p", "-1", "-c",
					harness.File(t, "leaf", fmt.Sprintf("leafnodes { reconnect: \"100ms\", remotes: [{url: %q}] }", url))}
				if trusts {
					command = append([]string{"env", "SSL_CERT_FILE=" + ca.file}, command...)
				}
				leaf := harness.Run(t, which, command...)
				if trusts {
					harness.Poll(t, "the leaf node is connected to "+url, func() bool { return hub.get("/varz")["leafnodes"] == 1.0 })
				} else {
					leaf.Await(`certificate signed by unknown authority`)
				}
				leaf.Stop()
				harness.Poll(t, "the leaf node has left", func() bool { return hub.get("/varz")["leafnodes"] == 0.0 })
			}
		}
	})
}

// Hubs may begin with the handshake, and so may leaf nodes. If only one side does, there is no link, unless the hub waits for a moment. A
// reload changes how the hub begins.
func TestFirstHandshakeOfLeafNodes(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "authority")
	server := ca.issue(t, "server", nil)
	harness.Each(t, func(t *testing.T, which harness.Seat) {
		hub := start(t, which, "leafnodes { listen: \"127.0.0.1:-1\"\n"+block(ca, server, "timeout: 2", "handshake_first: false")+" }")
		address, now := hub.Await(`Listening for leafnode connections on (\S+)$`)[1], "false"
		for _, first := range []string{"false", "true", `"300ms"`, `"auto"`} {
			if first != now {
				harness.Reload(t, hub.Server, "handshake_first: "+now, "handshake_first: "+first)
				now = first
			}
			for _, remote := range []string{"false", "true"} {
				leaf := start(t, which,
					fmt.Sprintf("leafnodes { reconnect: \"100ms\", remotes: [{url: \"nats://%s\", first_info_timeout: \"1s\"\n"+
						"tls { ca_file: %q, timeout: 2, handshake_first: %s }}] }", address, ca.file, remote))
				linked := func() bool { return hub.get("/varz")["leafnodes"] == 1.0 }
				if first == remote || strings.HasPrefix(first, `"`) {
					harness.Poll(t, fmt.Sprintf("the leaf node is connected, hub %s, leaf node %s", first, remote), linked)
				} else {
					leaf.AwaitCount(`connection closed`, 2)
					if linked() {
						t.Errorf("the leaf node is connected, hub %s, leaf node %s", first, remote)
					}
				}
				leaf.Stop()
				harness.Poll(t, "the leaf node has left", func() bool { return hub.get("/varz")["leafnodes"] == 0.0 })
			}
		}
	})
}
