package websocket

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// member starts a server of a cluster. others are the members that it connects to.
func member(t *testing.T, which harness.Seat, name, block string, others ...*seat) *seat {
	t.Helper()
	var routes []string
	for _, o := range others {
		routes = append(routes, fmt.Sprintf("%q", "nats://"+o.Await(`Listening for route connections on (\S+)$`)[1]))
	}
	return start(t, which, block, fmt.Sprintf("server_name: %s\ncluster { name: c, listen: \"127.0.0.1:-1\", routes: [%s] }", name,
		strings.Join(routes, ", ")))
}

// awaitURLs reads until an INFO lists these servers.
func (c *client) awaitURLs(want ...string) {
	c.s.t.Helper()
	for {
		_, payload, err := c.read()
		if err != nil {
			c.s.t.Fatalf("no INFO lists %v: %v", want, err)
		}
		for _, line := range infoLine.FindAllStringSubmatch(string(payload), -1) {
			var info struct {
				URLs []string `json:"connect_urls"`
				Duck bool     `json:"ldm"`
			}
			harness.Must(c.s.t, json.Unmarshal([]byte(line[1]), &info))
			slices.Sort(info.URLs)
			if slices.Equal(info.URLs, want) {
				return
			}
		}
	}
}

// TestConnectURLs: WebSocket clients hear where the other servers of the cluster have their
// listeners for WebSocket.
func TestConnectURLs(t *testing.T) {
	const p, r = harness.Peregrine, harness.Reference
	for _, seats := range [][2]harness.Seat{{r, r}, {p, p}, {p, r}, {r, p}} {
		t.Run(fmt.Sprint(seats), func(t *testing.T) {
			t.Parallel()
			a := member(t, seats[0], "a", `advertise: "10.0.0.1:1"`)
			k, _ := a.open(request("/"))
			k.awaitURLs()
			_, err := k.Write(frame(0x82, hello))
			harness.Must(t, err)
			b := member(t, seats[1], "b", `advertise: "10.0.0.2"`, a)
			port := b.web[strings.LastIndex(b.web, ":"):]
			k.awaitURLs("10.0.0.1:1", "10.0.0.2"+port)
			fresh, _ := b.open(request("/"))
			_, err = fresh.Write(frame(0x82, hello))
			harness.Must(t, err)
			fresh.awaitURLs("10.0.0.1:1", "10.0.0.2"+port)
			b.Stop()
			k.awaitURLs("10.0.0.1:1")
			member(t, seats[1], "b", `advertise: "10.0.0.3:3"`, a)
			k.awaitURLs("10.0.0.1:1", "10.0.0.3:3")
			tcp, err := nats.Connect(a.URL(), nats.Timeout(harness.Patience))
			harness.Must(t, err)
			defer tcp.Close()
			if list := strings.Join(tcp.Servers(), " "); strings.Contains(list, "10.0.0.") {
				t.Errorf("a client over TCP hears of %s", list)
			}
		})
	}
}

// TestBrowsersInCluster: messages from another server, of either kind, reach browsers whole, compressed or not.
func TestBrowsersInCluster(t *testing.T) {
	harness.Each(t, browsersInCluster)
}

// browsersInCluster has a publisher at a server of one seat, and browsers everywhere.
func browsersInCluster(t *testing.T, first harness.Seat) {
	const count, size = 1000, 8315
	a := member(t, first, "a", "compression: true")
	b := member(t, harness.Peregrine, "b", "compression: true", a)
	c := member(t, harness.Peregrine, "c", "compression: true", a, b)
	var browsers []*client
	for _, s := range []*seat{a, b, c} {
		for _, extension := range []string{"X: y", "Sec-WebSocket-Extensions: permessage-deflate"} {
			k, _ := s.open(request("/", browser, extension))
			_, _, err := k.read()
			harness.Must(t, err)
			_, err = k.Write(frame(0x82, harness.ConnectLine()+"SUB data 1\r\nPING\r\n"))
			harness.Must(t, err)
			if got := k.stream(len("PONG\r\n")); got != "PONG\r\n" {
				t.Fatalf("got %q", got)
			}
			browsers = append(browsers, k)
		}
	}
	publisher, err := nats.Connect(a.URL(), nats.Timeout(harness.Patience))
	harness.Must(t, err)
	defer publisher.Close()
	for _, s := range []*seat{b, c} { // the interest there is known when the one behind it is
		nc, err := nats.Connect(s.URL(), nats.Timeout(harness.Patience))
		harness.Must(t, err)
		defer nc.Close()
		_, err = nc.Subscribe("there."+s.Addr, func(m *nats.Msg) { _ = m.Respond(nil) })
		harness.Must(t, err)
		harness.Must(t, nc.Flush())
		harness.Poll(t, "interest crosses the cluster", func() bool {
			_, err := publisher.Request("there."+s.Addr, nil, harness.Patience/10)
			return err == nil
		})
	}
	var want strings.Builder
	for i := range count {
		data := strings.Repeat(fmt.Sprintf("%d ", i), size)[:size]
		harness.Must(t, publisher.Publish("data", []byte(data)))
		fmt.Fprintf(&want, "MSG data 1 %d\r\n%s\r\n", size, data)
	}
	harness.Must(t, publisher.FlushTimeout(harness.Patience))
	for i, k := range browsers {
		if got := k.stream(want.Len()); got != want.String() {
			t.Errorf("browser %d receives damaged messages", i)
		}
	}
}
