package route

import (
	"maps"
	"slices"
	"time"

	"peregrine/cluster/internal/dial"
)

// routeName is a route of the configuration whose host is a name. Each address of the name counts as a configured route, so
// all servers behind one name are dialled, and a pool of routes stays with its server. This server may be one of them.
//
// The mesh looks the name up at the start, after each failed attempt and each lost route, and again and again while
// the name has no address of another server. While a server is missing, it looks all names up, see reviewNames.
type routeName struct {
	addresses []string        // "ip:port" of the last answer, sorted
	failed    map[string]bool // the addresses whose last attempt has failed
	looking   bool            // a lookup is under way
	misses    int             // lookups in a row without an address of another server
	lost      bool            // a route was lost since the last answer
}

const (
	// lookupPause precedes a lookup after a failure. The answer is usually there when the failed address is due again.
	lookupPause = dial.Pause / 2
	// sparePauseMax is the longest pause for a spare address, and for a name that leads only to this server.
	sparePauseMax = 5 * time.Second
	// reviewPause is the time between two lookups of all names while a server is missing.
	reviewPause = 2 * time.Second
)

// dialConfigured dials a route of the configuration.
func (m *Mesh) dialConfigured(d Dial, out []Effect) []Effect {
	if !dial.IsName(d.Address) {
		return m.solicit(d, 0, out)
	}
	if m.names[d.Address] == nil {
		m.names[d.Address] = &routeName{failed: make(map[string]bool)}
	}
	m.names[d.Address].lost = true // a reload may have removed the route and added it again
	return m.startLookup(d.Address, 0, out)
}

// startLookup asks for the addresses of a name after a pause, unless a lookup is under way.
func (m *Mesh) startLookup(address string, after time.Duration, out []Effect) []Effect {
	n := m.names[address]
	if n == nil || n.looking || m.down {
		return out
	}
	n.looking = true
	return append(out, Effect{Do: lookUp, Text: address, After: after})
}

// lookupWanted reports whether a lookup is still useful when its pause is over. attempt counts the unsuccessful lookups before it.
func (m *Mesh) lookupWanted(address string) (attempt int, ok bool) {
	if m.down || !m.configured(address) {
		delete(m.names, address)
		return 0, false
	}
	return m.names[address].misses, true
}

// resolved takes the answer to a lookup, and dials new addresses. If the name servers have not answered, the last answer stays.
func (m *Mesh) resolved(address string, addresses []string, answered bool, out []Effect) []Effect {
	if _, ok := m.lookupWanted(address); !ok {
		return out
	}
	n := m.names[address]
	before := n.addresses
	n.looking = false
	if answered {
		n.addresses = slices.Sorted(slices.Values(addresses))
	}
	for _, at := range before {
		if !slices.Contains(n.addresses, at) {
			delete(n.failed, at)
		}
		if !m.named(at) {
			delete(m.found, at)
		}
	}
	// If two addresses lead to one server, its routes remember only one of them. So a loss makes the other one due again.
	others := false
	for _, at := range n.addresses {
		others = others || !m.itself[at]
		if !slices.Contains(before, at) || (n.lost && !m.reaches(at)) || m.serverAt(at) == "" {
			d := Dial{Address: address, Explicit: true, at: at}
			m.setLogin(&d)
			out = m.solicit(d, 0, out)
		}
	}
	n.lost = false
	out = m.scheduleReview(out)
	if others {
		n.misses = 0
		return out
	}
	pause := m.retryPause(n.misses)
	if len(n.addresses) > 0 {
		pause = min(dial.Backoff(n.misses), sparePauseMax)
	}
	n.misses++
	return m.startLookup(address, pause, out)
}

// addressesOf returns the values of Dial.at for a route of the configuration.
func (m *Mesh) addressesOf(address string) []string {
	n := m.names[address]
	if n == nil {
		return []string{""}
	}
	all := slices.Clone(n.addresses)
	for _, id := range m.ids() {
		if d := m.links[id].dial; d != nil && m.nameOf(d) == n && !slices.Contains(all, d.at) {
			all = append(all, d.at)
		}
	}
	return all
}

