package leafnodes

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

func TestDeadLinkIsReplaced(t *testing.T) {
	t.Parallel()
	const top = "ping_max: 1000\nwebsocket { listen: \"127.0.0.1:-1\", no_tls: true }"
	for name, dial := range map[string]func(far *site, w *harness.Wire) plan{
		"leaf node": func(far *site, w *harness.Wire) plan {
			w.Lead(far.leaf)
			return plan{hubs: []string{fmt.Sprintf(`{url: "nats://%s", ignore_discovered_servers: true}`, w.Addr)}}
		},
		"WebSocket": func(far *site, w *harness.Wire) plan {
			w.Lead(far.Await(`Listening for websocket clients on ws://(\S+)$`)[1])
			return plan{hubs: []string{fmt.Sprintf(`{url: "ws://%s", ignore_discovered_servers: true}`, w.Addr)}}
		},
		"gateway": func(far *site, w *harness.Wire) plan {
			w.Lead(far.gateway)
			return plan{cluster: "near", gateway: true, to: []*site{{cluster: far.cluster, gateway: w.Addr}}}
		},
		"route": func(far *site, w *harness.Wire) plan {
			w.Lead(far.route)
			return plan{cluster: far.cluster, gateway: true, to: []*site{{cluster: far.cluster, route: w.Addr}}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := harness.NewWire(t, "", false)
			far := open(t, harness.Peregrine, "far", plan{top: systemAccount + top, cluster: "far", gateway: true, ingress: w.Addr})
			p := dial(far, w)
			p.top = systemAccount + top
			near := open(t, harness.Peregrine, "near", p)
			from, to := harness.Connect(t, near.Server), harness.Connect(t, far.Server)
			harness.Subscribe(t, to, "news", "")
			harness.Heard(t, from, to)
			if name == "route" {
				awaitRoutes(t, near, far)
			}
			w.Kill()
			if err := from.Publish("news", nil); err != nil {
				t.Fatal(err)
			}
			harness.Poll(t, "a verdict", func() bool { // the other server may see the end of the link first
				const verdict = `Replacing a dead connection .* server "(far|near)"`
				return near.Log.Count(verdict)+far.Log.Count(verdict) > 0
			})
			harness.Heard(t, from, to)
		})
	}
}

func TestSilentHubFailsTheHealthOfRemotes(t *testing.T) {
	t.Parallel()
	hub := open(t, harness.Peregrine, "hub", plan{})
	w := harness.NewWire(t, hub.leaf, false)
	remote := fmt.Sprintf(`{url: "nats://%s", ignore_discovered_servers: true}`, w.Addr)
	leaf := open(t, harness.Peregrine, "leaf", plan{hubs: []string{remote}})
	nc := harness.Connect(t, leaf.Server)
	harness.Heard(t, nc, harness.Connect(t, hub.Server))
	w.Drops.Store(true)
	harness.Subscribe(t, nc, "news", "")
	leaf.Await(`Server "hub" does not answer`)
	page := fmt.Sprint(harness.Page(t, leaf.Server, "/healthz?details=1&leaf-remotes-connected=true"))
	if !strings.Contains(page, `"hub"`) {
		t.Error(page)
	}
}

func TestInquiryNeedsTheKeyOfALink(t *testing.T) {
	t.Parallel()
	s := open(t, harness.Peregrine, "s", plan{cluster: "c", gateway: true})
	for _, address := range []string{s.leaf, s.gateway} {
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(harness.Patience))
		fmt.Fprint(c, `CONNECT {"lang":"peregrine-reports","key":""}`+"\r\n")
		// On a busy machine, the time for the login may end first.
		if got, _ := io.ReadAll(c); !regexp.MustCompile(`-ERR '(Unknown Link|Authentication Timeout)'\r\n$`).Match(got) {
			t.Errorf("%s answers %q", address, got)
		}
	}
}

func TestPartialPartitionFailsHealthWithoutJetStream(t *testing.T) {
	t.Parallel()
	const top = systemAccount + "ping_max: 1000"
	a := open(t, harness.Peregrine, "a", plan{top: top, cluster: "c"})
	w := harness.NewWire(t, a.route, false)
	b := open(t, harness.Peregrine, "b", plan{top: top, cluster: "c", to: []*site{{cluster: "c", route: w.Addr}}})
	awaitRoutes(t, a, b)
	c := open(t, harness.Peregrine, "c", plan{top: top, cluster: "c", to: []*site{a, b}})
	settled(t, clientsAt(t, []*site{a, b, c}))
	w.Drops.Store(true)
	harness.Subscribe(t, harness.Connect(t, b.Server), "news", "")
	health := func(s *site) string { return fmt.Sprint(harness.Page(t, s.Server, "/healthz?details=1")) }
	harness.Poll(t, "only the ends fail", func() bool {
		return strings.Contains(health(a), `"b" does not answer`) && strings.Contains(health(b), `"a" does not answer`) &&
			!strings.Contains(health(c), "error")
	})
}

// awaitRoutes waits until two servers have all routes, and exchange reports.
func awaitRoutes(t *testing.T, pair ...*site) {
	for _, s := range pair {
		harness.Poll(t, "the routes of "+s.name, func() bool {
			response, err := http.Get("http://" + s.Await(`Starting http monitor on (\S+)$`)[1] + "/metrics")
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			metrics, _ := io.ReadAll(response.Body) // after an error, the poll goes on
			return strings.Contains(string(metrics), "peregrine_peer_network_fault{") && harness.Page(t, s.Server, "/routez")["num_routes"] == 4.0
		})
	}
}
