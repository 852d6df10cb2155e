package route

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"testing"
	"time"

	"peregrine/cluster/internal/gateway"
	"peregrine/cluster/internal/leaf"
	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/wire"
	"peregrine/codec"
	"peregrine/internal/delivery"
	"peregrine/internal/testworld/seeds"
)

// The simulation of sim_test.go with several clusters and leaf nodes. Decisions, interest and the way of messages
// follow the product's rules: Mesh, gateway.Mesh, and Weight and Passes of the dialects.

// simOutside is what a server has for other clusters and for its hub.
type simOutside struct {
	gateways gateway.Options
	gates    *gateway.Mesh // nil: the server is down, or has no links to other clusters
	hubs     []*simServer  // whose leaf node the server is
	wants    bool          // a client has subscribed
	interest link.Entry    // in the only subject
}

// simRules is a link as the dialects see it.
type simRules struct {
	to      string     // the cluster that this end has dialled
	link    *link.Link // nil: the handshake is not over
	dialect link.Dialect
	wants   bool // the other server has told its interest
}

var simInterest = link.Interest{Subject: "news"}

func joinedRoute(j *Joined) link.Dialect {
	t := &dialect{r: new(Routes)}
	t.r.imports.Store(newRule(nil))
	t.r.exports.Store(newRule(nil))
	t.joined.Store(j)
	return t
}

func (s *simServer) startOutside() {
	s.interest = link.Entry{}
	if s.wants {
		s.interest.Own = 1
	}
	if s.gateways.Name != "" {
		s.gateways.Self.ID = s.o.Self.ID
		s.gates = gateway.NewMesh(&s.gateways, s.w.rng.Uint64())
		s.outside((*gateway.Mesh).Start)
	}
	s.dialHub(s.life)
}

// outside gives an event to the mesh of gateways and carries out the effects.
func (s *simServer) outside(event func(m *gateway.Mesh, out []gateway.Effect) []gateway.Effect) {
	if s.gates == nil {
		return
	}
	for _, e := range event(s.gates, nil) {
		switch e.Do {
		case gateway.Connect:
			life := s.life
			s.w.at(e.After+s.w.delay(), func() { s.dialCluster(e.Text, life) })
		case gateway.Send:
			if end := s.ends[e.Link]; end != nil {
				end.send(e.Bytes)
			}
		case gateway.Broadcast:
			s.carryOut(s.mesh.Tell(e.Bytes, nil))
		}
	}
}

// tellOutside passes on what the servers of the cluster have told about gateways.
func (s *simServer) tellOutside(e *Effect) {
	switch e.Do {
	case Neighbour:
		s.outside(func(m *gateway.Mesh, out []gateway.Effect) []gateway.Effect {
			return m.Discover(e.Text, e.URLs, e.Login, out)
		})
	case URLs:
		var urls []string
		for _, p := range s.mesh.Peers() {
			urls = append(urls, p.GatewayURL)
		}
		s.outside(func(m *gateway.Mesh, out []gateway.Effect) []gateway.Effect { return m.Members(urls, out) })
	}
}

func (s *simServer) dialCluster(name string, life int) {
	if s.gates == nil || s.life != life {
		return
	}
	for _, address := range s.gates.Addresses(name, s.w.rng) {
		for _, to := range s.w.servers {
			if to.gates != nil && to.gateways.Self.URL == address && !s.cut[to] {
				a, b := s.connect(to, codec.Gateway)
				a.to = name
				i := to.gates.Info()
				b.send(i.Line())
				return
			}
		}
	}
	s.outside(func(m *gateway.Mesh, out []gateway.Effect) []gateway.Effect { return m.Failed(name, out) })
}

// dialHub connects to a hub, and tries again until there is one.
func (s *simServer) dialHub(life int) {
	if len(s.hubs) == 0 || s.mesh == nil || s.life != life {
		return
	}
	hub := s.hubs[s.w.rng.IntN(len(s.hubs))]
	if hub.mesh == nil || s.cut[hub] {
		s.w.at(time.Second, func() { s.dialHub(life) })
		return
	}
	a, b := s.connect(hub, codec.LeafNode)
	a.parser.OneAccount, b.parser.OneAccount = true, true
	b.ready(leaf.Simulated(true))
	b.link.Relays = false
	a.ready(leaf.Simulated(false))
}

