package server

// Flush calls done when the other servers of the cluster know the account's subscriptions so far, and JetStream has all
// messages that were published before they knew them.
func (p *place) Flush(done func()) { p.flush(false, done) }

// FlushAway is Flush for the servers of other clusters, too.
func (p *place) FlushAway(done func()) { p.flush(true, done) }

func (p *place) flush(otherClusters bool, done func()) {
	s := p.j.srv
	s.links.Flush(s.routes.Load(), p.acc.Name, otherClusters, done)
}
