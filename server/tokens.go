package server

import (
	"cmp"
	"slices"
	"sync"

	"peregrine/account"
	"peregrine/account/operator"
	"peregrine/cluster"
	"peregrine/internal/auth/login"
	"peregrine/internal/auth/resolver"
)

// OperatorMode configures accounts and users that are JWTs signed by operators.
type OperatorMode = resolver.Mode

// ResolverOptions say where the tokens of accounts are found.
type ResolverOptions = resolver.Options

// ResolverKind selects a resolver.
type ResolverKind = resolver.Kind

// MemoryResolver knows the preloaded tokens. URLResolver asks a web server.
// FullResolver keeps all tokens in a folder, the same ones on all servers.
// CacheResolver keeps the tokens in use in a folder.
const (
	MemoryResolver = resolver.Memory
	URLResolver    = resolver.URL
	FullResolver   = resolver.Full
	CacheResolver  = resolver.Cache
)

// underOperators sets o.Activate, so that activation tokens are checked.
func (s *Server) underOperators(o *Options) {
	if o.Operator == nil {
		return
	}
	o.Activate = func(exporter string, ex *account.Export, importer string, im *account.Import) bool {
		return s.tokens.Activates(exporter, ex, importer, im)
	}
}

// openResolver runs before the server starts.
func (s *Server) openResolver() error {
	if s.tokens == nil {
		return resolver.OpenIdle(s.options().IdleResolver, s.quit)
	}
	return s.tokens.Open()
}

func (s *Server) startResolver() error {
	if s.tokens == nil {
		return resolver.StartIdle(s.options().IdleResolver)
	}
	return s.tokens.Start()
}

// synchronizeResolver runs when the links have started.
func (s *Server) synchronizeResolver() error {
	o := s.options()
	s.tokens.Synchronize(o.routed() || o.Gateway.used() || (o.LeafNode != nil && len(o.LeafNode.Remotes) > 0))
	return nil
}

// resolverHost implements resolver.Host.
type resolverHost struct{ srv *Server }

func (h resolverHost) Mode() *resolver.Mode  { return h.srv.options().Operator }
func (h resolverHost) SystemAccount() string { return h.srv.directory().System() }
func (h resolverHost) OtherServers() int     { return h.srv.api.remote.servers() }

// fetch loads an account for a link. The link reports an account that stays unknown.
func (h resolverHost) fetch(name string) {
	if h.srv.tokens != nil {
		_, _ = h.srv.tokens.Lookup(name)
	}
}

func (h resolverHost) GatewayCluster() string {
	if o := h.srv.options(); o.Gateway.used() {
		return o.ClusterName
	}
	return ""
}

func (h resolverHost) Queues() resolver.Queues {
	q := &h.srv.api.queues
	return resolver.Queues{Updates: q.claims, Lookups: q.lookups, Answers: q.answers}
}

func (h resolverHost) Define(definitions []*account.Definition) []*account.Problem {
	defer h.srv.followJetStream(definitions)
	return h.srv.linking.defineAccounts(definitions...)
}

func (h resolverHost) Changed(from, to *operator.Account) {
	s := h.srv
	if !s.hub.Running() {
		return
	}
	s.endLeafLogins(to.Name, func(id *account.Identity) (Reason, string) {
		cause := login.Revocation(id, from, to)
		if cause == login.NotRevoked && login.FollowDefaults(id, to) != nil {
			return ClientClosed, "" // only the handshake tells a leaf node its permissions
		}
		return revocation(cause)
	})
	s.withYoungest(to.Name, to.Definition.Limits.Connections, func(w *worker, over map[uint64]bool) {
		w.eachOf(to.Name, func(c *session) {
			if over[c.Conn.ID()] {
				c.tooManyInAccount()
				return
			}
			c.followAccount(from, to)
		})
	})
}

func (h resolverHost) AwaitSessions() {
	for range 2 { // withYoungest posts to each loop twice: to list sessions, and then to run f
		h.srv.onLoops(func(*worker) {})
	}
}

func (h resolverHost) Expired(name string) {
	s := h.srv
	if !s.hub.Running() {
		return
	}
	s.endLeafLogins(name, func(*account.Identity) (Reason, string) { return AuthenticationExpired, errAccountExpired })
	for _, w := range s.workers {
		w.Loop.Post(func() {
			w.eachOf(name, func(c *session) { c.closeWith(errAccountExpired, AuthenticationExpired) })
		})
	}
}

// endLeafLogins closes the leaf nodes of an account for which judge returns a reason other than 0.
// The leaf node gets the text in an -ERR line, unless the text is empty.
func (s *Server) endLeafLogins(name string, judge func(*account.Identity) (_ Reason, text string)) {
	n := s.leafNodes.Load()
	if n == nil {
		return
	}
	n.EndLogins(name, func(id *account.Identity) (cluster.Reason, string) {
		if r, text := judge(id); r != 0 {
			return cluster.Reason(r.String()), text
		}
		return "", ""
	})
}