// readOutside handles a line between clusters that is not about interest.
func (e *simEnd) readOutside(f *codec.LinkFrame) {
	s := e.of
	if f.Verb != codec.LinkInfo {
		return
	}
	var i gateway.Info
	if err := json.Unmarshal(f.Arg, &i); err != nil {
		s.w.t.Fatal(err)
	}
	switch {
	case e.to == "" && e.link == nil: // the other server has dialled
		e.ready(gateway.Simulated(false))
		s.outside(func(m *gateway.Mesh, out []gateway.Effect) []gateway.Effect { return m.Inbound(e.id, &i, "", out) })
	case e.to == "" || i.Command == gateway.CommandGossip:
		s.outside(func(m *gateway.Mesh, out []gateway.Effect) []gateway.Effect {
			return m.Discover(i.Gateway, i.URLs, i.Login, out)
		})
	default:
		if e.link == nil {
			if !s.gates.Register(e.to, e.id) {
				e.close()
				return
			}
			own := s.gates.Info()
			e.send(own.Line())
			e.ready(gateway.Simulated(true))
		}
		s.outside(func(m *gateway.Mesh, out []gateway.Effect) []gateway.Effect { return m.Renewed(e.to, i.URLs, out) })
	}
}

// closeOutside forgets what came over a connection.
func (e *simEnd) closeOutside() {
	s, life := e.of, e.of.life
	if s.mesh == nil {
		return
	}
	if e.wants {
		s.change(link.Behind{Link: e.link})
	}
	switch {
	case e.parser.Dialect == codec.Gateway:
		s.w.at(0, func() {
			if s.life == life {
				s.outside(func(m *gateway.Mesh, out []gateway.Effect) []gateway.Effect { return m.Closed(e.id, e.to, out) })
			}
		})
	case e.link != nil && e.link.Traits.ToHub:
		s.w.at(time.Second, func() { s.dialHub(life) })
	}
}

// ready makes a link carry interest and messages.
func (e *simEnd) ready(kind *link.Kind, d link.Dialect) {
	e.link, e.dialect = link.Detached(kind), d
	e.tell(&link.Entry{}, &e.of.interest)
}

// tell tells the other server how the interest has changed, if it must hear of it.
func (e *simEnd) tell(old, now *link.Entry) {
	l := e.link
	if l == nil || !e.dialect.Carries(l, "$G") {
		return
	}
	if before, after := e.dialect.Weight(l, "", old), e.dialect.Weight(l, "", now); (before == 0) != (after == 0) {
		e.send(e.dialect.AppendInterest(nil, l, "$G", simInterest, "", after))
	}
}

// change changes the interest, as link.InterestTable does.
func (s *simServer) change(b link.Behind) {
	old := s.interest
	s.interest = old.With(b)
	for _, e := range s.all() {
		e.tell(&old, &s.interest)
	}
}

// hear handles a line about the interest of the other server.
func (e *simEnd) hear(f *codec.LinkFrame) {
	if e.link == nil {
		e.of.w.t.Fatalf("%s has told interest before the handshake was over", e.other.of.name)
	}
	if e.wants = f.Verb == codec.LinkSub; e.wants {
		e.of.change(link.Behind{Link: e.link, Weight: 1})
	} else {
		e.of.change(link.Behind{Link: e.link})
	}
}

// deliver follows a message from the server at which it has arrived. got counts how often each server's client
// receives it.
func (s *simServer) deliver(from *delivery.Origin, got map[*simServer]int, hops int) {
	if hops > len(s.w.servers) {
		s.w.t.Fatal("a message goes round in circles")
	}
	if s.wants {
		got[s]++
	}
	m := &delivery.Message{Frame: &codec.Frame{Subject: []byte(simInterest.Subject)}, From: from}
	for _, e := range s.all() {
		if e.wants && e.dialect.Passes(e.link, m) {
			e.other.of.deliver(&e.other.link.Origin, got, hops+1)
		}
	}
}

// checkOutside expects one link from each server to each other cluster, and that each subscriber gets each message once.
func (w *world) checkOutside(when string) {
	w.t.Helper()
	w.check(when)
	for _, s := range w.servers {
		if s.mesh == nil {
			continue
		}
		links, in := make(map[string]int), 0
		for _, e := range s.all() {
			switch {
			case e.link == nil:
				w.t.Errorf("%s: %s has a connection to %s that is no link", when, s.name, e.other.of.name)
			case e.parser.Dialect == codec.Gateway && e.to != "":
				links[e.to]++
				if e.wants != w.interested(e.to) {
					w.t.Errorf("%s: %s has heard %t about the interest of cluster %s", when, s.name, e.wants, e.to)
				}
			case e.parser.Dialect == codec.Gateway:
				in++
			}
		}
		for _, other := range w.servers {
			if name := other.gateways.Name; other.gates != nil && s.gates != nil && name != s.gateways.Name && links[name] != 1 {
				w.t.Errorf("%s: %s has %d links to cluster %s", when, s.name, links[name], name)
			}
		}
		if s.gates != nil && s.gates.NumInbound() != in {
			w.t.Errorf("%s: %s counts %d links of other clusters, and has %d", when, s.name, s.gates.NumInbound(), in)
		}
		for _, b := range s.interest.Behind {
			if !w.alive(s, b.Link) {
				w.t.Errorf("%s: %s keeps the interest behind a link that has ended", when, s.name)
			}
		}
		got := make(map[*simServer]int)
		s.deliver(new(delivery.Origin), got, 0)
		for _, other := range w.servers {
			want := 0
			if other.mesh != nil && other.wants {
				want = 1
			}
			if got[other] != want {
				w.t.Errorf("%s: %s gets a message of %s %d times, want %d", when, other.name, s.name, got[other], want)
			}
		}
	}
}

