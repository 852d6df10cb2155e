package cluster

import (
	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/route"
	"peregrine/internal/delivery"
)

// The methods in this file serve numbered publishes. They are only for package server, and routes may be nil.

// FlushServer calls done when a routed server has handled all that the loops have sent so far in an account and in its exporters.
func (s *Links) FlushServer(routes *Routes, account, server string, done func()) {
	s.registry.AfterTurns(func() {
		if routes == nil {
			done()
			return
		}
		route.FlushServer(routes, s.registry.SourceAccounts(account), server, done)
	})
}

// PingServer calls done when the route of an account to a server has made a round trip, has ended or is silent.
func (s *Links) PingServer(acc *delivery.Account, server string, done func()) {
	b := link.NewBarrier(done)
	for _, l := range link.TableOf(acc).Audience() {
		if l.Traits.Type == link.TypeRoute && l.Neighbour.Name == server {
			b.Post(l.Dispatcher.Loop, l.Flush)
		}
	}
	b.End()
}

// InterestVersion returns a number that rises when the links get new interest in an account.
func (s *Links) InterestVersion(acc *delivery.Account) uint64 { return link.TableOf(acc).Version() }

// FeedsLeaders reports whether a link brings messages for an account that no server of this cluster captures.
func (s *Links) FeedsLeaders(account string) bool { return s.registry.FeedsLeaders(account) }

// RoutesPermit reports whether the permissions of routes let a message leave this server, or else enter it.
func (s *Links) RoutesPermit(routes *Routes, subject []byte, leaves bool) bool {
	return routes == nil || route.Permits(routes, subject, leaves)
}
