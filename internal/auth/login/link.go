package login

import (
	"io"
	"net/netip"

	"peregrine/account"
	"peregrine/loop"
)

// LinkUsers are the users that may log in at a listener for other servers.
type LinkUsers struct {
	Directory *account.Directory
	// Own is set if the listener has users of its own. Neither a JWT nor an auth callout service admits anybody else then.
	Own bool
}

// AuthenticateLink decides about another server that logs in like a client, as a leaf node does.
// done may run on any goroutine, and does not run if the server leaves while it waits for its turn.
func (s *Service) AuthenticateLink(conn *loop.Conn, users LinkUsers, c *account.Client, done func(*account.Identity, error)) {
	l := &decision{service: s, conn: conn, from: otherServer{conn, users.Directory}, ownUsers: users.Own}
	l.authenticator().Authenticate(c, done)
}

// concludeOwnUser ends a login at a listener with users of its own. In operator mode the user's account may have to be fetched.
func (l *decision) concludeOwnUser(v finding) {
	s := l.service
	if v.err != nil || s.accounts == nil || v.id.Account == "" {
		l.done(v.id, v.err)
		return
	}
	l.await(&s.lookups, func() {
		if _, err := s.accounts.Lookup(v.id.Account); err != nil {
			l.done(nil, account.Denied("Account JWT lookup error: "+err.Error()))
			return
		}
		l.done(v.id, nil)
	})
}

// CheckLinkPassword compares the password of a route or gateway. A hash takes its turn with those
// of clients. done runs as for AuthenticateLink.
func (s *Service) CheckLinkPassword(conn *loop.Conn, peer netip.AddrPort, configured, given string, done func(ok bool)) {
	if s.linkPasswords.Quick(configured, given) {
		done(s.linkPasswords.Same(configured, given))
		return
	}
	l := &decision{service: s, conn: conn, from: otherServer{conn: conn}, client: &account.Client{Peer: peer}}
	l.await(&s.hashes, func() {
		ok := s.linkPasswords.Same(configured, given)
		s.failures.note(peer.Addr(), l.claimed(), !ok)
		done(ok)
	})
}

// otherServer is the requester for a link.
type otherServer struct {
	conn  *loop.Conn
	users *account.Directory // nil if only a password is compared
}

func (k otherServer) directory() *account.Directory { return k.users }

// presence ends the link unless the other server still waits. Unlike a client, a server never closes
// only its sending side.
func (k otherServer) presence() loop.PeerState {
	if k.conn.Peer() != loop.PeerThere {
		k.conn.Abort(io.EOF)
	}
	if k.conn.Gone() {
		return loop.PeerGone
	}
	return loop.PeerThere
}
