package assignment

import (
	"cmp"
	"maps"
	"slices"

	"peregrine/internal/seams/peers"
)

// ClusterOf returns the name of a server's cluster, or "" if the view does not have the server.
func (v *View) ClusterOf(id peers.ServerID) string {
	if s := v.Server(id); s != nil {
		return s.Cluster
	}
	return ""
}

// AmongLeaves reports whether the cluster of a server has a leaf node that extends the domain of a hub. Such a cluster has
// no voter of the meta group.
func (v *View) AmongLeaves(id peers.ServerID) bool {
	cluster := v.ClusterOf(id)
	return slices.ContainsFunc(v.Servers(), func(s *Server) bool { return s.Leaf && s.Cluster == cluster })
}

// Home returns the cluster of a stream: that of its leader, or else that of its first replica. The result is "" if the
// view has neither server.
func (v *View) Home(s *Stream) string {
	return cmp.Or(v.ClusterOf(v.Leader(s.ID)), v.ClusterOf(s.Assigned[0].Replica.Server()))
}

// Mirrors returns the mirrors of a stream in its own account and domain, ordered by name.
func (v *View) Mirrors(account, name string) []*Stream {
	v.mu.RLock()
	list := slices.Collect(maps.Values(v.mirrors[origin{account, name}]))
	v.mu.RUnlock()
	slices.SortFunc(list, func(a, b *Stream) int { return cmp.Compare(a.Name(), b.Name()) })
	return list
}

// origin names a stream that has mirrors.
type origin struct{ account, name string }

// indexMirror adds s to the mirrors of its origin, or removes it. The caller holds the lock.
func (v *View) indexMirror(s *Stream, present bool) {
	m := s.Config.Mirror
	if m == nil || m.External != nil {
		return
	}
	key := origin{s.Account, m.Name}
	if !present {
		delete(v.mirrors[key], s.ID)
		if len(v.mirrors[key]) == 0 {
			delete(v.mirrors, key)
		}
		return
	}
	if v.mirrors[key] == nil {
		v.mirrors[key] = map[ID]*Stream{}
	}
	v.mirrors[key][s.ID] = s
}

// Avoids reports whether a server should lead no stream of an account, because it has lost its link to a hub.
func (v *View) Avoids(id peers.ServerID, account string) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return slices.Contains(v.avoided[id], account)
}

// SetAvoided records the accounts that a server avoids. The list must not change afterwards.
func (v *View) SetAvoided(id peers.ServerID, accounts []string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.avoided[id] = accounts
}

// Unwilling reports whether another server should not become the leader of a stream of an account.
func (v *View) Unwilling(id peers.ServerID, account string) bool {
	return v.Draining(id) || v.Avoids(id, account)
}
