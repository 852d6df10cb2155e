package gateway

import (
	"context"
	"maps"
	"slices"

	"peregrine/cluster/internal/link"
)

// Status returns the links that are ready, by id. It must not be called on a loop. If accounts is set, the result
// has the mode and the interest of each account.
func (g *Gateways) Status(accounts bool) (all []link.Status) {
	for l, t := range g.conns.All() {
		j := t.joined.Load()
		if j == nil {
			continue
		}
		s := l.Status()
		s.RemoteID = j.id
		s.Gateway = j.name
		s.Solicited = t.dial != nil
		g.conns.Mu.Lock()
		n := g.mesh.neighbours[j.name]
		s.Configured = t.dial != nil && n != nil && n.remote != nil
		g.conns.Mu.Unlock()
		if accounts {
			s.Accounts = t.accounts(g.conns.Life, l)
		}
		all = append(all, s)
	}
	return all
}

// accounts returns the accounts of a link, by name.
func (t *dialect) accounts(life context.Context, l *link.Link) []link.GatewayAccount {
	return link.Query(l, life, func() []link.GatewayAccount {
		byName := make(map[string]*link.GatewayAccount)
		for name, mode := range t.modes {
			byName[name] = &link.GatewayAccount{Name: name, Mode: mode}
		}
		l.EachInterest(func(name string, i link.Interest) {
			if a := byName[name]; a != nil {
				a.Subs = append(a.Subs, link.RemoteSub{Account: name, Subject: i.Subject, Queue: i.Queue})
			}
		})
		all := make([]link.GatewayAccount, 0, len(byName))
		for _, name := range slices.Sorted(maps.Keys(byName)) {
			all = append(all, *byName[name])
		}
		return all
	})
}
