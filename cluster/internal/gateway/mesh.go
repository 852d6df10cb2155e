package gateway

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/wire"
)

// Mesh decides which links to other clusters a server has. It is a step function like route.Mesh: each event appends
// effects, which the caller applies in order.
//
//	Start, Discover, Inbound ─▶ Connect ─▶ Register ─▶ Closed ─┐
//	                               ▲  └──▶ Failed ─────────────┤
//	                               └────── after a pause ──────┘
type Mesh struct {
	o          *Options
	rng        *rand.Rand
	neighbours neighbours
	in         map[link.ID]inbound
	urls       []string // "host:port" of all servers of this cluster, sorted

	login        string // identifies the login that other servers need; "": none
	loginChanged bool   // by a reload
}

// inbound is a link that a server of another cluster has dialled.
type inbound struct {
	cluster string
	login   string // that it has passed
}

// Effect is a task for the caller of a Mesh.
type Effect struct {
	Do    Action
	Link  link.ID
	Bytes []byte
	Text  string
	After time.Duration
}

// Action is the type of an Effect.
type Action uint8

// All actions.
const (
	Send      Action = iota // send Bytes to Link
	Connect                 // dial the cluster Text after a pause of After
	Broadcast               // send Bytes to each other server of this cluster
	Close                   // close Link, because its cluster has lost its access
)

// NewMesh returns the mesh of one server. seed makes its random choices repeatable.
func NewMesh(o *Options, seed uint64) *Mesh {
	return &Mesh{
		o: o, rng: rand.New(rand.NewPCG(seed, 0)), neighbours: make(neighbours), in: make(map[link.ID]inbound), urls: []string{o.Self.URL},
		login: o.loginID(),
	}
}

// startDelay is the time after the start for the servers of a cluster to find each other.
const startDelay = time.Second

// Start dials the clusters in the configuration, which may contain this one.
func (m *Mesh) Start(out []Effect) []Effect {
	m.neighbours.configure(slices.DeleteFunc(slices.Clone(m.o.Remotes), func(r *Remote) bool { return r.Name == m.o.Name }))
	for _, name := range slices.Sorted(maps.Keys(m.neighbours)) {
		out = m.connect(name, startDelay, out)
	}
	return out
}

// connect dials a cluster after a pause, unless there is a link or an attempt.
func (m *Mesh) connect(name string, after time.Duration, out []Effect) []Effect {
	n := m.neighbours[name]
	if n == nil || n.out != 0 || n.dialling || !m.mayDial(n) {
		return out
	}
	n.dialling = true
	return append(out, Effect{Do: Connect, Text: name, After: after})
}

// Failed is called when no server of a cluster could be reached.
func (m *Mesh) Failed(name string, out []Effect) []Effect {
	n := m.neighbours[name]
	n.dialling = false
	pause, again := n.failed(m.o.ConnectRetries, m.o.Backoff)
	if !again {
		delete(m.neighbours, name)
		return out
	}
	return m.connect(name, pause, out)
}

// rejects reports whether a cluster may not connect.
func (m *Mesh) rejects(name string) bool {
	return m.o.RejectUnknown && !slices.ContainsFunc(m.o.Remotes, func(r *Remote) bool { return r.Name == name })
}

// Discover connects to a cluster that another server has announced. login identifies a login that the cluster has passed, or is "".
func (m *Mesh) Discover(name string, urls []string, login string, out []Effect) []Effect {
	if name == m.o.Name {
		return out
	}
	if m.neighbours.discover(name, urls) {
		out = m.connect(name, 0, out)
	}
	return m.noteLogin(name, login, out)
}

// Register records the outbound link to a cluster. It returns false if the cluster already has one.
func (m *Mesh) Register(name string, id link.ID) bool {
	n := m.neighbours[name]
	if n == nil || n.out != 0 || !m.mayDial(n) {
		return false
	}
	n.out = id
	n.dialling = false
	n.attempts = 0
	n.linked = true
	return true
}

