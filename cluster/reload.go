package cluster

import (
	"net/url"
	"slices"

	"peregrine/account"
)

// Reload applies new options to routes. Host and Port stay. It must not be called on a loop.
//
// A change of the pool, of the accounts with routes of their own, or of the use of compression or TLS makes all
// routes again, which takes about a second.
func (r *Routes) Reload(o RouteOptions) {
	old := r.o()
	r.mu.Lock()
	logins := make(map[LinkID]routeConnect)
	for id, t := range r.mesh.links {
		if !t.solicited && t.connected {
			logins[id] = t.login
		}
	}
	r.mu.Unlock()

	refused := make(map[LinkID]bool)
	for id, c := range logins {
		if o.User != "" && !o.ByCertificate && (c.User != o.User || !account.SamePassword(o.Password, c.Password)) {
			refused[id] = true
		}
	}
	again := old.PoolSize != o.PoolSize || !slices.Equal(old.Accounts, o.Accounts) || (old.TLS == nil) != (o.TLS == nil) ||
		old.Compression != o.Compression && !(isLevel(old.Compression) && isLevel(o.Compression))
	o.Host, o.Port, o.Self.Port = old.Host, old.Port, old.Self.Port
	rules := !sameRule(old.Import, o.Import) || !sameRule(old.Export, o.Export)
	if rules { // before the other servers hear of it, and tell their interest again
		r.setRules(o.Import, o.Export)
	}
	r.step(nil, func(m *Mesh, out []Effect) []Effect {
		r.set(o)
		return m.Reload(o.MeshOptions, refused, again, rules, out)
	})
	r.links.warnInsecure(old.TLS, o.TLS, "routes")
	r.each(func(l *Link) {
		l.Conn.SetLimits(r.limits.Load())
		if t := l.dialect.(*routeLink); l.recheck(o.TLS) && o.ByCertificate && t.dial == nil && t.opened {
			l.expects(o.Known)
		}
		l.pinging.every, l.pinging.most = o.PingInterval, o.MaxPingsOut
		clear(l.accounts)
		if l.packing != nil && isLevel(o.Compression) {
			l.thresholds = nil
			l.packing.level.Store(&o.Compression)
			if o.Compression == CompressionAuto {
				l.thresholds = o.Thresholds
			}
		}
	})
}

// isLevel reports whether a mode compresses without the other server's choice.
func isLevel(mode string) bool { return Compresses(mode) && mode != CompressionAccept }

func sameRule(a, b *account.SubjectPermission) bool {
	if a == nil || b == nil {
		return a == b
	}
	return slices.Equal(a.Allow, b.Allow) && slices.Equal(a.Deny, b.Deny)
}

// each runs f for every route on its loop.
func (r *Routes) each(f func(l *Link)) {
	for _, l := range r.all() {
		l.Dispatcher.Loop.Post(func() { f(l) })
	}
}

// setRules changes which interest crosses routes. The other servers are told what is new and what has
// ended, and their interest that is not accepted any more is forgotten.
func (r *Routes) setRules(in, out *account.SubjectPermission) {
	before, now := r.imports.Load(), newRule(in)
	r.imports.Store(now)
	r.exports.Store(newRule(out))
	r.each(func(l *Link) {
		if !l.ready {
			return
		}
		for _, acc := range l.links.c.Accounts() {
			if l.dialect.Carries(l, acc.Name) {
				l.retell(ledgerOf(acc), before, now)
			}
		}
		for _, c := range l.carriers {
			c.forgetSome(func(subject string) bool { return !r.exports.Load().allows(subject) }, func() bool { return false })
		}
	})
}

// retell tells the difference between two rules.
func (l *Link) retell(g *Ledger, before, now *rule) {
	stripes := g.stripes.Load()
	if stripes == nil {
		return
	}
	for n := range stripes {
		s := &stripes[n]
		s.mu.Lock()
		s.whole(func(p *ledgerPart) {
			for i, e := range p.entries {
				if had, has := before.allows(i.Subject), now.allows(i.Subject); had != has {
					l.retellOne(g, i, &e, has)
				}
			}
		})
		s.mu.Unlock()
	}
}

// retellOne tells an interest that crosses the route from now on, or its end if has is false.
func (l *Link) retellOne(g *Ledger, i Interest, e *Entry, has bool) {
	own := l.Conn.Loop()
	for _, cluster := range l.clusters(e) {
		weight := int32(0)
		if has {
			weight = l.dialect.Weight(l, cluster, e)
		}
		if q := own.Queue(l.Conn, interestMax(g, i, cluster)); q != nil {
			own.Commit(q, l.dialect.(*routeLink).interestLine(own.Reserve(q, interestMax(g, i, cluster)), g.acc.Name, i, cluster, weight))
		}
	}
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
	for _, id := range sortedKeys(m.peers) {
		i := m.self
		out = append(out, Effect{Do: Send, Link: m.peers[id].routes()[0].id, Bytes: i.line()})
	}
	return out
}

// Reload applies new options. The connections in refused have sent a wrong password. If again is set, all routes
// are made again; otherwise news tells the other servers about this one.
func (m *Mesh) Reload(o MeshOptions, refused map[LinkID]bool, again, news bool, out []Effect) []Effect {
	before, single := m.o.Routes, m.o.Accounts
	renamed := o.Name != m.o.Name && !o.Dynamic
	if o.Dynamic {
		o.Name, o.Dynamic = m.o.Name, m.o.Dynamic
	}
	ldm := m.self.LameDuck
	m.setOptions(o)
	m.self.LameDuck = ldm
	for _, id := range m.ids() {
		switch r := m.links[id]; {
		case r.closing:
		case refused[id]:
			out = m.refuse(r, AuthenticationFailure, "Authorization Violation", out)
		case again:
			out = m.refuse(r, RouteRemoved, "", out)
		case renamed:
			out = m.refuse(r, ClusterNameConflict, "", out)
		}
	}
	for _, u := range o.Routes {
		if !slices.ContainsFunc(before, func(old *url.URL) bool { return old.Host == u.Host }) {
			out = m.seek(dialOf(u), out)
			continue
		}
		for _, account := range o.Accounts {
			if d := dialOf(u); o.PoolSize > 0 && !slices.Contains(single, account) {
				d.Account = account
				for _, d.at = range m.addressesOf(u.Host) {
					out = m.dial(d, 0, out)
				}
			}
		}
	}
	if news { // over each route: the other server tells the interest of its accounts again
		for _, id := range sortedKeys(m.peers) {
			for _, r := range m.peers[id].routes() {
				i := m.self
				out = append(out, Effect{Do: Send, Link: r.id, Bytes: i.line()})
			}
		}
	}
	return out
}
