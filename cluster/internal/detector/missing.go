package detector

import "slices"

// A route is missing if both servers want it and either lacks it, for whatever reason. A route that only one of them wants is no fault,
// because a new configuration reaches one server at a time.

const (
	// unroutedTicks exceeds the usual pause before a route is dialled again.
	unroutedTicks = 4
	// missingTicks make a missing route, or a server without routes, a fault for monitoring.
	missingTicks = 6
	// lackingMax bounds the roles in a report.
	lackingMax = 16
)

// findLacking runs when a route has opened or ended.
func (p *peer) findLacking() {
	p.lacking = p.lacking[:0]
	for _, role := range p.wanted {
		open := func(c *Conn) bool { return c.endedAt == 0 && c.spec.Role == role }
		if len(p.lacking) < lackingMax && !slices.ContainsFunc(p.conns, open) {
			p.lacking = append(p.lacking, role)
		}
	}
}

func (p *peer) hasAllRoutes() bool {
	return len(p.lacking) == 0 && len(p.lacks) == 0 && p.missingFor == 0
}

// findMissing returns the role of a missing route, or "".
func (p *peer) findMissing() string {
	for _, role := range p.lacking {
		if !p.answers() || slices.ContainsFunc(p.conns, func(c *Conn) bool { return c.listed && c.spec.Role == role }) {
			return role
		}
	}
	for _, role := range p.wanted {
		if len(p.lacks) > 0 && slices.Contains(p.lacks, idOf(role)) {
			return role
		}
	}
	return ""
}

// countMissing runs at each tick.
func (p *peer) countMissing() {
	p.missing = p.findMissing()
	if p.missing == "" || !p.expected() || (!p.answers() && !p.probeWithoutChannel()) {
		p.missingFor = 0
		return
	}
	p.missingFor++
	if p.missingFor == missingTicks {
		p.detector.options.Warnf("This server %s (see %s)", p.describeMissing(), runbook)
	}
}

// probeWithoutChannel writes fillers, as the peer does, and reports whether any bytes arrive. The channel may be missing for the same
// reason as the route.
func (p *peer) probeWithoutChannel() (runs bool) {
	for _, c := range p.conns {
		if c.endedAt == 0 {
			c.socket.Fill()
			runs = runs || c.quiet < dialTicks
		}
	}
	return runs
}

// Unrouted returns the names of the running servers to which a route is missing.
func (d *Detector) Unrouted() (names []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, p := range d.peers {
		if p.missingFor >= unroutedTicks {
			names = append(names, p.name)
		}
	}
	return names
}
