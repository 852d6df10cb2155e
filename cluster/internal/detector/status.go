package detector

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"peregrine/internal/seams/survey"
)

const runbook = "docs/operations.md#a-network-is-half-broken"

// failing reports whether the connection is stalled, or is dead and has no replacement or has relapsed.
func (c *Conn) failing() bool {
	if c.dead {
		return !c.succeeded || c.relapsed
	}
	return c.endedAt == 0 && c.known && (c.strikes >= stalledStrikes || c.theirs.flags&flagStalled != 0)
}

// fault returns a connection that fails, or nil. It prefers a route. Lanes that die again and again are one lasting fault.
func (p *peer) fault(now time.Duration) (found *Conn) {
	relapsing := p.laneDelay > laneDelayMin && now < p.lanesAt+relapseTime
	for _, c := range p.conns {
		switch {
		case c.failing() && !c.spec.Lane:
			return c
		case c.failing(), relapsing && c.spec.Lane && found == nil:
			found = c
		}
	}
	return found
}

// open reports whether the peer has a connection or a channel.
func (p *peer) open() bool {
	return !p.unreachable() || slices.ContainsFunc(p.conns, func(c *Conn) bool { return c.endedAt == 0 })
}

// mostPeersFail reports whether the cause of the faults is probably at this server. One peer alone proves nothing.
func (d *Detector) mostPeersFail(now time.Duration) bool {
	all, failing := 0, 0
	for _, p := range d.peers {
		if p.external || !p.open() {
			continue
		}
		all++
		if p.unreachable() || p.fault(now) != nil || p.missingFor >= unroutedTicks {
			failing++
		}
	}
	return failing > 1 && 2*failing > all
}

// Status describes the peers that send reports, by name. A fault makes this server unhealthy if it has faults with most peers, if it is
// one end of a partial partition, or if a route fails and the peer does not take the blame.
// So one bad server does not fail the checks of all.
func (d *Detector) Status() (all []survey.PeerNetwork) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.options.Clock()
	isolated := d.mostPeersFail(now)
	cuts := maps.Clone(d.cuts)
	for _, p := range d.peers {
		if p.external {
			if c := p.fault(now); c != nil {
				all = append(all, survey.PeerNetwork{Name: p.name, Fault: c.describeFault(), ToHub: c.spec.ToHub, Gateway: c.spec.Gateway})
			}
			continue
		}
		if p.last.echo == 0 || !p.open() {
			continue
		}
		s := survey.PeerNetwork{Name: p.name, Replaced: p.replaced}
		switch c := p.fault(now); {
		case p.missingFor >= missingTicks:
			s.Fault = p.describeMissing()
			s.Unhealthy = isolated || p.last.flags&flagIsolated == 0
		case p.unreachable():
			s.Fault = fmt.Sprintf("server %q does not answer", p.name)
			s.Unhealthy = isolated || d.cuts[p.id].ticks >= cutTicks
		case c != nil:
			s.Fault = c.describeFault()
			s.Unhealthy = isolated || (!c.spec.Lane && p.last.flags&flagIsolated == 0)
		}
		if s.Fault != "" {
			delete(cuts, p.id)
		}
		all = append(all, s)
	}
	for _, c := range cuts {
		if c.ticks >= missingTicks {
			all = append(all, survey.PeerNetwork{Name: c.name, Fault: c.describe(), Unhealthy: c.known || now-d.startedAt >= startupTime})
		}
	}
	slices.SortFunc(all, func(a, b survey.PeerNetwork) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

func (c *Conn) describeFault() string {
	return fmt.Sprintf("a connection to server %q loses data (%s, %s)", c.peer.name, c.spec.Role, c.spec.Address)
}

func (p *peer) describeMissing() string {
	return fmt.Sprintf("cannot open a connection to server %q (%s)", p.name, p.missing)
}

func (c cut) describe() string {
	return fmt.Sprintf("cannot reach server %q, although other servers can", c.name)
}
