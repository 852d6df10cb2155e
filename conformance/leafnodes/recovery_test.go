package leafnodes

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// patient keeps the regular pings from closing a link.
const patient = systemAccount + "ping_interval: \"1h\"\nping_max: 1000"

func remoteThrough(wires ...*harness.Wire) string {
	var urls []string
	for _, w := range wires {
		urls = append(urls, fmt.Sprintf(`"nats://%s"`, w.Addr))
	}
	return fmt.Sprintf(`{urls: [%s], no_randomize: true, ignore_discovered_servers: true}`, strings.Join(urls, ", "))
}

func healthOf(t *testing.T, s *site, query string) string {
	return fmt.Sprint(harness.Page(t, s.Server, "/healthz?details=1&"+query))
}

func awaitHealth(t *testing.T, s *site, query, text string) {
	t.Helper()
	harness.Poll(t, fmt.Sprintf("the health of %s has %q", s.name, text), func() bool { return strings.Contains(healthOf(t, s, query), text) })
}

// port returns the address for a kind of link.
func (s *site) port(kind string) string {
	if kind == "gateway" {
		return s.gateway
	}
	return s.leaf
}

// dialThrough starts a server whose link to the cluster "far" takes the first wire.
func dialThrough(t *testing.T, kind string, wires ...*harness.Wire) *site {
	p := plan{top: patient, hubs: []string{remoteThrough(wires...)}}
	if kind == "gateway" {
		p = plan{top: patient, cluster: "near", gateway: true, to: []*site{{cluster: "far", gateway: wires[0].Addr}}}
	}
	return open(t, harness.Peregrine, "near", p)
}

func openFar(t *testing.T, name string, ingress *harness.Wire, to ...*site) *site {
	return open(t, harness.Peregrine, name, plan{top: patient, cluster: "far", gateway: true, ingress: ingress.Addr, to: to})
}

func TestRecoveryAtAnotherServer(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"leaf balancer", "leaf host", "gateway balancer", "gateway host"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			kind, fault, _ := strings.Cut(name, " ")
			first := harness.NewWire(t, "", false)
			second := harness.NewWire(t, "", false)
			a := openFar(t, "a", first)
			b := openFar(t, "b", second, a)
			awaitRoutes(t, a, b)
			first.Lead(a.port(kind))
			from := harness.Connect(t, dialThrough(t, kind, first, second).Server)
			to := harness.Connect(t, b.Server)
			harness.Heard(t, from, to)
			if fault == "balancer" {
				first.Lead(b.port(kind))
			} else {
				first.Lead("")
				second.Lead(b.port(kind))
			}
			harness.Subscribe(t, to, "probe.>", "") // so that the requests of Heard take the dead link
			harness.Heard(t, from, to)
			first.Kill()
			harness.Heard(t, from, to)
		})
	}
}

func TestRecoveryFromAHalfOpenLeafLink(t *testing.T) {
	t.Parallel()
	w := harness.NewWire(t, "", false)
	a := openFar(t, "a", w)
	b := openFar(t, "b", w, a)
	awaitRoutes(t, a, b)
	w.Lead(a.leaf)
	worker := harness.Connect(t, dialThrough(t, "leaf", w).Server)
	jobs := harness.Subscribe(t, worker, "jobs", "workers")
	from := harness.Connect(t, a.Server)
	harness.Heard(t, from, worker)
	w.Lead(b.leaf)
	w.CloseNear()
	steady(t, from, "jobs", 50, 50, []*nats.Subscription{jobs})
}

