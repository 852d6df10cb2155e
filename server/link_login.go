package server

import (
	"io"
	"net/netip"

	"peregrine/account"
	"peregrine/loop"
)

// authenticateLeaf decides about a leaf node.
func (s *Server) authenticateLeaf(link *loop.Conn, c *account.Client, done func(*account.Identity, error)) {
	o := s.options()
	if o.Authenticator == nil && o.Operator == nil && !o.LeafNode.directory.Required() {
		done(account.NewIdentity(o.LeafNode.Account), nil)
		return
	}
	s.authenticator(&admission{srv: s, link: link}).Authenticate(c, done)
}

// checkLinkPassword compares the password of a route or gateway. A hash takes its turn with those of clients.
func (s *Server) checkLinkPassword(link *loop.Conn, peer netip.AddrPort, configured, given string, done func(ok bool)) {
	if s.linkPasswords.Quick(configured, given) {
		done(s.linkPasswords.Same(configured, given))
		return
	}
	l := &admission{srv: s, link: link, client: &account.Client{Peer: peer}}
	l.await(&s.hashes, func() {
		ok := s.linkPasswords.Same(configured, given)
		s.failures.note(peer.Addr(), l.claimed(), !ok)
		done(ok)
	})
}

// serverThere reports whether another server still waits for its login, and ends the link if it
// does not. Unlike a client, a server never closes only its sending side. On the link's loop.
func serverThere(link *loop.Conn) bool {
	if link.Peer() != loop.PeerThere {
		link.Abort(io.EOF)
	}
	return !link.Gone()
}