// revocation returns how a leaf node is closed for a cause. The reason is 0 if the link stays.
func revocation(cause login.Cause) (_ Reason, text string) {
	switch cause {
	case login.BearerForbidden:
		return AuthenticationFailure, errAuthorization
	case login.UserRevoked:
		return CredentialsRevoked, errAuthRevoked
	case login.SignerChanged:
		return AuthenticationFailure, ""
	}
	return 0, ""
}

// checkLeafLogin closes a leaf node that has just become ready, if the token of its account has changed
// against it since the decision. resolverHost sees only the links that are ready. who is nil for a hub.
func (s *Server) checkLeafLogin(name string, who *account.Identity) {
	if who == nil || s.logins.Check(who) == nil {
		return
	}
	s.endLeafLogins(name, func(id *account.Identity) (Reason, string) {
		if id == who {
			return AuthenticationFailure, errAuthorization
		}
		return 0, ""
	})
}

// eachOf calls f for the open sessions in an account. f may close them.
func (w *worker) eachOf(name string, f func(c *session)) {
	w.each(func(c *session) {
		if c.Account.Name == name && !c.stage.closing && c.Who != nil {
			f(c)
		}
	})
}

// withYoungest runs f on every loop. over holds the ids of the account's
// youngest sessions, as many as exceed limit.
func (s *Server) withYoungest(name string, limit int64, f func(w *worker, over map[uint64]bool)) {
	acc := s.accounts.find(name)
	if limit < 0 || acc == nil || acc.Connections() <= limit {
		for _, w := range s.workers {
			w.Loop.Post(func() { f(w, nil) })
		}
		return
	}
	// Each loop adds its sessions of the account; the last loop chooses the
	// youngest ones of all loops.
	type candidate struct {
		id     uint64
		opened int64
	}
	var mu sync.Mutex // guards all and left
	var all []candidate
	left := len(s.workers)
	for _, w := range s.workers {
		w.Loop.Post(func() {
			var mine []candidate
			w.eachOf(name, func(c *session) { mine = append(mine, candidate{c.Conn.ID(), c.Opened.UnixNano()}) })
			mu.Lock()
			all = append(all, mine...)
			left--
			last := left == 0
			mu.Unlock()
			if !last {
				return
			}
			slices.SortFunc(all, func(a, b candidate) int {
				return cmp.Or(cmp.Compare(a.opened, b.opened), cmp.Compare(a.id, b.id))
			})
			over := make(map[uint64]bool)
			for _, k := range all[min(int64(len(all)), limit):] {
				over[k.id] = true
			}
			for _, w := range s.workers {
				w.Loop.Post(func() { f(w, over) })
			}
		})
	}
}

// followAccount applies the account's new token to a session. The order of the
// steps decides which of several reasons the client receives.
func (c *session) followAccount(from, to *operator.Account) {
	who := c.Who
	c.refresh(to)
	if c.stage.closing {
		return
	}
	switch login.Revocation(who, from, to) {
	case login.BearerForbidden:
		c.debugf("Bearer User JWT not allowed")
		c.violation(AuthenticationFailure)
	case login.UserRevoked:
		c.closeWith(errAuthRevoked, CredentialsRevoked)
	case login.SignerChanged:
		c.close(AuthenticationFailure)
	}
}

// refresh applies the account's new limits, and its default permissions if the
// session uses those.
func (c *session) refresh(to *operator.Account) {
	if id := login.FollowDefaults(c.Who, to); id != nil {
		c.adopt(id)
	}
	c.applyLimits()
	if max := c.auth.maxSubs; max >= 0 && int64(len(c.Subs)) >= max {
		c.tooManySubs()
	}
}

// tooManySubs closes a session that has more subscriptions than its limit now
// allows.
func (c *session) tooManySubs() {
	c.sendErr(errMaxSubscriptions)
	c.errorf("%s", errMaxSubscriptions)
	c.close(MaxSubscriptionsExceeded)
}

// adopt gives a session another identity in the same account.
func (c *session) adopt(id *account.Identity) {
	c.Who = id
	c.SetPermissions(id.Permissions)
	c.protocol.ReviewSubscriptions()
}

// closeWith sends the client an error and closes the session.
func (c *session) closeWith(text string, r Reason) {
	if c.stage.closing {
		return
	}
	c.sendErr(text)
	c.debugf("%s", text)
	c.close(r)
}

// tooManyInAccount closes a session because its account has too many
// connections.
func (c *session) tooManyInAccount() {
	c.sendErr(errMaxAccountConnections)
	c.errorf("%s", c.blamed(errMaxAccountConnections))
	c.close(MaxAccountConnectionsExceeded)
}

// violation closes a session that has lost the right to be connected.
func (c *session) violation(r Reason) {
	if c.stage.closing {
		return
	}
	if who := c.Who; who != nil && who.User != "" {
		c.errorf("authentication error - JWT User %q", who.User)
	} else {
		c.errorf("authentication error")
	}
	c.sendErr(errAuthorization)
	c.close(r)
	c.tellAuthError(r)
}
