package route

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"peregrine/internal/seams/survey"
)

const (
	// lostFor is the time for which a server without routes still counts as a member.
	lostFor = 15 * time.Minute
	// lostMax bounds such servers.
	lostMax = 256
)

// member is another server that has a route now, or has had one recently.
type member struct {
	survey.Peer
	unnamed bool // its name is its id, so it returns under another name
}

// noteMembers follows a change of the mesh. The caller holds the lock.
func (r *Routes) noteMembers(now time.Time) {
	next := map[string]member{}
	newcomers := 0
	for _, p := range r.mesh.Peers() {
		next[p.Name] = member{survey.Peer{Name: p.Name, Answers: p.Status, Replicates: p.PeerProtocol != 0}, p.Name == p.ID}
		if _, known := r.members[p.Name]; !known {
			newcomers++
		}
	}
	lost := 0
	for _, name := range slices.Sorted(maps.Keys(r.members)) {
		m := r.members[name]
		if m.Lost.IsZero() {
			m.Lost = now
		}
		switch _, connected := next[name]; {
		case connected || now.Sub(m.Lost) > lostFor || lost == lostMax:
		case m.unnamed && newcomers > 0:
			newcomers--
		default:
			next[name] = m
			lost++
		}
	}
	r.members = next
}

// Members returns the other servers of the cluster by name, and the number of servers that the configured routes lead to. That number
// includes this server.
func (r *Routes) Members() (peers []survey.Peer, configured int) {
	r.conns.Mu.Lock()
	defer r.conns.Mu.Unlock()
	for _, m := range r.members {
		if m.Lost.IsZero() || time.Since(m.Lost) <= lostFor {
			peers = append(peers, m.Peer)
		}
	}
	slices.SortFunc(peers, func(a, b survey.Peer) int { return cmp.Compare(a.Name, b.Name) })
	count, _ := r.mesh.countServers(time.Since(r.started))
	return peers, count.Configured
}
