package route

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"testing"
	"time"

	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/wire"
	"peregrine/codec"
	"peregrine/internal/testworld/seeds"
)

// world runs the meshes of several servers in virtual time. Its network delivers the bytes of a connection in
// order, after a random delay.
type world struct {
	t       *testing.T
	rng     *rand.Rand
	now     time.Duration
	events  events
	order   int
	servers []*simServer
	nextID  link.ID
	steps   int
	dials   int // attempts to connect
	refused map[link.Reason]int
	balance func() *simServer // chooses the server behind balancerAddress
	simNames
}

type simServer struct {
	w       *world
	name    string
	address string
	second  string // a further address; "": none
	o       MeshOptions
	mesh    *Mesh // nil: the server is down
	life    int   // number of starts
	ends    map[link.ID]*simEnd
	cut     map[*simServer]bool // servers that cannot be reached
	simOutside
}

// simEnd is one end of a connection.
type simEnd struct {
	of      *simServer
	id      link.ID
	other   *simEnd
	parser  codec.LinkParser
	waiting []byte
	held    bool
	closed  bool
	joined  *Joined
	latest  time.Duration // when the last bytes arrive
	simRules
}

type event struct {
	at    time.Duration
	order int
	do    func()
}

type events []event

func (e events) Len() int { return len(e) }
func (e events) Less(i, j int) bool {
	return e[i].at < e[j].at || (e[i].at == e[j].at && e[i].order < e[j].order)
}
func (e events) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e *events) Push(x any)   { *e = append(*e, x.(event)) }
func (e *events) Pop() any {
	last := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return last
}

func (w *world) at(after time.Duration, do func()) {
	w.order++
	heap.Push(&w.events, event{w.now + after, w.order, do})
}

func (w *world) run(until time.Duration) {
	for len(w.events) > 0 && w.events[0].at <= until {
		e := heap.Pop(&w.events).(event)
		w.now = e.at
		e.do()
		if w.steps++; w.steps > 2_000_000 {
			w.t.Fatal("the servers never come to rest")
		}
	}
	w.now = until
}

func (w *world) delay() time.Duration {
	return time.Duration(w.rng.Int64N(int64(5*time.Millisecond))) + 1
}

func (s *simServer) start() {
	s.life++
	s.o.Self.ID = fmt.Sprintf("N%s%d", s.name, s.life)
	s.ends = make(map[link.ID]*simEnd)
	s.mesh = NewMesh(s.o, s.w.rng.Uint64())
	s.carryOut(s.mesh.Start(nil))
	s.startOutside()
}

func (s *simServer) stop() {
	if s.mesh == nil {
		return
	}
	s.mesh, s.gates = nil, nil
	for _, e := range s.all() {
		e.close()
	}
}

// all returns the ends of the server's connections in order.
func (s *simServer) all() (all []*simEnd) {
	for _, e := range s.ends {
		all = append(all, e)
	}
	slices.SortFunc(all, func(a, b *simEnd) int { return int(a.id) - int(b.id) })
	return all
}

func (s *simServer) carryOut(out []Effect) {
	for _, e := range out {
		if e.Do == Connect {
			life := s.life
			s.w.at(e.After+s.w.delay(), func() { s.dial(e.Dial, life) })
			continue
		}
		if e.Do == lookUp {
			s.lookup(e.Text, e.After)
			continue
		}
		if e.Do == reviewLater {
			s.reviewLater(e.After)
			continue
		}
		s.tellOutside(&e)
		end := s.ends[e.Link]
		if end == nil || end.closed {
			continue
		}
		switch e.Do {
		case Send:
			end.send(e.Bytes)
		case Refuse:
			s.w.refused[e.Reason]++
			end.close()
		case Join:
			end.joined = e.Route
			end.ready(kind, joinedRoute(e.Route))
		case Hold:
			end.held = true
		case Release:
			end.held = false
			end.read()
		}
	}
}

func (s *simServer) dial(d *Dial, life int) {
	if s.mesh == nil || s.life != life || !s.mesh.Wanted(d) {
		return
	}
	s.w.dials++
	target := d.target()
	d.forwarded = target == balancerAddress
	if d.forwarded {
		target = s.w.balance().address
	}
	for _, to := range s.w.servers {
		if (to.address != target && to.second != target) || to.mesh == nil || s.cut[to] {
			continue
		}
		a, b := s.connect(to, codec.Route)
		s.carryOut(s.mesh.Opened(a.id, d, "127.0.0.1", nil))
		to.carryOut(to.mesh.Opened(b.id, nil, "127.0.0.1", nil))
		return
	}
	s.carryOut(s.mesh.Failed(d, nil))
}

// connect returns the two ends of a new connection.
func (s *simServer) connect(to *simServer, as codec.Dialect) (a, b *simEnd) {
	s.w.nextID += 2
	a, b = &simEnd{of: s, id: s.w.nextID}, &simEnd{of: to, id: s.w.nextID + 1}
	a.other, b.other = b, a
	a.parser.Dialect, b.parser.Dialect = as, as
	s.ends[a.id], to.ends[b.id] = a, b
	return a, b
}

func (e *simEnd) send(b []byte) {
	o := e.other
	o.latest = max(o.latest, e.of.w.now+e.of.w.delay())
	e.of.w.at(o.latest-e.of.w.now, func() {
		if !o.closed {
			o.waiting = append(o.waiting, b...)
			o.read()
		}
	})
}

