package server

import (
	"errors"
	"fmt"
	"slices"

	"peregrine/internal/auth/resolver"
	"peregrine/internal/config"
)

// Reload applies new options while the server runs. These may change: debug, trace
// and its form, max_connections, max_control_line and max_connect_line (not beyond the part of a cut
// line that the loops can keep), max_payload, max_pending, max_subscriptions and
// max_sub_tokens, pings, users, accounts with their permissions and limits,
// write_deadline, lame duck times, the stalling of producers, client_advertise,
// TLS for later connections, and pinned keys and authorities for all connections.
// All other options must be the same as before.
//
// On an error nothing has changed. Reload returns when all loops use the new
// options, so it must not be called on a loop.
func (s *Server) Reload(o Options) error {
	old := s.options()
	if err := o.followLeafNodes(old); err != nil {
		return err
	}
	o.DontListen = old.DontListen
	o.keepLayout(old)
	if err := o.complete(); err != nil {
		return err
	}
	if old.LinkLoops == 0 { // loops cannot be added
		o.LinkLoops = 0
	}
	if err := fixed(old, &o); err != nil {
		return err
	}
	s.underOperators(&o)
	book, err := plan(&o)
	if err != nil {
		return err
	}
	s.mu.Lock()
	running := s.running && !s.stopped
	s.mu.Unlock()
	if err := s.tls.set(&o, running); err != nil {
		return err
	}
	o.Port, o.ServerName, o.Program = old.Port, old.ServerName, old.Program
	if o.Cluster != nil && o.Cluster.Name == "" {
		o.ClusterName = old.ClusterName
	}
	o.Directory.Follow(old.Directory)
	s.accounts.follow(o.Directory, s.tokens.Known)
	if running {
		s.configureClientAccess(&o) // first, so that a login with the new directory does not meet the old issuers
	}
	s.opts.Store(&o)
	s.ResizeMemory()
	s.clientLimits.Store(clientLimits(&o))
	s.linking.linkAll(book)
	s.tokens.Reload()
	if !running {
		return nil
	}
	s.info.refresh()
	if n := s.leafNodes.Load(); n != nil && o.LeafNode != nil {
		n.Reload(s.leafOptions())
		if o.ClusterName != old.ClusterName {
			n.Rename()
		}
	}
	// A client that has lost a permission must not be able to use it after
	// Reload has returned.
	s.onLoops(func(w *worker) { w.reload(old, &o) })
	if r := s.routes.Load(); r != nil {
		r.Reload(s.routeOptions())
	}
	if g := s.gateways.Load(); g != nil && o.Gateway.used() {
		g.Reload(s.gatewayOptions())
	}
	if s.leafNodes.Load() == nil {
		if err := s.startFirstRemotes(); err != nil {
			return err
		}
	}
	s.extension.startWatchingHubs()
	s.reloadListeners(old, &o)
	s.tls.finishReview(func() { s.onLoops(func(*worker) {}) })
	s.evict(o.MaxConn)
	s.evictFrom()
	return s.reloadJetStream()
}

// followLeafNodes keeps the links to other servers, although the last remote may be gone. A reload may add remotes, but no port.
func (o *Options) followLeafNodes(old *Options) error {
	was := old.LeafNode != nil && old.LeafNode.Used
	switch {
	case !was && o.LeafNode != nil && o.LeafNode.Used && o.LeafNode.Port != 0:
		return fmt.Errorf("config reload not supported for leafnodes.port: old=0, new=%d", o.LeafNode.Port)
	case was:
		own := LeafNodeOptions{}
		if o.LeafNode != nil {
			own = *o.LeafNode
		}
		own.Used, o.LeafNode = true, &own
	}
	return nil
}

// changeable are options that this server can change while it runs, although a reload of the
// configuration file refuses that, as nats-server does. The outbound limit may also be the
// result of the machine's memory; a change has no effect.
var changeable = []string{
	"max_pending", "max_subscriptions", "max_sub_tokens", "write_timeout",
	"lame_duck_duration", "lame_duck_grace_period", "peregrine.outbound_limit",
	"server_name", // fixed compares it
}

// fixed returns an error for the first option that cannot change.
func fixed(old, o *Options) error {
	if err := config.CheckReload(old, o, changeable...); err != nil {
		return err
	}
	for _, f := range []struct {
		name     string
		old, new any
	}{
		{"peregrine.engine", old.Engine, o.Engine},
		{"allow_non_tls", old.TLS.allowsNonTLS(), o.TLS.allowsNonTLS()},
		{"tls.verify_and_map", old.TLS.maps(), o.TLS.maps()},
		{"tls.connection_rate_limit", old.TLS.rateLimit(), o.TLS.rateLimit()},
	} {
		if f.old != f.new {
			return fmt.Errorf("config reload not supported for %s: old=%v, new=%v", f.name, f.old, f.new)
		}
	}
	if old.replicates() != o.replicates() {
		return errors.New("config reload not supported for turning JetStream on or off in a cluster: restart the server")
	}
	if err := checkListenersReload(old, o); err != nil {
		return err
	}
	if o.ServerName != "" && o.ServerName != old.ServerName {
		return fmt.Errorf("config reload not supported for server_name: old=%v, new=%v", old.ServerName, o.ServerName)
	}
	return resolver.CheckReload(old.Operator, o.Operator)
}

// reload applies the new options to the sessions of one loop.
func (w *worker) reload(old, new *Options) {
	o, limits := w.srv.options(), w.srv.clientLimits.Load()
	w.Dispatcher.Reload()
	w.each(func(c *session) {
		c.parser.MaxControlLine, c.parser.MaxConnectLine = o.MaxControlLine, o.MaxConnectLine
		c.Conn.SetLimits(limits)
		c.auth.told = false
		c.reviewIdentity(old, new)
		c.reviewRates()
		if !o.login().TrustsProxyOf(c.Who) {
			c.violation(ProxyNotTrusted)
		}
		if c.stage.connected && !c.stage.closing && !c.auth.held() && !c.auth.told {
			c.tellConnect() // the session was reviewed without a new login
		}
		if !c.stage.closing && c.preface.phase == speaking {
			c.startPing()
		}
	})
}

// evict closes the youngest connections beyond max.
func (s *Server) evict(max int) {
	over := s.connections.Load() - int64(max)
	if max < 0 {
		over = s.connections.Load()
	}
	if over <= 0 {
		return
	}
	open := s.OpenConnections(ConnQuery{})
	slices.SortFunc(open, func(a, b *ConnInfo) int { return b.Opened.Compare(a.Opened) })
	for _, info := range open[:min(int(over), len(open))] {
		s.closeOn(info, (*session).tooManyConnections)
	}
}
