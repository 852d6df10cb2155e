package route

import (
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/internal/testworld/seeds"
)

// The servers of these worlds run no JetStream.
func TestServerCountCountsTheServersBehindAName(t *testing.T) {
	check := func(running int, want peers.ServerCount, addresses func(all []*simServer) []string) {
		t.Helper()
		w := named(t, rand.New(rand.NewPCG(1, 2)), 5, 5)
		w.servers[1].second = "127.0.0.2:1"
		w.always(addresses(w.servers)...)
		for _, s := range w.servers[:running] {
			s.start()
		}
		w.run(10 * time.Second)
		if got, _ := w.servers[0].mesh.countServers(10 * time.Second); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	check(2, peers.ServerCount{Configured: 5, Routed: 2, WithoutJetStream: 1}, func(all []*simServer) []string {
		return []string{all[0].address, all[1].address, all[2].address, all[3].address, all[4].address}
	})
	check(2, peers.ServerCount{Configured: 2, Routed: 2, WithoutJetStream: 1}, func(all []*simServer) []string {
		return []string{all[0].address, all[1].address, all[1].second, "[::1]:1", "[::2]:1"}
	})
	check(3, peers.ServerCount{Configured: 2, Routed: 3, WithoutJetStream: 2, Unlisted: 1}, func(all []*simServer) []string {
		return []string{all[0].address, all[1].address}
	})
}

// Three servers wait for all six addresses, however long that takes. The other three may be cut off from them.
func TestServerCountKeepsAddressesThatNeverAnswer(t *testing.T) {
	w := named(t, rand.New(rand.NewPCG(1, 2)), 6, 6)
	var addresses []string
	for _, s := range w.servers {
		addresses = append(addresses, s.address)
	}
	w.always(addresses...)
	for _, s := range w.servers[:3] {
		s.start()
	}
	w.run(addressPatience)
	for _, s := range w.servers[:3] {
		if c, silent := s.mesh.countServers(addressPatience - 1); c.Configured != 6 || silent != nil {
			t.Errorf("early: %+v without %v", c, silent)
		}
		if c, silent := s.mesh.countServers(addressPatience); c.Configured != 6 ||
			!slices.Equal(silent, slices.Sorted(slices.Values(addresses[3:]))) {
			t.Errorf("late: %+v without %v", c, silent)
		}
	}
}

// A listed server is known as such, whichever side has dialled the route that stays.
func TestServerCountKnowsTheListedServers(t *testing.T) {
	seeds.Each(t, 50, func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 2))
		w := newWorld(t, rng, 4, func(_, to int) bool { return to < 3 })
		for _, s := range w.servers {
			w.at(time.Duration(rng.Int64N(int64(3*time.Second))), s.start)
		}
		w.run(time.Minute)
		for _, s := range w.servers[:3] {
			if c, _ := s.mesh.countServers(time.Minute); c != (peers.ServerCount{Configured: 3, Routed: 4, WithoutJetStream: 3, Unlisted: 1}) {
				t.Fatalf("%+v", c)
			}
		}
	})
}

func TestServerCountKnowsAServerWhoseRoutesLeadToItself(t *testing.T) {
	w := scene(t, 4, func(from, to int) bool { return (from == to && from != 1) || (from == 2 && to == 3) })
	for _, s := range w.servers[:3] {
		s.start()
	}
	w.run(time.Second)
	for i, want := range []bool{true, false, false} { // the second has no route, and the third misses a server
		if c, _ := w.servers[i].mesh.countServers(time.Second); c.OnlyItself != want {
			t.Errorf("server %d: %+v", i, c)
		}
	}
}

func TestInstallationCountsAStaleNameThatLeadsToItself(t *testing.T) {
	w := named(t, rand.New(rand.NewPCG(1, 2)), 2, 0)
	a := w.servers[0]
	a.o.Self.Installation = "shop"
	a.o.Routes = []*url.URL{{Host: "n0:1"}, {Host: "n1:1"}, {Host: "n2:1"}}
	w.records = map[string]string{"n0:1": a.address, "n1:1": w.servers[1].address, "n2:1": a.address}
	w.start()
	w.run(time.Minute)
	if c, _ := a.mesh.countServers(time.Minute); c.Configured != 3 {
		t.Errorf("%+v", c)
	}
}

func TestPodCountsItselfOnceBeforeItsNameResolves(t *testing.T) {
	w := named(t, rand.New(rand.NewPCG(1, 2)), 2, 0)
	a := w.servers[0]
	a.o.Self.Name = "east-nats-0"
	a.o.Routes = []*url.URL{{Host: "nats-0.nats-headless:1"}, {Host: "nats-1.nats-headless:1"}, {Host: "nats-2.nats-headless:1"}}
	w.records = map[string]string{"nats-1.nats-headless:1": w.servers[1].address}
	w.always()
	w.start()
	w.run(time.Minute)
	if c, _ := a.mesh.countServers(time.Minute); c.Configured != 3 {
		t.Errorf("%+v", c)
	}
}

func TestServerCountCountsTwoNamesOfAServerOnce(t *testing.T) {
	w := named(t, rand.New(rand.NewPCG(1, 2)), 2, 0)
	a, b := w.servers[0], w.servers[1]
	a.o.Routes = []*url.URL{{Host: "n0:1"}, {Host: "n1:1"}, {Host: "alias:1"}, {Host: b.address}}
	w.records = map[string]string{"n0:1": a.address, "n1:1": b.address, "alias:1": b.address}
	w.start()
	w.run(time.Minute)
	if c, _ := a.mesh.countServers(time.Minute); c.Configured != 2 {
		t.Errorf("%+v", c)
	}
}

func TestRoutesOfTheChartAreRecognized(t *testing.T) {
	for hosts, want := range map[string]bool{
		"nats-0.nats-headless nats-1.nats-headless nats-2.nats-headless":      true,
		"a-b-0.a-b-headless.shop.svc.local a-b-1.a-b-headless.shop.svc.local": true,
		"nats-0.nats-headless nats-2.nats-headless":                           false,
		"nats-0.example.com nats-1.example.com nats-2.example.com":            false,
		"nats-0.nats-headless": false,
	} {
		var o MeshOptions
		for host := range strings.FieldsSeq(hosts) {
			o.Routes = append(o.Routes, &url.URL{Host: host + ":6222"})
		}
		if listsChartPods(o.Routes) != want {
			t.Errorf("%s: want %t", hosts, want)
		}
	}
}
