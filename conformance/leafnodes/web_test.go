package leafnodes

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"

	"peregrine/conformance/harness"
)

// Leaf nodes reach their hub over WebSocket, with and without TLS, masks and compression.
func TestWebSocket(t *testing.T) {
	t.Parallel()
	cert, key := harness.Certificate(t)
	for name, c := range map[string]struct{ hub, remote, scheme string }{
		"plain":       {"no_tls: true", "", "ws"},
		"no masking":  {"no_tls: true", "ws_no_masking: true", "ws"},
		"compression": {"no_tls: true, compression: true", "ws_compression: true", "ws"},
		"tls":         {fmt.Sprintf("tls { cert_file: %q, key_file: %q }", cert, key), fmt.Sprintf("tls { ca_file: %q }", cert), "wss"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, of := range seats {
				t.Run(of[0].String()+"-"+of[1].String(), func(t *testing.T) {
					t.Parallel()
					p := &pair{}
					p.hub, _ = startHub(t, of[0], settings{hub: "websocket { listen: \"127.0.0.1:-1\", " + c.hub + " }"})
					web := p.hub.Await(`Listening for websocket clients on wss?://(\S+)$`)[1]
					p.leaf = startLeaf(t, of[1], "leaf", settings{remote: fmt.Sprintf("url: \"%s://%s\"\n%s", c.scheme, web, c.remote)}, "")
					echo(t, p)
				})
			}
		})
	}
}

// Leaf nodes reach their hub through an HTTP proxy that asks for a password. If the hub wants TLS, the remote must say so, too.
func TestProxy(t *testing.T) {
	t.Parallel()
	for _, of := range seats[:2] {
		t.Run(of[1].String(), func(t *testing.T) {
			t.Parallel()
			proxy := startProxy(t, "Basic dTpw")
			p := &pair{}
			p.hub, p.port = startHub(t, of[0], settings{hub: `websocket { listen: "127.0.0.1:-1", no_tls: true }`})
			for _, address := range []string{"nats://" + p.port, "ws://" + p.hub.Await(`Listening for websocket clients on ws://(\S+)$`)[1]} {
				p.leaf = startLeaf(t, of[1], "leaf",
					settings{remote: fmt.Sprintf("url: %q\nproxy { url: \"http://%s\", username: u, password: p }", address, proxy)}, "")
				echo(t, p)
				p.leaf.Stop()
			}
			refused := startLeaf(t, of[1], "refused",
				settings{remote: fmt.Sprintf("url: \"nats://HUB\"\nproxy { url: \"http://%s\", username: u, password: wrong }", proxy)}, p.port)
			refused.Await(`proxy CONNECT failed: 407`)

			cert, key := harness.Certificate(t)
			_, secure := startHub(t, of[0], settings{hubLeafNodes: fmt.Sprintf("tls { cert_file: %q, key_file: %q }", cert, key)})
			plain := startLeaf(t, of[1], "plain",
				settings{remote: fmt.Sprintf("url: \"nats://HUB\"\nproxy { url: \"http://%s\", username: u, password: p }", proxy)}, secure)
			plain.Await(`TLS configuration mismatch`)
		})
	}
}

// startProxy runs an HTTP proxy that only knows CONNECT, and returns its address.
func startProxy(t *testing.T, login string) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var open sync.WaitGroup
	t.Cleanup(open.Wait)
	t.Cleanup(func() { ln.Close() })
	open.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			open.Go(func() { tunnel(c, login) })
		}
	})
	return ln.Addr().String()
}

func tunnel(c net.Conn, login string) {
	defer c.Close()
	in := bufio.NewReader(c)
	request, err := http.ReadRequest(in)
	if err != nil {
		return
	}
	if request.Method != http.MethodConnect || request.Header.Get("Proxy-Authorization") != login {
		_, _ = io.WriteString(c, "HTTP/1.1 407 Proxy Authentication Required\r\nContent-Length: 0\r\n\r\n")
		return
	}
	hub, err := net.Dial("tcp", request.Host)
	if err != nil {
		return
	}
	defer hub.Close()
	_, _ = io.WriteString(c, "HTTP/1.1 200 Connection established\r\n\r\n")
	go func() {
		_, _ = io.Copy(c, hub)
		c.Close()
	}()
	_, _ = io.Copy(hub, in)
}
