package server

// Flush calls done when the other servers of the cluster know the account's subscriptions so far, and JetStream has all
// messages that were published before they knew them.
func (p *namespace) Flush(done func()) { p.flush(false, done) }

// FlushAway is Flush for the servers of other clusters, too.
func (p *namespace) FlushAway(done func()) { p.flush(true, done) }

func (p *namespace) flush(otherClusters bool, done func()) {
	s := p.j.srv
	s.links.Flush(s.routes.Load(), p.acc.Name, otherClusters, done)
}

// Fence sets a fence on all routes that bring messages into the account. JetStream tells by it which messages were sent before its
// next subscriptions.
func (p *namespace) Fence(answered func()) uint64 {
	s := p.j.srv
	return s.links.Fence(s.routes.Load(), p.acc.Name, answered)
}

// InterestSyncs returns a number that changes when a route is sent existing subscriptions of the account.
func (p *namespace) InterestSyncs() uint64 { return p.j.srv.links.InterestSyncs(p.acc.Name) }

// fenced is a link to another server.
type fenced interface{ OpenFence() uint64 }
