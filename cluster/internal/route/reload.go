package route

import (
	"cmp"
	"maps"
	"net/url"
	"slices"

	"peregrine/account"
	"peregrine/cluster/internal/compress"
	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/wire"
)

// Reload applies new options to routes. Host and Port stay. It must not be called on a loop.
//
// A change of the pool, of the accounts with routes of their own, or of the use of compression or TLS makes all
// routes again, which takes about a second.
func (r *Routes) Reload(o Options) {
	old := r.o()
	checked := make(map[link.ID]bool)
	refused := r.refusedLogins(old, &o, checked)
	again := old.PoolSize != o.PoolSize || !slices.Equal(old.Accounts, o.Accounts) || (old.TLS == nil) != (o.TLS == nil) ||
		(old.Compression != o.Compression && !(compress.IsLevel(old.Compression) && compress.IsLevel(o.Compression)))
	o.Host = old.Host
	o.Port = old.Port
	o.Self.Port = old.Self.Port
	o.Self.LinkLoops = old.Self.LinkLoops
	r.announceLanes(&o)
	rules := !sameRule(old.Import, o.Import) || !sameRule(old.Export, o.Export)
	if rules { // before the other servers get the new rules and send their interest again
		r.setRules(o.Import, o.Export)
	}
	var dropped []string
	r.step(nil, func(m *Mesh, out []Effect) []Effect {
		if (old.TLS == nil) == (o.TLS == nil) {
			dropped = m.serversOf(removedHosts(m.o.Routes, o.Routes))
		} else {
			dropped = slices.Collect(maps.Keys(m.peers))
		}
		r.set(o)
		return m.Reload(o.MeshOptions, refused, again, rules, out)
	})
	if late := r.refusedLogins(old, &o, checked); len(late) > 0 { // they have logged in while hashes were compared
		r.step(nil, func(m *Mesh, out []Effect) []Effect { return m.Reload(o.MeshOptions, late, false, false, out) })
	}
	if rules {
		r.announceURLs() // its watchers follow link.Cluster.Restricted
	}
	r.recheckLanes(old, &o, dropped)
	r.registry.WarnInsecure(old.TLS, o.TLS, "routes")
	reload := func(l *link.Link) {
		l.Conn.SetLimits(r.limits.Load())
		l.Reload(o.PingInterval, o.MaxPingsOut, o.Compression, o.Thresholds)
	}
	r.each(func(l *link.Link, t *dialect) {
		if l.ReviewCertificate(o.TLS) && o.ByCertificate && t.dial == nil && t.opened {
			l.CheckKnownHost(o.Known)
		}
		reload(l)
		l.EachDataConn(reload)
	})
}

// refusedLogins returns the connections whose logins o refuses. It skips those in checked, and adds the others to it.
//
// A discovered server that this one has dialled has sent no login. It counts with the login that it has accepted.
func (r *Routes) refusedLogins(old, o *Options, checked map[link.ID]bool) map[link.ID]bool {
	changed := o.User != old.User || o.Password != old.Password
	r.conns.Mu.Lock()
	logins := make(map[link.ID]wire.Connect)
	for id, t := range r.mesh.links {
		switch {
		case checked[id]:
		case !t.solicited && t.connected:
			logins[id] = t.login
		case changed && t.discovered():
			logins[id] = wire.Connect{User: t.dial.User, Password: t.dial.Password}
		}
	}
	r.conns.Mu.Unlock()

	refused := make(map[link.ID]bool)
	for id, c := range logins {
		checked[id] = true
		if o.asksForLogin() && (c.User != o.User || !account.SamePassword(o.Password, c.Password)) {
			refused[id] = true
		}
	}
	return refused
}

func sameRule(a, b *account.SubjectPermission) bool {
	if a == nil || b == nil {
		return a == b
	}
	return slices.Equal(a.Allow, b.Allow) && slices.Equal(a.Deny, b.Deny)
}

// each runs f for every route on its loop.
func (r *Routes) each(f func(l *link.Link, t *dialect)) {
	for l, t := range r.conns.All() {
		l.Dispatcher.Loop.Post(func() { f(l, t) })
	}
}

// setRules changes which interest crosses routes. The other servers get the interest that is now allowed, and the end of
// the interest that is now denied. Remote interest that the rules deny is removed.
func (r *Routes) setRules(in, out *account.SubjectPermission) {
	before, now := r.imports.Load(), newRule(in)
	r.imports.Store(now)
	r.exports.Store(newRule(out))
	r.each(func(l *link.Link, t *dialect) {
		if !l.IsReady() {
			return
		}
		for _, acc := range l.Registry.Config.Accounts() {
			if t.Carries(l, acc.Name) {
				l.SendFilterChange(link.TableOf(acc), before.asks, now.asks, t.interestLine)
			}
		}
		l.DropInterest(func(subject string) bool { return !r.exports.Load().allows(subject) })
	})
}

