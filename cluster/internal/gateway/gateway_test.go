package gateway

import (
	"net/url"
	"slices"
	"testing"
	"time"

	"peregrine/cluster/internal/link"
	"peregrine/internal/delivery"
)

func address(t *testing.T, text string) *url.URL {
	t.Helper()
	u, err := url.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return u
}

// A cluster in the configuration keeps its addresses there, and follows what its servers tell.
func TestNeighbourAddresses(t *testing.T) {
	all := make(neighbours)
	all.configure([]*Remote{{Name: "B",
		URLs: []*url.URL{address(t, "nats://u:p@b.example:1"), address(t, "nats://10.0.0.1:1"), address(t, "nats://noport")}}})
	b := all["B"]
	if want := []string{"b.example:1", "10.0.0.1:1"}; !slices.Equal(b.urls, want) {
		t.Errorf("addresses %v, want %v", b.urls, want)
	}
	b.replace([]string{"10.0.0.2:1", "b.example:1"})
	if want := []string{"b.example:1", "10.0.0.1:1", "10.0.0.2:1"}; !slices.Equal(b.urls, want) {
		t.Errorf("addresses %v, want %v", b.urls, want)
	}
	b.replace([]string{"10.0.0.3:1"})
	if slices.Contains(b.urls, "10.0.0.2:1") || !slices.Contains(b.urls, "10.0.0.3:1") {
		t.Errorf("addresses %v, after the cluster has told others", b.urls)
	}
	if host := b.hostOf("10.0.0.3:1"); host != "b.example" {
		t.Errorf("the certificate at an address must be for %q", host)
	}
	if user := b.userOf("10.0.0.3:1").Username(); user != "u" {
		t.Errorf("user %q at an address that the cluster has told", user)
	}
	many := make([]string, 2*addressesMax)
	for i := range many {
		many[i] = time.Duration(i).String() + ":1"
	}
	b.learn(many)
	if len(b.urls) != addressesMax {
		t.Errorf("%d addresses", len(b.urls))
	}
}

// A cluster that only others have told of is given up after the attempts in the configuration, unless its servers are
// connected with this one.
func TestNeighbourAttempts(t *testing.T) {
	all := make(neighbours)
	if all.discover("C", nil) || len(all) > 0 {
		t.Error("a cluster without an address counts")
	}
	if !all.discover("C", []string{"c:1"}) || all.discover("C", []string{"c:2"}) {
		t.Error("a cluster is new once")
	}
	c := all["C"]
	for attempt := range 3 {
		if _, ok := c.failed(2, false); ok != (attempt < 2) {
			t.Errorf("after attempt %d there is another one: %t", attempt+1, ok)
		}
	}
	c.in = 1
	if _, ok := c.failed(2, false); !ok {
		t.Error("a cluster that is connected with this one is given up")
	}
	c.attempts = 0
	var waits []time.Duration
	for range 7 {
		wait, _ := c.failed(0, true)
		waits = append(waits, wait/time.Second)
	}
	if want := []time.Duration{1, 2, 4, 8, 16, 30, 30}; !slices.Equal(waits, want) {
		t.Errorf("pauses of %v seconds, want %v", waits, want)
	}
	all.configure([]*Remote{{Name: "C", URLs: []*url.URL{address(t, "nats://c:1")}}})
	c.attempts = 100
	if c.kind() != "explicit" {
		t.Errorf("kind %q", c.kind())
	}
	if _, ok := c.failed(0, false); !ok {
		t.Error("a cluster in the configuration is given up")
	}
}

// An answer takes the link to another cluster only after its handshake. Until then, another way is tried.
func TestNoAnswerDuringHandshake(t *testing.T) {
	g := &Gateways{mesh: NewMesh(&Options{Name: "A"}, 1)}
	g.conns.Init()
	g.mesh.neighbours.configure([]*Remote{{Name: "B", URLs: []*url.URL{address(t, "nats://b:1")}}})
	d := &dialect{g: g}
	l := link.Detached(linkKind)
	g.conns.Add(7, l, d)
	if !g.mesh.Register("B", 7) {
		t.Fatal("the link is not registered")
	}
	cluster := []byte(delivery.NodeHash("B"))
	if g.linkTo(cluster) != nil {
		t.Error("a link in its handshake carries answers")
	}
	d.joined.Store(&session{name: "B"})
	if g.linkTo(cluster) != l {
		t.Error("a link that is ready carries no answers")
	}
}

// While an attempt to connect to a cluster lasts, its servers may come and others may tell of it: there is no second attempt, and one link
// in the end.
func TestOneAttemptAtATime(t *testing.T) {
	m := NewMesh(&Options{Name: "A", Self: Info{URL: "a:1"}}, 1)
	dials := func(out []Effect) (n int) {
		for _, e := range out {
			if e.Do == Connect {
				n++
			}
		}
		return n
	}
	if n := dials(m.Discover("B", []string{"b:1"}, "", nil)); n != 1 {
		t.Fatalf("%d attempts after the first news", n)
	}
	other := &Info{Gateway: "B", URLs: []string{"b:1", "b:2"}}
	if n := dials(m.Inbound(1, other, "", nil)) + dials(m.Discover("B", []string{"b:3"}, "", nil)); n != 0 {
		t.Errorf("%d more attempts", n)
	}
	if !m.Register("B", 2) || m.Register("B", 3) {
		t.Error("there is not exactly one link")
	}
	if n := dials(m.Inbound(4, other, "", nil)); n != 0 {
		t.Errorf("%d attempts although there is a link", n)
	}
}
