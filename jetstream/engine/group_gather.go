package engine

import "peregrine/jetstream/internal/base/gather"

// On slow disks, a leader gathers its callers as the commit log does for a stream without replicas, see package gather. Their entries
// linger until the round under way is committed and its callers have returned. Then the disks of all replicas are idle, and write
// them together. The leader takes its own disk's latency for that of its followers.

// gatherWrites bounds the wait of an entry, in writes. If a commit takes longer, the network is slower than the disks, and rounds
// that overlap are faster.
const gatherWrites = 4

// countCallers adds the callers of this step to their entry.
func (g *Group) countCallers() {
	callers := takeCallers(g.app)
	if callers == 0 {
		return
	}
	g.gathering.Arrived(callers, g.host.now())
	if g.open != nil {
		g.callers += callers
	} else if n := len(g.inFlight); n > 0 {
		g.inFlight[n-1].callers += callers
	}
}

// expectCallers follows the commit of proposals, of which there is at least one.
func (g *Group) expectCallers(committed []proposal) {
	latency := g.host.latency()
	now := g.host.now()
	if g.InMemory() || now-committed[len(committed)-1].at >= int64(gatherWrites*latency) {
		g.gathering = gather.Callers{}
		return
	}
	callers := 0
	for _, p := range committed {
		callers += p.callers
	}
	g.gathering.Answered(callers, now, latency)
}

// gathersUntil returns the time until which the entries after the last round wait for callers, or 0.
func (g *Group) gathersUntil() int64 {
	if !g.gathering.Synchronous() {
		return 0
	}
	latency := g.host.latency()
	if g.backlog.uncommitted+len(g.open) >= gather.Bytes(latency) {
		return 0
	}
	now := g.host.now()
	sent, waiting, since := 0, 0, now
	for _, p := range g.inFlight {
		waiting += p.callers
		since = min(since, p.at)
		if p.round {
			sent += waiting
			waiting = 0
			since = now
		}
	}
	waiting += g.callers
	until := since + int64(gatherWrites*latency)
	if sent == 0 || sent+waiting < 2 {
		until = min(until, g.gathering.Until(waiting, now))
	}
	if until <= now {
		return 0
	}
	return until
}
