package cluster

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"
)

// gatewayMesh decides which links to other clusters a server has. It is a step function like Mesh: each event appends
// effects, which the caller carries out in order.
//
//	start, heard, inbound ─▶ Connect ─▶ register ─▶ closed ─┐
//	                            ▲  └──▶ failed ─────────────┤
//	                            └────── after a pause ──────┘
type gatewayMesh struct {
	o          *GatewayOptions
	rng        *rand.Rand
	neighbours neighbours
	in         map[LinkID]string // links that servers of other clusters have dialled, with the names of the clusters
	urls       []string          // "host:port" of all servers of this cluster, sorted
}

func newGatewayMesh(o *GatewayOptions, seed uint64) *gatewayMesh {
	return &gatewayMesh{
		o: o, rng: rand.New(rand.NewPCG(seed, 0)), neighbours: make(neighbours), in: make(map[LinkID]string), urls: []string{o.Self.URL},
	}
}

// gatewayDelay is the time after the start for the servers of a cluster to find each other.
const gatewayDelay = time.Second

// start dials the clusters in the configuration, which may contain this one.
func (m *gatewayMesh) start(out []Effect) []Effect {
	m.neighbours.configure(slices.DeleteFunc(slices.Clone(m.o.Remotes), func(r *GatewayRemote) bool { return r.Name == m.o.Name }))
	for _, name := range sortedKeys(m.neighbours) {
		out = m.reach(name, gatewayDelay, out)
	}
	return out
}

// reach dials a cluster after a pause, unless there is a link or an attempt.
func (m *gatewayMesh) reach(name string, after time.Duration, out []Effect) []Effect {
	n := m.neighbours[name]
	if n == nil || n.out != 0 || n.dialling {
		return out
	}
	n.dialling = true
	return append(out, Effect{Do: Connect, Text: name, After: after})
}

// failed is called when no server of a cluster could be reached.
func (m *gatewayMesh) failed(name string, out []Effect) []Effect {
	n := m.neighbours[name]
	n.dialling = false
	pause, again := n.failed(m.o.ConnectRetries, m.o.Backoff)
	if !again {
		delete(m.neighbours, name)
		return out
	}
	return m.reach(name, pause, out)
}

// rejects reports whether a cluster may not connect.
func (m *gatewayMesh) rejects(name string) bool {
	return m.o.RejectUnknown && !slices.ContainsFunc(m.o.Remotes, func(r *GatewayRemote) bool { return r.Name == name })
}

// heard connects to a cluster that another server has told of.
func (m *gatewayMesh) heard(name string, urls []string, out []Effect) []Effect {
	if name != m.o.Name && m.neighbours.heard(name, urls) {
		return m.reach(name, 0, out)
	}
	return out
}

// register notes the link to a cluster. It returns false if there is one already.
func (m *gatewayMesh) register(name string, id LinkID) bool {
	n := m.neighbours[name]
	if n == nil || n.out != 0 {
		return false
	}
	n.out, n.dialling, n.attempts, n.linked = id, false, 0, true
	return true
}

// inbound notes a link that a server of another cluster has dialled. This server dials that cluster, too, and
// tells the other server of all further ones.
func (m *gatewayMesh) inbound(id LinkID, i *GatewayInfo, out []Effect) []Effect {
	m.neighbours.heard(i.Gateway, i.URLs)
	if n := m.neighbours[i.Gateway]; n != nil {
		n.in++
		m.in[id] = i.Gateway
	}
	out = m.reach(i.Gateway, 0, out)
	for _, name := range sortedKeys(m.neighbours) {
		if n := m.neighbours[name]; name != i.Gateway && len(n.urls) > 0 {
			news := GatewayInfo{ServerInfo: ServerInfo{ID: m.o.Self.ID}, Gateway: name, URLs: n.urls, Command: gatewayGossip}
			out = append(out, Effect{Do: Send, Link: id, Bytes: news.line()})
		}
	}
	return out
}

// renewed follows the addresses that a server of another cluster has told about its own. The servers of this
// cluster hear of them.
func (m *gatewayMesh) renewed(name string, urls []string, out []Effect) []Effect {
	if n := m.neighbours[name]; n != nil {
		n.replace(urls)
	}
	return m.tellCluster(out)
}

// tellCluster tells the other servers of this cluster which clusters this one is connected with.
func (m *gatewayMesh) tellCluster(out []Effect) []Effect {
	self := &m.o.Self
	var lines []byte
	for _, name := range sortedKeys(m.neighbours) {
		if n := m.neighbours[name]; n.out != 0 {
			news := RouteInfo{ServerInfo: ServerInfo{ID: "GW" + self.ID, Name: self.Name}, Gateway: name, GatewayURLs: n.urls, GatewayCommand: gatewayGossip}
			lines = append(lines, news.line()...)
		}
	}
	if len(lines) == 0 {
		return out
	}
	return append(out, Effect{Do: TellCluster, Bytes: lines})
}

// members follows the addresses of the other servers of this cluster. Other clusters hear of changes.
func (m *gatewayMesh) members(urls []string, out []Effect) []Effect {
	all := append([]string{m.o.Self.URL}, urls...)
	slices.Sort(all)
	all = slices.Compact(all)
	if !slices.Equal(m.urls, all) {
		m.urls = all
		news := m.info()
		for _, id := range slices.Sorted(maps.Keys(m.in)) {
			out = append(out, Effect{Do: Send, Link: id, Bytes: news.line()})
		}
	}
	return m.tellCluster(out)
}

// info describes this server.
func (m *gatewayMesh) info() GatewayInfo {
	i := m.o.Self
	i.URLs = slices.Clone(m.urls)
	return i
}

// closed forgets a link. If this server has dialled the cluster to, it does so again; to is empty if the other server
// has dialled.
func (m *gatewayMesh) closed(id LinkID, to string, out []Effect) []Effect {
	if to == "" {
		if n := m.neighbours[m.in[id]]; n != nil {
			n.in--
		}
		delete(m.in, id)
		return out
	}
	switch n := m.neighbours[to]; {
	case n == nil || n.out != 0 && n.out != id:
		return out
	case n.out == 0:
		return m.failed(to, out)
	default:
		n.out = 0
		return m.reach(to, n.lost(m.rng), out)
	}
}

// toward returns the link to a cluster by its name in reply subjects; 0: there is none.
func (m *gatewayMesh) toward(cluster []byte) LinkID {
	for _, n := range m.neighbours {
		if n.out != 0 && n.hash == string(cluster) {
			return n.out
		}
	}
	return 0
}
