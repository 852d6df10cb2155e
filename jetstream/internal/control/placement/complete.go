package placement

import (
	"cmp"
	"slices"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
)

// Complete returns kept, followed by the best other servers of a cluster, until the stream has its number of replicas. If
// too few servers fit, it returns those that do, together with api.ErrClusterNoPeers. The servers in present have a
// replica already, so they need no further room and come first.
func (c *Cluster) Complete(cluster string, cfg *api.StreamConfig, kept, present []peers.ServerID) ([]peers.ServerID, *api.Error) {
	var why refusals
	var fit []*Server
	wish := cmp.Or(cfg.Placement, &api.Placement{})
	replicas := max(cfg.Replicas, 1)
	why.otherCluster = true
	for i := range c.Servers {
		s := &c.Servers[i]
		why.otherCluster = why.otherCluster && !c.has(s, cluster)
		switch {
		case slices.Contains(kept, s.ID) || !c.has(s, cluster):
		case slices.Contains(present, s.ID) && !s.Cordoned && s.matches(wish.Tags, &why), s.fits(cfg, wish.Tags, &why):
			fit = append(fit, s)
		}
	}
	slices.SortFunc(fit, func(a, b *Server) int {
		return cmp.Or(availability(a, b), trueFirst(slices.Contains(present, a.ID), slices.Contains(present, b.ID)), rank(cfg, a, b))
	})
	var taken []*Server
	for i := range c.Servers {
		if s := &c.Servers[i]; slices.Contains(kept, s.ID) {
			taken = append(taken, s)
		}
	}
	all := slices.Clone(kept)
	for _, s := range fit {
		if len(all) < replicas && c.differs(s, taken, wish.Tags, &why) {
			all = append(all, s.ID)
			taken = append(taken, s)
		}
	}
	if len(all) >= replicas {
		return all, nil
	}
	for i := range c.LeftOut {
		if s := &c.LeftOut[i]; c.has(s, cluster) {
			why.otherCluster = false
			if s.matches(wish.Tags, &why) && !s.Up {
				why.offline = true
			}
		}
	}
	return all, why.err()
}

// differs reports whether the unique tag allows a server beside each of the others.
func (c *Cluster) differs(s *Server, others []*Server, requested []string, why *refusals) bool {
	if len(c.distinct([]*Server{s}, requested, 1, why)) == 0 {
		return false
	}
	return !slices.ContainsFunc(others, func(other *Server) bool { return len(c.distinct([]*Server{s, other}, requested, 2, why)) < 2 })
}
