package server

import (
	"cmp"
	"slices"

	"peregrine/internal/monitor"
)

// GatewayInfos describes the links to other clusters. accounts also tells what they know about accounts.
func (s *Server) GatewayInfos(accounts bool) []monitor.Gateway {
	g := s.gateways.Load()
	if g == nil {
		return nil
	}
	var all []monitor.Gateway
	for _, x := range g.Status(accounts) {
		m := monitor.Gateway{
			Name: x.Gateway, Outbound: x.Solicited, Configured: x.Configured,
			Conn: monitor.Conn{
				ID: x.ID, Peer: x.Peer, Opened: x.Opened, LastActivity: x.Active, RTT: x.RTT, Pending: x.Pending,
				InMsgs: x.InMsgs, OutMsgs: x.OutMsgs, InBytes: x.InBytes, OutBytes: x.OutBytes, NumSubs: int(x.NumSubs), Name: x.RemoteID,
				TLS: describeLinkTLS(x.TLS),
			},
		}
		for _, a := range x.Accounts {
			account := monitor.GatewayAccount{Name: a.Name, Mode: a.Mode}
			for _, sub := range a.Subs {
				account.Subs = append(account.Subs, monitor.RouteSub(sub))
			}
			m.Accounts = append(m.Accounts, account)
		}
		all = append(all, m)
	}
	return all
}

// GatewaysInfo describes the options of gateways; the zero value is none.
func (s *Server) GatewaysInfo() monitor.Gateways {
	var m monitor.Gateways
	o := s.options().Gateway
	if o == nil {
		return m
	}
	m = monitor.Gateways{
		Name: o.Name, Host: o.Host, AuthTimeout: o.AuthTimeout.Seconds(),
		Advertise: o.Advertise, ConnectRetries: o.ConnectRetries, RejectUnknown: o.RejectUnknown,
	}
	open := s.gateways.Load()
	if open != nil {
		m.Port = open.Addr().Port
		m.TLSTimeout = DefaultTLSTimeout.Seconds()
	}
	if t := o.TLS; t != nil {
		m.TLSRequired = true
		m.TLSVerify = true
		m.TLSNotAfter = t.NotAfter().UTC()
		if open != nil {
			m.TLSTimeout = cmp.Or(t.Timeout, DefaultTLSTimeout).Seconds()
		}
	}
	for _, r := range o.Remotes {
		x := monitor.RemoteGateway{Name: r.Name}
		if r.TLS != nil && open != nil {
			x.TLSTimeout = cmp.Or(r.TLS.Timeout, DefaultTLSTimeout).Seconds()
		}
		if open != nil {
			x.URLs = open.Addresses(r.Name)
		}
		for _, u := range r.URLs {
			if !slices.Contains(x.URLs, u.Host) {
				x.URLs = append(x.URLs, u.Host)
			}
		}
		m.Gateways = append(m.Gateways, x)
	}
	return m
}