// close ends this end now, and the other one when it has read everything.
func (e *simEnd) close() {
	if e.closed {
		return
	}
	e.closed = true
	delete(e.of.ends, e.id)
	o := e.other
	o.latest = max(o.latest, e.of.w.now+e.of.w.delay())
	e.of.w.at(o.latest-e.of.w.now, o.close)
	e.closeOutside()
	if e.parser.Dialect != codec.Route {
		return
	}
	if m := e.of.mesh; m != nil {
		e.of.w.at(0, func() {
			if e.of.mesh == m {
				e.of.carryOut(m.Closed(e.id, nil))
			}
		})
	}
}

func (e *simEnd) read() {
	var f codec.LinkFrame
	for !e.held && !e.closed && e.of.mesh != nil {
		n, err := e.parser.Next(e.waiting, &f)
		if err != nil {
			e.of.w.t.Fatalf("%s: %v", e.of.name, err)
		}
		if n == 0 {
			return
		}
		e.waiting = e.waiting[n:]
		m := e.of.mesh
		switch f.Verb {
		case codec.LinkSub, codec.LinkUnsub:
			e.hear(&f)
			continue
		}
		if e.parser.Dialect != codec.Route {
			e.readOutside(&f)
			continue
		}
		switch f.Verb {
		case codec.LinkConnect:
			e.of.carryOut(m.Connect(e.id, f.Arg, nil, nil))
		case codec.LinkInfo:
			e.of.carryOut(m.Info(e.id, f.Arg, nil))
		case codec.LinkPing:
			e.send([]byte("PONG\r\n"))
		case codec.LinkPong:
			e.of.carryOut(m.Pong(e.id, nil))
		}
	}
}

// check expects that each pair of servers has exactly one whole pool, with the same places at both ends.
func (w *world) check(when string) {
	w.t.Helper()
	for i, a := range w.servers {
		for _, b := range w.servers[i+1:] {
			if a.mesh == nil || b.mesh == nil || a.o.Name != b.o.Name {
				continue
			}
			seen := make(map[string]int)
			for _, e := range a.ends {
				if e.other.of != b || e.parser.Dialect != codec.Route {
					continue
				}
				if e.joined == nil || e.other.joined == nil {
					w.t.Errorf("%s: %s and %s have a connection that is no route", when, a.name, b.name)
					continue
				}
				if x, y := e.joined, e.other.joined; (x.slot != y.slot && x.Account == "") || x.Account != y.Account {
					w.t.Errorf("%s: %s has a route at %d %q, %s at %d %q", when, a.name, x.slot, x.Account, b.name, y.slot, y.Account)
				}
				if e.joined.Account != "" {
					seen[e.joined.Account]++
				} else {
					seen[fmt.Sprint(e.joined.slot)]++
				}
			}
			if len(seen) != max(a.o.PoolSize, b.o.PoolSize)+1 {
				w.t.Errorf("%s: %s and %s have the routes %v", when, a.name, b.name, seen)
			}
			for place, n := range seen {
				if n != 1 {
					w.t.Errorf("%s: %s and %s have %d routes at %s", when, a.name, b.name, n, place)
				}
			}
		}
	}
}

func newWorld(t *testing.T, rng *rand.Rand, n int, knows func(i, j int) bool) *world {
	w := &world{t: t, rng: rng, refused: map[link.Reason]int{}}
	for i := range n {
		s := &simServer{w: w, name: string(rune('a' + i)), address: fmt.Sprintf("127.0.0.1:%d", 100+i), cut: map[*simServer]bool{}}
		s.o = MeshOptions{
			Self: wire.RouteInfo{ServerInfo: wire.ServerInfo{Name: s.name, Host: "127.0.0.1", Port: 100 + i, Headers: true}}, Name: "town",
			PoolSize: 1 + rng.IntN(4), Accounts: []string{"$SYS"}, ConnectRetries: 1000,
		}
		for j := range n {
			if knows(i, j) {
				s.o.Routes = append(s.o.Routes, &url.URL{Scheme: "nats", Host: fmt.Sprintf("127.0.0.1:%d", 100+j)})
			}
		}
		w.servers = append(w.servers, s)
	}
	return w
}

// Servers that start, stop and come back in any order end with all routes, and each of them once.
func TestMeshConverges(t *testing.T) {
	seeds.Each(t, 200, meshConverges)
}

func meshConverges(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 1))
	{
		n := 2 + rng.IntN(4)
		kind := rng.IntN(3)
		w := newWorld(t, rng, n, func(i, j int) bool {
			switch kind {
			case 0: // all know the first
				return j == 0
			case 1: // all know all, and themselves
				return true
			}
			return i != j && (j == 0 || j == i-1)
		})
		for _, s := range w.servers {
			w.at(time.Duration(rng.Int64N(int64(time.Second))), s.start)
		}
		w.run(20 * time.Second)
		w.check(fmt.Sprintf("seed %d, start", seed))
		for range 5 {
			s := w.servers[rng.IntN(n)]
			w.at(w.delay(), s.stop)
			w.at(time.Duration(rng.Int64N(int64(4*time.Second)))+10*time.Millisecond, func() {
				if s.mesh == nil {
					s.start()
				}
			})
			for range rng.IntN(4) { // connections break
				x := w.servers[rng.IntN(n)]
				w.at(time.Duration(rng.Int64N(int64(2*time.Second))), func() {
					if all := x.all(); len(all) > 0 {
						all[rng.IntN(len(all))].close()
					}
				})
			}
			w.run(w.now + time.Duration(rng.Int64N(int64(8*time.Second))))
		}
		w.run(w.now + 60*time.Second)
		w.check(fmt.Sprintf("seed %d, end", seed))
	}
}
