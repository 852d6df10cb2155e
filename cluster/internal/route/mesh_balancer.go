package route

import (
	"maps"
	"slices"
	"time"

	"peregrine/cluster/internal/dial"
)

// The only route of a configuration may be a load balancer, such as a Service of Kubernetes. Each connection then reaches any server,
// including this one. So the mesh dials that address repeatedly to find all servers, and completes their routes at the addresses that
// they announce.

// searchRounds is the number of reviews that dial the load balancer after it was recognised, and after the loss of a route.
const searchRounds = 30

// noteAnswer looks for signs of a load balancer when a server has answered an attempt.
func (m *Mesh) noteAnswer(d *Dial, server string, out []Effect) []Effect {
	if !d.Explicit || len(m.o.Routes) != 1 || m.balancer != nil {
		return out
	}
	before := m.serverAt(d.target())
	if (before == "" || before == server) && (server != m.self.ID || !d.forwarded) {
		return out
	}
	m.balancer = &Dial{Address: d.Address, at: d.at, Explicit: true, search: true}
	return m.startSearch(out)
}

func (m *Mesh) startSearch(out []Effect) []Effect {
	if m.balancer == nil {
		return out
	}
	m.searches = searchRounds
	return m.scheduleReview(out)
}

// search runs at each review.
func (m *Mesh) search(out []Effect) []Effect {
	if m.balancer == nil || !m.listed(m.balancer) {
		m.balancer = nil
		m.searches = 0
	}
	if m.searches == 0 {
		return out
	}
	m.searches--
	d := *m.balancer
	m.setLogin(&d)
	pause := func() time.Duration { return time.Duration(m.rng.Int64N(int64(dial.Pause))) } // or round robin could repeat its choices
	out = m.dial(d, pause(), out)
	for _, id := range slices.Sorted(maps.Keys(m.peers)) {
		for _, account := range append([]string{""}, m.o.Accounts...) {
			direct := Dial{Address: addressOf(m.peers[id].info.IP), User: d.User, Password: d.Password, Account: account, server: id}
			if !m.lacks(&direct) {
				continue
			}
			m.searches = max(m.searches, 1)
			d.Account = account
			out = m.dial(d, pause(), out)
			if direct.Address != "" {
				out = m.dial(direct, 0, out)
			}
		}
	}
	return m.scheduleReview(out)
}

// lacks reports whether the server of an attempt has routes, but not the one that the attempt would open.
func (m *Mesh) lacks(d *Dial) bool {
	switch p := m.peers[d.server]; {
	case p == nil || p.single != nil:
		return false
	case d.Account == "":
		return p.free() >= 0
	default:
		return p.pinned[d.Account] == nil
	}
}
