package server

import (
	"cmp"
	"slices"
	"time"

	"peregrine/account"
	"peregrine/internal/auth/login"
)

// A reload reviews every session on its loop. The session keeps its identity,
// perhaps with other permissions and limits; or it is authenticated again with
// the credentials of its CONNECT; or it is closed.

// reviewIdentity applies new options to the identity of a session.
func (c *session) reviewIdentity(before, after *Options) {
	c.applyLimits()
	switch {
	case c.stage.closing || c.auth.held(): // a held session is authenticated again when its answer comes
	case !c.stage.connected && !c.speaksNATS: // it begins with a login in any case
	case !c.stage.connected && !c.auth.awaiting && c.authRequired():
		// The client has not logged in yet, and now it has to. It loses the
		// subscriptions that it made without a login.
		c.DropAllSubs()
		c.startAwaiting()
	case !c.stage.connected:
		c.auth.awaiting = c.authRequired()
		if !c.auth.awaiting {
			c.closeAt(time.Time{})
		}
	default:
		c.reviewLogin(before, after)
	}
	if !c.stage.closing && c.auth.maxSubs >= 0 && int64(len(c.Subs)) > c.auth.maxSubs {
		c.tooManySubs()
	}
}

// reviewLogin carries out the verdict about a session that has logged in.
func (c *session) reviewLogin(before, after *Options) {
	verdict, id := login.Review(before.login(), after.login(), login.Member{
		Identity: c.Who, Claimed: cmp.Or(c.connect.Nkey, c.connect.User),
		Account: c.Account.Name, AccountGone: c.w.srv.accounts.find(c.Account.Name) != c.Account,
		Before: c.directoryOf(before), After: c.directoryOf(after),
	})
	switch verdict {
	case login.Reconnect:
		c.explainToHTTP(after)
		c.close(ClientClosed)
	case login.Reauthenticate:
		if c.stage.draining { // its messages have arrived under the old login
			return
		}
		c.auth.again = true
		c.authenticate(c.protocol.ReviewSubscriptions)
	case login.Update:
		rules := c.Rules()
		if err := c.become(id); err != nil {
			c.denied(err)
		} else if c.Rules() != rules {
			c.protocol.ReviewSubscriptions()
		}
	}
}

// explainToHTTP tells a session of the HTTP API why a reload closes it, so that its events get an end.
func (c *session) explainToHTTP(after *Options) {
	switch p := c.pipe(); {
	case p == nil:
	case c.Who.Configured != nil && c.directoryOf(after).User(c.Who.Configured.ID()) == nil:
		c.sendErr(errAuthorization)
	case !p.shared: // the login may work again, so the status is 503
		c.sendErr("Login Changed By A Reload")
	}
}

// evictFrom closes the youngest connections of accounts that have more
// connections than their limit.
func (s *Server) evictFrom() {
	if len(s.crowded()) == 0 {
		return
	}
	open := s.OpenConnections(ConnQuery{}) // all loops have closed the sessions that the reload ends, so the counts are right
	over := s.crowded()
	slices.SortFunc(open, func(a, b *ConnInfo) int { return cmp.Or(b.Opened.Compare(a.Opened), cmp.Compare(b.ID, a.ID)) })
	for _, info := range open {
		if over[info.Account] <= 0 {
			continue
		}
		over[info.Account]--
		s.closeOn(info, func(c *session) { c.denied(&account.Denial{Kind: account.TooManyConnections}) })
	}
}

// crowded returns the accounts over their connection limit, with the number of
// connections beyond it.
func (s *Server) crowded() map[string]int64 {
	over := make(map[string]int64)
	for _, a := range s.accounts.all() {
		limit := a.Definition.Load().Limits.Connections
		if n := a.Connections() - limit; limit >= 0 && n > 0 {
			over[a.Name] = n
		}
	}
	return over
}

// closeOn runs f for the session that info describes, unless it has ended.
func (s *Server) closeOn(info *ConnInfo, f func(c *session)) {
	w := s.workers[info.Loop]
	w.Loop.Post(func() {
		w.each(func(c *session) {
			if c.Conn.ID() == info.ID && !c.stage.closing {
				f(c)
			}
		})
	})
}
