package leafnodes

import (
	"fmt"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// A compressed WebSocket message holds many NATS messages, so a small max_payload must not end the link. Two reference servers
// fail here, so there is nothing to compare with.
func TestCompressedBurstWithSmallPayloads(t *testing.T) {
	t.Parallel()
	for _, of := range seats[1:] {
		t.Run(of[0].String()+"-"+of[1].String(), func(t *testing.T) {
			t.Parallel()
			p := &pair{}
			p.hub, _ = startHub(t, of[0],
				settings{hub: "max_payload: 16KB\nwebsocket { listen: \"127.0.0.1:-1\", no_tls: true, compression: true }"})
			web := p.hub.Await(`Listening for websocket clients on ws://(\S+)$`)[1]
			p.leaf = startLeaf(t, of[1], "leaf",
				settings{remote: fmt.Sprintf("url: \"ws://%s\", ws_compression: true", web), leaf: "max_payload: 16KB"}, "")
			for _, way := range [][2]*harness.Server{{p.hub, p.leaf}, {p.leaf, p.hub}} {
				from, to := harness.Connect(t, way[0]), harness.Connect(t, way[1])
				sub := harness.Subscribe(t, to, "burst", "")
				harness.Heard(t, from, to)
				for n := range 500 {
					if err := from.Publish("burst", make([]byte, []int{1000, 16 << 10}[n/499])); err != nil {
						t.Fatal(err)
					}
				}
				for n := range 500 {
					if _, err := sub.NextMsg(harness.Patience); err != nil {
						t.Fatalf("message %d from %v: %v", n, way[0].Seat, err)
					}
				}
				to.Close()
			}
			if n := p.leaf.Log.Count("connection closed"); n > 0 {
				t.Errorf("the link has ended %d times", n)
			}
		})
	}
}

// A leaf node in FIPS 140-only mode reaches its hub over WebSocket with TLS.
func TestWebSocketInFIPSMode(t *testing.T) {
	t.Parallel()
	cert, key := harness.Certificate(t)
	p := &pair{}
	p.hub, _ = startHub(t, harness.Peregrine,
		settings{hub: fmt.Sprintf("websocket { listen: \"127.0.0.1:-1\", tls { cert_file: %q, key_file: %q } }", cert, key)})
	file := harness.File(t, "leaf", fmt.Sprintf("leafnodes { remotes: [ { url: %q, tls { ca_file: %q } } ] }",
		p.hub.Await(`websocket clients on (\S+)$`)[1], cert))
	p.leaf = harness.Run(t, harness.Peregrine, "env", "GODEBUG=fips140=only", harness.Binary(t, harness.Peregrine), "-a", "127.0.0.1",
		"-p", "-1", "-c", file)
	p.leaf.Addr = p.leaf.Await(`Listening for client connections on (\S+:\d+)$`)[1]
	echo(t, p)
}

// first_info_timeout is the time for the first line of the hub. The round trips of TLS and compression, which follow, take longer here.
func TestHandshakeOnASlowLine(t *testing.T) {
	t.Parallel()
	cert, key := harness.Certificate(t)
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		hub, port := startHub(t, seat, settings{hubLeafNodes: fmt.Sprintf("tls { cert_file: %q, key_file: %q, timeout: 60 }", cert, key)})
		line := harness.NewWire(t, port, false)
		line.Delay.Store(int64(200 * time.Millisecond))
		startLeaf(t, seat, "leaf",
			settings{remote: fmt.Sprintf("ignore_discovered_servers: true, first_info_timeout: \"500ms\", tls { ca_file: %q, timeout: 60 }", cert)},
			line.Addr)
		harness.Poll(t, "the hub has a leaf node", func() bool { return harness.Page(t, hub, "/varz")["leafnodes"] == 1.0 })
	})
}
