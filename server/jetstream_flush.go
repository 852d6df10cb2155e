package server

import "sync/atomic"

// Flush calls done when the other servers of the cluster know the account's subscriptions so far, and JetStream has all
// messages that were published before they knew them.
func (p *place) Flush(done func()) {
	s := p.j.srv
	routes := s.routes.Load()
	if routes == nil {
		s.afterTurns(done)
		return
	}
	s.afterTurns(func() { routes.Flush(p.acc.Name, func() { s.afterTurns(done) }) })
}

// afterTurns calls done when each loop has finished a turn that began after the call.
func (s *Server) afterTurns(done func()) {
	dispatchers, left := s.hub.Dispatchers(), new(atomic.Int32)
	left.Store(int32(len(dispatchers)))
	finish := func() {
		if left.Add(-1) == 0 {
			done()
		}
	}
	for _, d := range dispatchers {
		if !d.Loop.Post(func() { d.Loop.AfterFlush(finish) }) {
			finish()
		}
	}
}
