package route

import (
	"peregrine/cluster/internal/link"
	"peregrine/internal/delivery"
)

// clusterView is the view of the routes for the other kinds of links. It implements link.Cluster.
type clusterView struct{ r *Routes }

// Lineage implements link.Cluster.
func (c clusterView) Lineage() string {
	c.r.conns.Mu.Lock()
	defer c.r.conns.Mu.Unlock()
	return c.r.mesh.self.Lineage
}

// Restricted implements link.Cluster.
func (c clusterView) Restricted() bool { return c.r.o().Import != nil || c.r.o().Export != nil }

// HasServer implements link.Cluster.
func (c clusterView) HasServer(name string) bool {
	c.r.conns.Mu.Lock()
	defer c.r.conns.Mu.Unlock()
	return c.r.mesh.Has(name)
}

// Broadcast implements link.Cluster.
func (c clusterView) Broadcast(lines []byte) {
	c.r.step(nil, func(m *Mesh, out []Effect) []Effect { return m.Tell(lines, out) })
}

// LinkTo implements link.Cluster.
func (c clusterView) LinkTo(server []byte, account string) *link.Link {
	r := c.r
	r.conns.Mu.Lock()
	defer r.conns.Mu.Unlock()
	for _, p := range r.mesh.peers {
		if p.hash != string(server) {
			continue
		}
		for _, route := range p.routes() {
			if l, t := r.conns.FindLocked(route.id); l != nil && t.Carries(l, account) {
				return l
			}
		}
	}
	return nil
}

// ShareInterest implements link.Cluster. Routes add their remote interest to the interest tables only if the server has
// leaf nodes or gateways. A reload that adds the first remote therefore needs the interest that has arrived so far.
func (c clusterView) ShareInterest() {
	c.r.each(func(l *link.Link, t *dialect) {
		l.ReplayInterest(func(acc *delivery.Account, i link.Interest, cluster string) {
			t.InterestChanged(l, acc, i, cluster, max(t.weights[remoteGroup{acc, i, cluster}], 1))
		}, func() { t.weights = nil })
	})
}

// remoteGroup is a queue group of another server. cluster is as in link.Dialect.InterestChanged.
type remoteGroup struct {
	acc *delivery.Account
	link.Interest
	cluster string
}

// setWeight remembers the number of members of a group; 0 is its end.
func (t *dialect) setWeight(g remoteGroup, weight int32) {
	if weight <= 1 {
		delete(t.weights, g)
		return
	}
	if t.weights == nil {
		t.weights = make(map[remoteGroup]int32)
	}
	t.weights[g] = weight
}