// Inbound records a link that a server of another cluster has dialled, and the login that it has passed. This server dials that
// cluster, too, and announces all further clusters to the other server.
func (m *Mesh) Inbound(id link.ID, i *Info, login string, out []Effect) []Effect {
	m.neighbours.discover(i.Gateway, i.URLs)
	out = m.noteLogin(i.Gateway, login, out)
	in := inbound{cluster: i.Gateway, login: login}
	if n := m.neighbours[i.Gateway]; n != nil {
		n.in++
		m.in[id] = in
	}
	out = m.connect(i.Gateway, 0, out)
	for _, name := range slices.Sorted(maps.Keys(m.neighbours)) {
		out = m.gossip(id, in, name, out)
	}
	return out
}

// gossip announces a cluster over an inbound link.
func (m *Mesh) gossip(id link.ID, in inbound, name string, out []Effect) []Effect {
	n := m.neighbours[name]
	if name == in.cluster || len(n.urls) == 0 || !m.mayDial(n) {
		return out
	}
	update := Info{ID: m.o.Self.ID, Gateway: name, URLs: n.urls, Command: CommandGossip}
	if in.login == m.login {
		update.Login = m.loginOf(n)
	}
	return append(out, Effect{Do: Send, Link: id, Bytes: update.Line()})
}

// Renewed takes the addresses that a server advertises for its own cluster, and passes them on to the servers of
// this cluster.
func (m *Mesh) Renewed(name string, urls []string, out []Effect) []Effect {
	if n := m.neighbours[name]; n != nil {
		n.replace(urls)
	}
	return m.broadcast(out)
}

// broadcast announces the connected clusters to the other servers of this cluster.
func (m *Mesh) broadcast(out []Effect) []Effect {
	self := &m.o.Self
	var lines []byte
	for _, name := range slices.Sorted(maps.Keys(m.neighbours)) {
		if n := m.neighbours[name]; (n.out != 0 && m.mayDial(n)) || m.loginOf(n) != "" {
			update := wire.RouteInfo{ID: "GW" + self.ID, Name: self.Name, Gateway: name, GatewayURLs: n.urls,
				GatewayCommand: CommandGossip, GatewayLogin: m.loginOf(n)}
			lines = append(lines, update.Line()...)
		}
	}
	if len(lines) == 0 {
		return out
	}
	return append(out, Effect{Do: Broadcast, Bytes: lines})
}

// Members takes the addresses of the other servers of this cluster. Other clusters get an INFO line after a change.
func (m *Mesh) Members(urls []string, out []Effect) []Effect {
	all := append([]string{m.o.Self.URL}, urls...)
	slices.Sort(all)
	all = slices.Compact(all)
	if !slices.Equal(m.urls, all) {
		m.urls = all
		update := m.Info()
		for _, id := range slices.Sorted(maps.Keys(m.in)) {
			out = append(out, Effect{Do: Send, Link: id, Bytes: update.Line()})
		}
	}
	return m.broadcast(out)
}

// Addresses returns the addresses of a known cluster in random order.
func (m *Mesh) Addresses(name string, rng *rand.Rand) []string {
	return m.neighbours[name].shuffled(rng)
}

// NumInbound returns the number of links that other clusters have dialled.
func (m *Mesh) NumInbound() int { return len(m.in) }

// Info describes this server.
func (m *Mesh) Info() Info {
	i := m.o.Self
	i.URLs = slices.Clone(m.urls)
	i.LeafOrigin = true
	i.GroupsOnly = true
	return i
}

// Closed forgets a link. If this server has dialled the cluster to, it does so again; to is empty if the other server
// has dialled.
func (m *Mesh) Closed(id link.ID, to string, out []Effect) []Effect {
	if to == "" {
		if n := m.neighbours[m.in[id].cluster]; n != nil {
			n.in--
			out = m.withdraw(n, out)
		}
		delete(m.in, id)
		return out
	}
	switch n := m.neighbours[to]; {
	case n == nil || (n.out != 0 && n.out != id):
		return out
	case n.out == 0:
		return m.Failed(to, out)
	default:
		n.out = 0
		return m.connect(to, n.lost(m.rng), out)
	}
}

// linkTo returns the link to a cluster by its name in reply subjects; 0: there is none.
func (m *Mesh) linkTo(cluster []byte) link.ID {
	for _, n := range m.neighbours {
		if n.out != 0 && n.hash == string(cluster) {
			return n.out
		}
	}
	return 0
}