// nameOf returns the name of the configuration that d is an address of, or nil.
func (m *Mesh) nameOf(d *Dial) *routeName {
	if !d.Explicit {
		return nil
	}
	return m.names[d.Address]
}

// listed reports whether a route of the configuration still leads to the address of d. An address that has left its name stays
// while its server has routes, because a pool with gaps loses messages.
func (m *Mesh) listed(d *Dial) bool {
	if !m.configured(d.Address) {
		return false
	}
	n := m.nameOf(d)
	return n == nil || slices.Contains(n.addresses, d.at) || m.peers[d.server] != nil || m.reaches(d.at)
}

// reaches reports whether a registered route belongs to an address.
func (m *Mesh) reaches(at string) bool {
	for _, r := range m.links {
		if r.peer != nil && r.dial != nil && r.dial.at == at {
			return true
		}
	}
	return false
}

// spare reports whether the address of d has never had a route, and its name has another address that may work. A host name often
// has an IPv6 address on which no server listens. Such failures are no errors, and their pauses grow.
func (m *Mesh) spare(d *Dial) bool {
	n := m.nameOf(d)
	return n != nil && !d.lost && slices.ContainsFunc(n.addresses, func(at string) bool {
		return at != d.at && !m.itself[at] && !n.failed[at]
	})
}

// answered records which server is at the address of d.
func (m *Mesh) answered(d *Dial, server string) {
	d.server = server
	if d.search {
		d.search = false
		delete(m.itself, d.target())
	}
	if d.Explicit {
		m.found[d.target()] = server
	}
	if n := m.nameOf(d); n != nil {
		delete(n.failed, d.at)
	}
}

// refreshName looks the name of d up again after a failure or a lost route, because its addresses may have changed.
func (m *Mesh) refreshName(d *Dial, failed bool, out []Effect) []Effect {
	n := m.nameOf(d)
	switch {
	case n == nil:
		return out
	case !failed:
		n.lost = true
	case slices.Contains(n.addresses, d.at):
		n.failed[d.at] = true
	}
	return m.startLookup(d.Address, lookupPause, out)
}

// named reports whether any name has an address.
func (m *Mesh) named(at string) bool {
	for _, n := range m.names {
		if slices.Contains(n.addresses, at) {
			return true
		}
	}
	return false
}

// serverAt returns the id of the server at an address, if that is this server or one with a route. Otherwise it returns "".
func (m *Mesh) serverAt(at string) string {
	if m.itself[at] {
		return m.self.ID
	}
	if id := m.found[at]; m.peers[id] != nil {
		return id
	}
	return ""
}

// scheduleReview asks for a call of reviewNames. A single name needs none, because each failure refreshes it.
func (m *Mesh) scheduleReview(out []Effect) []Effect {
	if m.reviewDue || m.down || (len(m.names) < 2 && m.searches == 0) {
		return out
	}
	m.reviewDue = true
	return append(out, Effect{Do: reviewLater, After: reviewPause})
}

// reviewNames looks all names up if they lead to fewer servers than there are names. A stale answer may have led to a sibling,
// so the mesh cannot tell which name belongs to the missing server. Each answer schedules the next review.
func (m *Mesh) reviewNames(out []Effect) []Effect {
	m.reviewDue = false
	out = m.search(out)
	servers := map[string]bool{}
	for _, n := range m.names {
		for _, at := range n.addresses {
			if id := m.serverAt(at); id != "" {
				servers[id] = true
			}
		}
	}
	if len(servers) >= len(m.names) {
		return out
	}
	for _, address := range slices.Sorted(maps.Keys(m.names)) {
		out = m.startLookup(address, 0, out)
	}
	return out
}
