package secure

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// A reload changes the login of gateways, which nats-server refuses.
func TestReloadOfGatewayLogin(t *testing.T) {
	t.Parallel()
	kind := linkKinds[1]
	p := &parts{t: t, kind: kind}
	p.a = start(t, harness.Peregrine, fmt.Sprintf(kind.listen, "authorization { timeout: 50 }"))
	address := p.a.Await(kind.listening)[1]
	start(t, harness.Peregrine, fmt.Sprintf(kind.dial, "B", "", "g:one@"+address))
	start(t, harness.Peregrine, fmt.Sprintf(kind.dial, "C", "", "g:two@"+address))
	before := p.await("B", "C")
	harness.Reload(t, p.a.Server, "timeout: 50", "user: g, password: one, timeout: 50")
	if after := p.await("B"); after["B"] != before["B"] {
		t.Error("a link with the right password has ended")
	}
	harness.Reload(t, p.a.Server, "password: one", "password: two")
	p.await("C")
}

// A reload that turns on TLS leaves no link in clear text.
func TestReloadTurnsOnTLSOfLinks(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "authority")
	secure := block(ca, ca.issue(t, "server", nil), "timeout: 20")
	for _, kind := range linkKinds[1:] {
		p := &parts{t: t, kind: kind, a: start(t, harness.Peregrine, fmt.Sprintf(kind.listen, ""))}
		b := p.dial("B", "# no TLS")
		p.await("B")
		harness.Reload(t, b.Server, "# no TLS", secure)
		p.await()
	}
}

// A reload that takes a key out of pinned_certs ends the connections on the WebSocket port, and the link to a hub.
func TestReloadOfPinsOverWebSocket(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "authority")
	server, one, two := ca.issue(t, "server", nil), ca.issue(t, "one", nil), ca.issue(t, "two", nil)
	both := fmt.Sprintf("pinned_certs: [%q, %q]", one.pin(), two.pin())
	web := fmt.Sprintf("\nwebsocket { listen: \"127.0.0.1:-1\"\n%s }", block(ca, server, "timeout: 20", "verify: true", both))
	kind := linkKinds[2]
	p := &parts{t: t, kind: kind, a: start(t, harness.Peregrine, fmt.Sprintf(kind.listen, "")+web)}
	url := p.a.Await(`Listening for websocket clients on (wss://\S+)$`)[1]
	var leaves []*seat
	var clients []*nats.Conn
	for i, id := range []identity{one, two} {
		own := block(ca, id, "timeout: 20", fmt.Sprintf("pinned_certs: [%q]", server.pin()))
		config := fmt.Sprintf("server_name: L%d\nleafnodes { remotes: [{ url: %q, first_info_timeout: \"20s\"\n%s }] }", i, url, own)
		nc, err := nats.Connect(url, nats.Secure(ca.client(id)), nats.NoReconnect(), nats.Timeout(harness.Patience))
		check(t, err)
		t.Cleanup(nc.Close)
		leaves, clients = append(leaves, start(t, harness.Peregrine, config)), append(clients, nc)
	}
	before := p.await("L0", "L1")
	harness.Reload(t, p.a.Server, both, fmt.Sprintf("pinned_certs: [%q]", one.pin()))
	harness.Poll(t, "the client with the removed key is closed", clients[1].IsClosed)
	harness.Flush(t, clients[0])
	if after := p.await("L0"); after["L0"] != before["L0"] {
		t.Error("a link with a pinned key has ended")
	}
	harness.Reload(t, leaves[0].Server, server.pin(), two.pin())
	p.await()
}