func TestRecoveryOfAQueueGroupWithoutJetStream(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"route", "leaf"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			a := open(t, harness.Peregrine, "a", plan{top: patient, cluster: "c"})
			w := harness.NewWire(t, "", false)
			var lost, sound *site
			if kind == "route" {
				w.Lead(a.route)
				lost = open(t, harness.Peregrine, "b", plan{top: patient, cluster: "c", to: []*site{{cluster: "c", route: w.Addr}}})
				sound = a
				awaitRoutes(t, a, lost)
			} else {
				w.Lead(a.leaf)
				lost = dialThrough(t, kind, w)
				sound = open(t, harness.Peregrine, "b", plan{top: patient, hubs: []string{a.remote("")}})
			}
			from := harness.Connect(t, a.Server)
			var jobs []*nats.Subscription
			for _, worker := range clientsAt(t, []*site{sound, lost}) {
				jobs = append(jobs, harness.Subscribe(t, worker, "jobs", "workers"))
				harness.Heard(t, from, worker)
			}
			w.Drops.Store(true)
			steady(t, from, "jobs", 50, 50, jobs[:1])
		})
	}
}

// Only the leaf node can open another link, and it has nothing to send.
func TestRecoveryOfAnIdleLeafLink(t *testing.T) {
	t.Parallel()
	hub := open(t, harness.Peregrine, "hub", plan{top: patient})
	w := harness.NewWire(t, hub.leaf, false)
	news := harness.Subscribe(t, harness.Connect(t, dialThrough(t, "leaf", w).Server), "news", "")
	harness.Poll(t, "the interest", func() bool { return strings.Contains(fmt.Sprint(harness.Page(t, hub.Server, "/leafz?subs=1")), "news") })
	var bytes int64
	var changed time.Time
	harness.Poll(t, "an idle link", func() bool {
		if now := w.Bytes.Load(); now != bytes {
			bytes = now
			changed = time.Now()
		}
		return time.Since(changed) > 2*time.Second
	})
	w.Lead("")
	w.Kill()
	from := harness.Connect(t, hub.Server)
	harness.Poll(t, "the hub reports the link", func() bool {
		return from.Publish("news", nil) == nil && hub.Log.Count(`Server "near" does not answer`) > 0
	})
	w.Lead(hub.leaf)
	steady(t, from, "news", 1, 1, []*nats.Subscription{news})
}

// One attempt gets no INFO from a gateway, or nothing after the INFO of a hub.
func TestRecoveryFromASilentHandshake(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"leaf", "gateway"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			w := harness.NewWire(t, "", false)
			far := openFar(t, "far", w)
			w.Lead(far.port(kind))
			from := harness.Connect(t, dialThrough(t, kind, w).Server)
			to := harness.Connect(t, far.Server)
			harness.Heard(t, from, to)
			greeter, err := net.Dial("tcp", far.leaf)
			must(err)
			defer greeter.Close()
			info, err := bufio.NewReader(greeter).ReadBytes('\n')
			must(err)
			mute, err := net.Listen("tcp", "127.0.0.1:0")
			must(err)
			defer mute.Close()
			opened := w.Opened.Load()
			w.Move(mute.Addr().String())
			attempt, err := mute.Accept()
			must(err)
			defer attempt.Close()
			if kind == "leaf" {
				_, err = attempt.Write(info)
				must(err)
			}
			harness.Poll(t, "the wire has the attempt", func() bool { return w.Opened.Load() > opened })
			w.Lead(far.port(kind))
			harness.Heard(t, from, to)
		})
	}
}

func TestRecoverySparesThePullsAtAnotherHub(t *testing.T) {
	t.Parallel()
	sound := open(t, harness.Peregrine, "sound", plan{})
	broken := open(t, harness.Peregrine, "broken", plan{})
	w := harness.NewWire(t, broken.leaf, false)
	nc := harness.Connect(t, open(t, harness.Peregrine, "leaf", plan{hubs: []string{sound.remote(""), remoteThrough(w)}}).Server)
	statuses := harness.Subscribe(t, nc, "status.*", "")
	for _, hub := range []*site{sound, broken} {
		subject := "$JS." + hub.name + ".API.CONSUMER.MSG.NEXT.S.C"
		stream := harness.Connect(t, hub.Server)
		harness.Subscribe(t, stream, subject, "")
		harness.Heard(t, nc, stream)
		if err := nc.PublishRequest(subject, "status."+hub.name, nil); err != nil {
			t.Fatal(err)
		}
		harness.Flush(t, nc)
	}
	w.Cut(0)
	m, err := statuses.NextMsg(harness.Patience)
	harness.Flush(t, nc)
	if more, _, _ := statuses.Pending(); err != nil || m.Subject != "status.broken" || more > 0 {
		t.Errorf("got %+v, %v, and %d more", m, err, more)
	}
}

