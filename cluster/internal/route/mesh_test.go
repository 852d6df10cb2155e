package route

import (
	"math/rand/v2"
	"net/url"
	"testing"
	"time"

	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/wire"
)

// scene returns a world whose servers all have a pool of 3, and have not started.
func scene(t *testing.T, n int, knows func(i, j int) bool) *world {
	w := newWorld(t, rand.New(rand.NewPCG(1, 2)), n, knows)
	for _, s := range w.servers {
		s.o.PoolSize = 3
	}
	return w
}

func (w *world) start() {
	for _, s := range w.servers {
		w.at(time.Duration(w.rng.Int64N(int64(100*time.Millisecond))), s.start)
	}
}

// routes returns the number of routes that a server has.
func (s *simServer) routes() (n int) {
	for _, p := range s.mesh.peers {
		n += len(p.routes())
	}
	return n
}

// Many servers that start at the same time and know one of them close few routes twice, and have one name in the end.
func TestManyAtOnce(t *testing.T) {
	w := scene(t, 20, func(i, j int) bool { return i != j && j == 0 })
	for i, s := range w.servers {
		s.o.Name, s.o.Dynamic = string(rune('A'+i)), true
	}
	w.start()
	w.run(time.Minute)
	w.check("start")
	if n := w.refused[link.DuplicateRoute]; n > 20 {
		t.Errorf("%d duplicate routes", n)
	}
	for _, s := range w.servers {
		if s.mesh.o.Name != "T" {
			t.Errorf("a server is in the cluster %q", s.mesh.o.Name)
		}
	}
}

// One new route joins two clusters of the same name.
func TestClustersJoin(t *testing.T) {
	for _, pool := range []int{0, 3} {
		w := scene(t, 5, func(i, j int) bool { return (i < 3 && j == 0) || (i > 3 && j == 3) })
		for _, s := range w.servers {
			s.o.PoolSize = pool
			if pool == 0 {
				s.o.Accounts = nil
			}
		}
		w.start()
		w.run(20 * time.Second)
		joins := w.servers[2]
		if n := len(joins.mesh.peers); n != 2 {
			t.Fatalf("%d other servers before the clusters join", n)
		}
		o := joins.o
		o.Routes = append(o.Routes, &url.URL{Scheme: "nats", Host: w.servers[3].address})
		joins.carryOut(joins.mesh.Reload(o, nil, false, false, nil))
		w.run(40 * time.Second)
		for _, s := range w.servers {
			if len(s.mesh.peers) != 4 || (pool > 0 && s.routes() != 16) || (pool == 0 && s.routes() != 4) {
				t.Errorf("pool of %d: %s knows %d servers by %d routes", pool, s.name, len(s.mesh.peers), s.routes())
			}
		}
	}
}

// A server without a pool of routes is replaced by one that has a pool: all routes appear, those of single accounts too.
// Before that, nobody tries again and again to open them.
func TestOldServerIsReplaced(t *testing.T) {
	w := scene(t, 3, func(i, j int) bool { return i != j && j == 1 })
	old := w.servers[1]
	old.o.PoolSize = 0
	w.start()
	w.run(10 * time.Second)
	if n := old.routes(); n != 2 {
		t.Errorf("the old server has %d routes", n)
	}
	if n := w.servers[0].routes(); n != 5 {
		t.Errorf("a new server has %d routes", n)
	}
	before := w.dials
	w.run(60 * time.Second)
	if w.dials != before {
		t.Errorf("%d attempts to connect although all servers are connected", w.dials-before)
	}
	old.stop()
	old.o.PoolSize = 3
	w.at(time.Second, old.start)
	w.run(90 * time.Second)
	w.check("after the old server was replaced")
}

// A server that only others have told of is given up after the attempts in the configuration, with longer and longer
// pauses if the configuration says so.
func TestLostServerIsGivenUp(t *testing.T) {
	w := scene(t, 3, func(i, j int) bool { return i != j && j == 0 })
	for _, s := range w.servers {
		s.o.ConnectRetries, s.o.Backoff = 4, true
	}
	w.start()
	w.run(10 * time.Second)
	w.servers[0].stop() // only the other two are left, which have found each other
	w.run(12 * time.Second)
	w.servers[1].o.Routes, w.servers[2].o.Routes = nil, nil
	for _, s := range w.servers[1:] {
		s.carryOut(s.mesh.Reload(s.o, nil, false, false, nil))
	}
	w.run(100 * time.Second)
	w.servers[2].stop()
	before, since := w.dials, w.now
	last := since
	for w.now < since+10*time.Minute {
		n := w.dials
		w.run(w.now + time.Second)
		if w.dials > n {
			last = w.now
		}
	}
	// Each of up to 4 routes that the remaining server has dialled is tried 5 times, with pauses of 1, 2, 4 and 8 seconds.
	if n := w.dials - before; n%5 != 0 || n > 20 {
		t.Errorf("%d attempts", n)
	}
	if pause := last - since; w.dials > before && (pause < 15*time.Second || pause > 20*time.Second) {
		t.Errorf("the last attempt was after %v", pause)
	}
}