// interested reports whether a client of a cluster, or of its leaf nodes, has subscribed.
func (w *world) interested(cluster string) bool {
	for _, s := range w.servers {
		if s.mesh == nil || !s.wants {
			continue
		}
		if s.o.Name == cluster {
			return true
		}
		for _, e := range s.ends {
			if e.parser.Dialect == codec.LeafNode && e.other.of.o.Name == cluster {
				return true
			}
		}
	}
	return false
}

func (w *world) alive(s *simServer, l *link.Link) bool {
	for _, e := range s.ends {
		if e.link == l {
			return true
		}
	}
	return false
}

// newCountry returns two or three clusters that find each other, and leaf nodes.
func newCountry(t *testing.T, rng *rand.Rand) *world {
	w := &world{t: t, rng: rng, refused: map[link.Reason]int{}}
	clusters := 2 + rng.IntN(2)
	var towns [][]*simServer
	add := func(cluster string, first int) *simServer {
		i := len(w.servers)
		s := &simServer{w: w, name: fmt.Sprint(cluster, i), address: fmt.Sprintf("127.0.0.1:%d", 100+i), cut: map[*simServer]bool{}}
		s.o = MeshOptions{
			Self: wire.RouteInfo{ServerInfo: wire.ServerInfo{Name: s.name, Host: "127.0.0.1", Port: 100 + i, Headers: true}}, Name: cluster,
			PoolSize: 3, Accounts: []string{"$SYS"}, ConnectRetries: 1000,
			Routes: []*url.URL{{Scheme: "nats", Host: fmt.Sprintf("127.0.0.1:%d", 100+first)}},
		}
		s.wants = rng.IntN(2) == 0
		w.servers = append(w.servers, s)
		return s
	}
	for c := range clusters {
		name, first := string(rune('A'+c)), len(w.servers)
		var town []*simServer
		for range 1 + rng.IntN(3) {
			s := add(name, first)
			s.gateways = gateway.Options{Name: name, ConnectRetries: 1000}
			s.gateways.Self = gateway.Info{ServerInfo: s.o.Self.ServerInfo, Gateway: name, URL: "gate." + s.name + ":1"}
			s.o.Gateways, s.o.Self.GatewayURL = true, s.gateways.Self.URL
			if c > 0 { // the first cluster is in the configuration of the others; they hear of each other
				u := &url.URL{Scheme: "nats", Host: towns[0][0].gateways.Self.URL}
				s.gateways.Remotes = []*gateway.Remote{{Name: "A", URLs: []*url.URL{u}}}
			}
			town = append(town, s)
		}
		towns = append(towns, town)
	}
	for range rng.IntN(3) {
		leaf := add(fmt.Sprint("leaf", len(w.servers)), len(w.servers))
		leaf.hubs = towns[rng.IntN(clusters)]
	}
	return w
}

// Clusters and leaf nodes whose servers start, stop and are cut off in any order find each other again. Then each
// subscriber gets each message once.
func TestClustersConverge(t *testing.T) {
	seeds.Each(t, 100, clustersConverge)
}

func clustersConverge(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 2))
	w := newCountry(t, rng)
	for _, s := range w.servers {
		w.at(time.Duration(rng.Int64N(int64(3*time.Second))), s.start)
	}
	w.run(40 * time.Second)
	w.checkOutside(fmt.Sprintf("seed %d, start", seed))
	within := func(d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }
	for range 6 {
		s, other := w.servers[rng.IntN(len(w.servers))], w.servers[rng.IntN(len(w.servers))]
		switch rng.IntN(3) {
		case 0: // a server ends and comes back
			w.at(within(time.Second), s.stop)
			w.at(time.Second+within(4*time.Second), func() {
				if s.mesh == nil {
					s.start()
				}
			})
		case 1: // two servers do not reach each other for a while
			w.at(within(time.Second), func() { w.separate(s, other, true) })
			w.at(time.Second+within(10*time.Second), func() { w.separate(s, other, false) })
		default: // a client comes or goes
			w.at(within(2*time.Second), func() {
				s.wants = !s.wants
				if s.mesh == nil {
					return
				}
				b := link.Behind{Weight: -1}
				if s.wants {
					b.Weight = 1
				}
				s.change(b)
			})
		}
		w.run(w.now + within(8*time.Second))
	}
	w.run(w.now + 90*time.Second)
	w.checkOutside(fmt.Sprintf("seed %d, end", seed))
}

// separate cuts two servers off from each other, or ends that.
func (w *world) separate(a, b *simServer, cut bool) {
	a.cut[b], b.cut[a] = cut, cut
	for _, e := range a.all() {
		if cut && e.other.of == b {
			e.close()
		}
	}
}