// The link for deliveries is replaced before the consumer's server has seen its end.
func TestRecoveryOfAPullFromAHalfOpenGateway(t *testing.T) {
	t.Parallel()
	const subject = "$JS.near.API.CONSUMER.MSG.NEXT.S.C"
	w := harness.NewWire(t, "", false)
	far := openFar(t, "far", w)
	w.Lead(far.gateway)
	stream := harness.Connect(t, dialThrough(t, "gateway", w).Server)
	consumer := harness.Connect(t, far.Server)
	pulls := harness.Subscribe(t, stream, subject, "")
	statuses := harness.Subscribe(t, consumer, "status", "")
	harness.Heard(t, consumer, stream)
	harness.Heard(t, stream, consumer)
	if err := consumer.PublishRequest(subject, "status", nil); err != nil {
		t.Fatal(err)
	}
	if _, err := pulls.NextMsg(harness.Patience); err != nil {
		t.Fatal(err)
	}
	w.CloseNear()
	if m, err := statuses.NextMsg(harness.Patience); err != nil || m.Header.Get("Status") != "409" {
		t.Errorf("got %+v, %v", m, err)
	}
}

func TestHealthOfGateways(t *testing.T) {
	t.Parallel()
	const query = "gateways-connected=true"
	w := harness.NewWire(t, "", false)
	far := openFar(t, "far", w)
	near := dialThrough(t, "gateway", w)
	awaitHealth(t, near, query, `gateway "far" is not connected`)
	w.Lead(far.gateway)
	from := harness.Connect(t, near.Server)
	to := harness.Connect(t, far.Server)
	harness.Subscribe(t, to, "news", "")
	harness.Heard(t, from, to)
	awaitHealth(t, near, query, "status:ok")
	w.Drops.Store(true)
	if err := from.Publish("news", nil); err != nil {
		t.Fatal(err)
	}
	awaitHealth(t, near, query, `server "far" does not answer`)
	awaitHealth(t, near, "", "status:ok")
}

// A proxy closes connections between a and b, and accepts no new ones.
func TestHealthWithClosedRoutes(t *testing.T) {
	t.Parallel()
	for name, kept := range map[string]int{"all": 0, "some": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := open(t, harness.Peregrine, "a", plan{top: patient, cluster: "c"})
			w := harness.NewWire(t, a.route, false)
			b := open(t, harness.Peregrine, "b", plan{top: patient, cluster: "c", to: []*site{{cluster: "c", route: w.Addr}}})
			awaitRoutes(t, a, b)
			if kept == 0 { // only a third server can tell that both still run
				c := open(t, harness.Peregrine, "c", plan{top: patient, cluster: "c", to: []*site{a, b}})
				harness.Poll(t, "the routes of c", func() bool { return harness.Page(t, c.Server, "/routez")["num_routes"] == 8.0 })
				settled(t, clientsAt(t, []*site{a, b, c}))
			}
			w.Lead("")
			w.Cut(kept)
			for _, s := range []*site{a, b} {
				awaitHealth(t, s, "", "network: cannot")
				reload(t, s.Server, "ping_max: 1000", "ping_max: 1001")
				awaitHealth(t, s, "", "network: cannot")
				awaitHealth(t, s, "js-server-only=true", "status:ok")
			}
			w.Lead(a.route)
			awaitHealth(t, a, "", "status:ok")
			awaitHealth(t, b, "", "status:ok")
		})
	}
}
