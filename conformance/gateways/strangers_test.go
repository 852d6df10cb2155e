package gateways

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// An address in the list of clusters may lead to a port for clients or for servers of the same cluster, or to another cluster. The server
// tries again and again, and is linked when the right cluster answers.
func TestWrongAddress(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		right, wrong := start(t, r, "A", "a", settings{}), start(t, r, "X", "x", settings{})
		wire := harness.NewWire(t, right.Addr, false)
		b := start(t, seat, "B", "b", settings{}, &node{cluster: "A", gateway: wire.Addr})
		var out strings.Builder
		for _, address := range []string{right.Addr, right.route, wrong.gateway, right.gateway} {
			wire.Move(address)
			if address == right.gateway {
				break
			}
			opened := wire.Opened.Load()
			harness.Poll(t, "two attempts", func() bool { return wire.Opened.Load() > opened+1 })
			if all, _ := linked(t, b); slices.Contains(all, "A") {
				t.Errorf("linked by way of %s", address)
			}
		}
		harness.Poll(t, "the clusters are linked", func() bool { all, _ := linked(t, b); return slices.Contains(all, "A") })
		for _, line := range b.Log.Lines() {
			if _, text, ok := strings.Cut(line, "[ERR] "); ok && !strings.Contains(out.String(), shortened(text)) {
				fmt.Fprintln(&out, shortened(text))
			}
		}
		return out.String()
	})
}

var (
	address = regexp.MustCompile(`127\.0\.0\.1:\d+`)
	linkID  = regexp.MustCompile(`[a-z]id:\d+`)
)

// shortened returns a line of a log without what differs between servers.
func shortened(line string) string {
	return linkID.ReplaceAllString(address.ReplaceAllString(line, "ADDRESS"), "ID")
}

// A server that only accepts clusters in its list does not dial others either when it hears of them.
func TestUnknownClusters(t *testing.T) {
	t.Parallel()
	for _, seats := range pairs {
		t.Run(fmt.Sprint(seats), func(t *testing.T) {
			t.Parallel()
			b := start(t, seats[1], "B", "b", settings{})
			a := start(t, seats[0], "A", "a", settings{gateway: "reject_unknown_cluster: true"}, b)
			awaitLinks(t, a, "B")
			c := start(t, seats[1], "C", "c", settings{}, b)
			awaitLinks(t, c, "B")
			c.AwaitCount(`Connection to gateway .?"A.?" rejected`, 2)
			awaitLinks(t, a, "B")
			if n := a.Log.Count(`(Connecting to \w+|Creating outbound) gateway.* .?"C`); n > 0 {
				t.Errorf("%d attempts to connect to an unknown cluster", n)
			}
		})
	}
}

// A cluster that says nothing is neither spoken to nor waited for without end, on whichever side.
func TestSilentCluster(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		ln := listen(t)
		n := start(t, seat, "A", "a", settings{gateway: "ping_interval: \"300ms\", ping_max: 1"},
			&node{cluster: "B", gateway: ln.Addr().String()})
		said := func(c net.Conn) string {
			all, err := io.ReadAll(harness.NewPeer(t, c))
			if err != nil && harness.Ending(err) != io.EOF.Error() {
				t.Fatal(err)
			}
			return string(all)
		}
		for range 2 {
			c, err := ln.Accept()
			if err != nil {
				t.Fatal(err)
			}
			if text := said(c); strings.Contains(text, "PING\r\n") {
				t.Errorf("the server that dials says %q", text)
			}
		}
		if text := said(harness.Dial(t, n.gateway)); strings.Contains(text, "PING\r\n") || !strings.HasPrefix(text, "INFO") {
			t.Errorf("the server that is dialled says %q", text)
		}
	})
}

