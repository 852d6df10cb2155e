package route

import (
	"math/rand/v2"
	"net/url"
	"slices"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
)

// An address that leads back to this server is dialled again only if another server has answered there before.
func TestAddressOfALoadBalancer(t *testing.T) {
	connects := func(e Effect) bool { return e.Do == Connect }
	for _, answered := range []string{"", "B"} {
		o := MeshOptions{Routes: []*url.URL{{Host: "127.0.0.9:6222"}}}
		o.Self.ID = "A"
		m := NewMesh(o, 1)
		effects := m.Start(nil)
		d := effects[slices.IndexFunc(effects, connects)].Dial
		m.answered(d, answered)
		m.Opened(1, d, "127.0.0.9", nil)
		m.Info(1, []byte(`{"server_id":"A"}`), nil)
		if again := slices.ContainsFunc(m.Closed(1, nil), connects); again != (answered != "") {
			t.Errorf("after an answer of %q: dialled again: %v", answered, again)
		}
	}
}

const balancerAddress = "127.0.0.200:6222"

func TestMeshConvergesBehindALoadBalancer(t *testing.T) {
	seeds.Each(t, 100, func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 3))
		w := newWorld(t, rng, 2+rng.IntN(4), func(_, _ int) bool { return false })
		w.balance = func() *simServer {
			if seed%2 == 0 {
				return w.servers[w.dials%len(w.servers)]
			}
			return w.servers[rng.IntN(len(w.servers))]
		}
		for _, s := range w.servers {
			s.o.Routes = []*url.URL{{Host: balancerAddress}}
			s.o.ConnectRetries = 0
			w.at(time.Duration(rng.Int64N(int64(5*time.Second))), s.start)
		}
		for _, when := range []string{"start", "restart"} {
			w.run(w.now + 5*time.Minute)
			w.check(when)
			if len(w.events) > 0 {
				t.Errorf("%s: the search goes on", when)
			}
			w.servers[0].stop()
			w.at(time.Duration(rng.Int64N(int64(2*time.Minute))), w.servers[0].start)
		}
	})
}