// LameDuck tells the other servers that this one is going to end, so that they do not send clients here.
func (r *Routes) LameDuck() { r.step(nil, (*Mesh).LameDuck) }

// LameDuck tells the other servers that this one is going to end.
func (m *Mesh) LameDuck(out []Effect) []Effect {
	m.self.LameDuck = true
	return m.announce(out)
}

// announce sends the present INFO over one route to each server.
func (m *Mesh) announce(out []Effect) []Effect {
	for _, id := range slices.Sorted(maps.Keys(m.peers)) {
		i := m.self
		out = append(out, Effect{Do: Send, Link: m.peers[id].routes()[0].id, Bytes: i.Line()})
	}
	return out
}

// removedHosts returns "host:port" of the URLs that are gone, or have another login now.
func removedHosts(before, now []*url.URL) (hosts []string) {
	for _, old := range before {
		if !slices.ContainsFunc(now, func(u *url.URL) bool { return dialOf(u) == dialOf(old) }) {
			hosts = append(hosts, old.Host)
		}
	}
	return hosts
}

// discovered reports whether this server has dialled a server that the configuration does not name.
func (r *conn) discovered() bool {
	configured := func(c *conn) bool { return c.dial != nil && c.dial.Explicit }
	return r.solicited && r.dial != nil && !r.dial.Explicit && (r.peer == nil || !slices.ContainsFunc(r.peer.routes(), configured))
}

// belongsTo reports whether the connection stands for a URL of the configuration with one of these hosts.
func (r *conn) belongsTo(hosts []string) bool {
	return r.dial != nil && r.dial.Explicit && slices.Contains(hosts, r.dial.Address)
}

// serversOf returns the ids of the servers with a route that belongs to one of the hosts.
func (m *Mesh) serversOf(hosts []string) (ids []string) {
	for id, p := range m.peers {
		if slices.ContainsFunc(p.routes(), func(r *conn) bool { return r.belongsTo(hosts) }) {
			ids = append(ids, id)
		}
	}
	return ids
}

// leadsTo reports whether one of the servers has last answered at a host of the configuration.
func (m *Mesh) leadsTo(host string, servers []string) bool {
	return slices.ContainsFunc(m.addressesOf(host), func(at string) bool { return slices.Contains(servers, m.found[cmp.Or(at, host)]) })
}

// Reload applies new options. The connections in refused have sent a wrong password. If again is set, all routes
// are made again. If update is set, the other servers get a new INFO line.
func (m *Mesh) Reload(o MeshOptions, refused map[link.ID]bool, again, update bool, out []Effect) []Effect {
	before := m.o.Routes
	single := m.o.Accounts
	removed := removedHosts(before, o.Routes)
	dropped := m.serversOf(removed)
	renamed := o.Name != m.o.Name && !o.Dynamic
	if o.Dynamic {
		o.Name = m.o.Name
		o.Dynamic = m.o.Dynamic
	}
	ldm := m.self.LameDuck
	m.setOptions(o)
	m.self.LameDuck = ldm
	for _, id := range m.ids() {
		switch r := m.links[id]; {
		case r.closing:
		case refused[id]:
			if r.discovered() {
				m.endDial(r) // that server must not learn the new password
			}
			out = m.refuse(r, link.AuthenticationFailure, "Authorization Violation", out)
		case r.peer != nil && slices.Contains(dropped, r.peer.info.ID): // all its routes, because a pool with gaps loses messages
			if r.dial != nil && !r.dial.Explicit {
				r.dial = nil
			}
			out = m.refuse(r, link.RouteRemoved, "", out)
		case again, r.belongsTo(removed):
			out = m.refuse(r, link.RouteRemoved, "", out)
		case renamed:
			out = m.refuse(r, link.ClusterNameConflict, "", out)
		}
	}
	for _, u := range o.Routes {
		if !slices.ContainsFunc(before, func(old *url.URL) bool { return old.Host == u.Host }) || m.leadsTo(u.Host, dropped) {
			out = m.dialConfigured(dialOf(u), out)
			continue
		}
		for _, account := range o.Accounts {
			d := dialOf(u)
			if o.PoolSize > 0 && !slices.Contains(single, account) {
				d.Account = account
				for _, d.at = range m.addressesOf(u.Host) {
					out = m.dial(d, 0, out)
				}
			}
		}
	}
	if update { // over each route: the other server sends the interest of its accounts again
		for _, id := range slices.Sorted(maps.Keys(m.peers)) {
			for _, r := range m.peers[id].routes() {
				i := m.self
				out = append(out, Effect{Do: Send, Link: r.id, Bytes: i.Line()})
			}
		}
	}
	return out
}