// A route that a reload has removed from the configuration is not opened again when its server returns.
func TestRemovedRoute(t *testing.T) {
	w := scene(t, 2, func(i, j int) bool { return i == 0 && j == 1 })
	w.start()
	w.run(10 * time.Second)
	w.check("start")
	from, to := w.servers[0], w.servers[1]
	from.o.Routes = nil
	from.carryOut(from.mesh.Reload(from.o, nil, false, false, nil))
	to.stop()
	w.run(12 * time.Second)
	to.start()
	before := w.dials
	w.run(60 * time.Second)
	if w.dials != before || from.routes() != 0 {
		t.Errorf("%d attempts to connect, %d routes", w.dials-before, from.routes())
	}
}

// The next route of a pool is opened when the other server has answered on the one before, and not because of an earlier PONG.
func TestEarlyPong(t *testing.T) {
	u := &url.URL{Scheme: "nats", Host: "127.0.0.1:1"}
	m := NewMesh(MeshOptions{Self: wire.RouteInfo{ServerInfo: wire.ServerInfo{ID: "NA", Name: "a"}}, Name: "c", PoolSize: 3,
		Routes: []*url.URL{u}}, 1)
	dials := func(out []Effect) (n int) {
		for _, e := range out {
			if e.Do == Connect {
				n++
			}
		}
		return n
	}
	out := m.Start(nil)
	if n := dials(out); n != 1 {
		t.Fatalf("%d attempts at the start", n)
	}
	m.Opened(1, out[0].Dial, "127.0.0.1", nil)
	if out := m.Pong(1, nil); len(out) > 0 {
		t.Errorf("an early PONG has the effects %v", out)
	}
	info := wire.RouteInfo{ID: "NB", Name: "b", Port: 1, Cluster: "c", PoolSize: 3}
	line := info.Line()
	if out := m.Info(1, line[len("INFO "):], nil); dials(out) != 0 {
		t.Error("the second route is opened before the first one is confirmed")
	}
	if n := dials(m.Pong(1, nil)); n != 1 {
		t.Errorf("%d attempts after the PONG", n)
	}
}

// However large the pool is, a server with a wrong password tries one route at a time, about once a second.
func TestWrongPassword(t *testing.T) {
	w := scene(t, 2, func(i, j int) bool { return i == 0 && j == 1 })
	for _, s := range w.servers {
		s.o.PoolSize, s.o.User, s.o.Password = 50, "u", s.name
	}
	w.start()
	w.run(30 * time.Second)
	if n := w.refused[link.AuthenticationFailure]; n < 20 || n > 70 { // the system account has a route of its own
		t.Errorf("%d refused logins in 30 seconds", n)
	}
	from := w.servers[0]
	from.o.Routes[0].User = url.UserPassword("u", w.servers[1].o.Password)
	from.carryOut(from.mesh.Reload(from.o, nil, false, false, nil))
	w.run(60 * time.Second)
	w.check("with the right password")
}

// An account that a reload gives a route of its own has it as soon as both servers want it, whichever is first. It loses it in the same
// way.
func TestAccountRoutesFollowReloads(t *testing.T) {
	for _, order := range [][2]int{{0, 1}, {1, 0}} {
		w := scene(t, 2, func(i, j int) bool { return i == 0 && j == 1 })
		w.start()
		w.run(10 * time.Second)
		for round, accounts := range [][]string{{"$SYS", "A"}, {"$SYS"}} {
			for _, i := range order {
				s := w.servers[i]
				s.o.Accounts = accounts
				s.carryOut(s.mesh.Reload(s.o, nil, true, false, nil))
				w.run(w.now + 5*time.Second)
			}
			for _, s := range w.servers {
				if n := s.routes(); n != 3+len(accounts) {
					t.Errorf("round %d: %d routes, the accounts %q have their own", round, n, accounts)
				}
			}
		}
	}
}

// A reload closes the routes of a URL that is gone. They come back if another URL leads to the server.
func TestReloadClosesRemovedRoutes(t *testing.T) {
	w := scene(t, 2, func(i, j int) bool { return i == 0 && j == 1 })
	w.start()
	w.run(10 * time.Second)
	from := w.servers[0]
	reload := func(routes ...*url.URL) (closed int) {
		from.o.Routes = routes
		out := from.mesh.Reload(from.o, nil, false, false, nil)
		for _, e := range out {
			if e.Do == Refuse {
				closed++
			}
		}
		from.carryOut(out)
		return closed
	}
	all, u := from.routes(), *from.o.Routes[0]
	if closed := reload(new(u)); closed != 0 {
		t.Errorf("the same URL closes %d routes", closed)
	}
	u.User = url.UserPassword("other", "login")
	if closed := reload(&u); closed != all {
		t.Errorf("another login closes %d of %d routes", closed, all)
	}
	w.run(20 * time.Second)
	w.check("with another login")
	reload()
	w.run(30 * time.Second)
	if from.routes() != 0 {
		t.Errorf("%d routes without a URL", from.routes())
	}
}

// A connection that opens after a reload was not there to be closed by it.
func TestDialWithAnOutdatedLoginIsGivenUp(t *testing.T) {
	o := MeshOptions{Name: "c", PoolSize: 3, User: "r", Password: "one"}
	m := NewMesh(o, 1)
	d := m.discover(&wire.RouteInfo{ID: "other", IP: "nats-route://127.0.0.1:1/", AuthRequired: true, PoolSize: 3}, false, nil)[0].Dial
	o.Password = "two"
	m.Reload(o, nil, false, false, nil)
	if got := m.Opened(1000, d, "127.0.0.1:1", nil); len(got) != 1 || got[0].Do != Refuse || len(m.dialling) > 0 {
		t.Errorf("effects %+v, attempts %v", got, m.dialling)
	}
}