// A name can belong to servers of two clusters that have no link with each other. It is found when one of them has a link with another
// server of the first one's cluster.
func TestSameNameElsewhere(t *testing.T) {
	t.Parallel()
	for _, seats := range pairs {
		t.Run(fmt.Sprint(seats), func(t *testing.T) {
			t.Parallel()
			a := start(t, seats[0], "A", "a", settings{})
			same := start(t, seats[0], "A", "same", settings{}, a)
			harness.Heard(t, connect(t, a), connect(t, same))
			b := start(t, seats[1], "B", "b", settings{}, a)
			awaitLinks(t, b, "A")
			bad := start(t, seats[1], "B", "same", settings{}, b)
			harness.Poll(t, "a server complains", func() bool {
				return slices.ContainsFunc([]*node{a, same, b, bad}, func(n *node) bool {
					return n.Log.Count(`Remote server has a duplicate name: "same"`) > 0
				})
			})
			bad.Stop()
			good := start(t, seats[1], "B", "good", settings{}, b)
			harness.Poll(t, "the server with another name is linked", func() bool {
				out, _ := linked(t, good)
				return slices.Equal(out, []string{"A"})
			})
		})
	}
}

// join connects a server of the cluster of n whose lines the test writes.
func join(t *testing.T, n *node, id, more string) *harness.Peer {
	t.Helper()
	p := harness.Dial(t, n.route)
	p.Next()
	p.Send("CONNECT {\"name\":%q,\"cluster\":%q,\"headers\":true}\r\n", id, n.cluster)
	p.Send("INFO {\"server_id\":%q,\"server_name\":%[1]q,\"cluster\":%q,\"port\":1,\"proto\":1,\"headers\":true%s}\r\nPING\r\n",
		id, n.cluster, more)
	for line := ""; line != "PONG" && line != io.EOF.Error() && !strings.Contains(line, "read tcp"); {
		line = p.Next()
	}
	return p
}

// Two servers of a cluster can advertise the same address. Other clusters are told it once, and lose it when both have gone. A second route
// of a server, which is refused, changes nothing.
func TestSharedAddress(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		n := start(t, seat, "A", "a", settings{})
		nc := connect(t, n)
		v := call(t, n, listen(t).Addr().String())
		v.told(nc)
		const shared = `,"gateway_url":"127.0.0.1:1"`
		routes := func(want float64) {
			t.Helper()
			harness.Poll(t, "other servers", func() bool { return harness.Page(t, n.Server, "/varz")["remotes"] == want })
		}
		x := join(t, n, "NX", shared)
		join(t, n, "NX", shared).End()
		y := join(t, n, "NY", shared)
		routes(2)
		x.Close()
		routes(1)
		v.told(nc)
		y.Close()
		routes(0)
		var out strings.Builder
		for news := 0; news < 2; {
			v.told(nc)
			for _, line := range v.news[news:] {
				news++
				fmt.Fprintln(&out, strings.Count(line, "127.0.0.1:"), "addresses, the shared one:", strings.Contains(line, `"127.0.0.1:1"`))
			}
		}
		return out.String()
	})
}

// Another cluster may have interest in an account that this server must ask for. It does not have to wait for the answer.
func TestSlowResolver(t *testing.T) {
	t.Parallel()
	operator, _ := nkeys.CreateOperator(nkeys.AlgEd25519)
	system, _ := nkeys.CreateAccount(nkeys.AlgEd25519)
	unknown, _ := nkeys.CreateAccount(nkeys.AlgEd25519)
	public := func(k nkeys.KeyPair) string { name, _ := k.PublicKey(); return name }
	c := jwt.NewOperatorClaims(public(operator))
	c.SystemAccount = public(system)
	token, err := c.Encode(operator)
	if err != nil {
		t.Fatal(err)
	}
	account, err := jwt.NewAccountClaims(public(system)).Encode(operator)
	if err != nil {
		t.Fatal(err)
	}
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		var given atomic.Bool // the server has given up a request
		slow := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			if strings.HasSuffix(q.URL.Path, public(unknown)) {
				<-q.Context().Done()
				given.Store(true)
			} else if strings.HasSuffix(q.URL.Path, public(system)) {
				_, _ = io.WriteString(w, account)
			}
		}))
		defer slow.Close()
		ln := listen(t)
		n := start(t, seat, "A", "a", settings{top: fmt.Sprintf("operator: %s\nresolver: URL(%q)", token, slow.URL+"/")},
			&node{cluster: "B", gateway: ln.Addr().String()})
		far := accept(t, ln)
		far.Send("RS+ %s news\r\nRS+ %[1]s news q 1\r\nPING\r\n", public(unknown))
		far.Await("PONG")
		if given.Load() {
			t.Error("the link has waited for the account")
		}
		n.Stop()
	})
}
