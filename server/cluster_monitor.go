package server

import (
	"peregrine/account"
	"peregrine/cluster"
	"peregrine/internal/monitor"
)

// RouteInfos describes the routes to the other servers of the cluster. subs also tells the interest of those
// servers.
func (s *Server) RouteInfos(subs bool) []monitor.Route {
	r := s.routes.Load()
	if r == nil {
		return nil
	}
	var all []monitor.Route
	for _, x := range r.Status(subs) {
		m := monitor.Route{
			ID: x.ID, RemoteID: x.RemoteID, RemoteName: x.RemoteName, Solicited: x.Solicited, Configured: x.Configured,
			IP: x.Peer.Addr().String(), Port: int(x.Peer.Port()), Start: x.Opened, LastActivity: x.Active, RTT: x.RTT,
			Import: peerRule(x.Import), Export: peerRule(x.Export), Pending: x.Pending, InMsgs: x.InMsgs, OutMsgs: x.OutMsgs, InBytes: x.InBytes,
			OutBytes: x.OutBytes,
			NumSubs:  x.NumSubs, Account: x.Account, Compression: x.Compression,
		}
		for _, sub := range x.Subs {
			m.Subs = append(m.Subs, monitor.RouteSub(sub))
		}
		all = append(all, m)
	}
	return all
}

func peerRule(r *cluster.SubjectRule) *monitor.SubjectRule {
	if r == nil {
		return nil
	}
	return &monitor.SubjectRule{Allow: r.Allow, Deny: r.Deny}
}

// ClusterInfo describes the server's cluster; the zero value is none.
func (s *Server) ClusterInfo() monitor.Cluster {
	o := s.options()
	c := o.Cluster
	r := s.routes.Load()
	if c == nil {
		return monitor.Cluster{Others: s.api.remote.active()}
	}
	m := monitor.Cluster{Name: o.ClusterName}
	if r != nil {
		m = monitor.Cluster{
			Name: o.ClusterName, Address: c.Host, Port: r.Addr().Port, AuthTimeout: c.AuthTimeout.Seconds(), TLSTimeout: DefaultTLSTimeout.Seconds(),
			PoolSize: c.PoolSize, Import: ownRule(c.Import), Export: ownRule(c.Export),
		}
	}
	m.Others = s.api.remote.active()
	if info := s.info.Load(); info != nil {
		m.ConnectURLs, m.WSConnectURLs = info.ConnectURLs, info.webURLs
	}
	for _, u := range c.Routes {
		m.URLs = append(m.URLs, u.Host)
	}
	if t := c.TLS; t != nil {
		m.TLSRequired = true
		m.TLSVerify = true
		m.TLSNotAfter = t.NotAfter().UTC()
		if t.Timeout > 0 && r != nil {
			m.TLSTimeout = t.Timeout.Seconds()
		}
	}
	return m
}

func ownRule(p *account.SubjectPermission) *monitor.SubjectRule {
	if p == nil {
		return nil
	}
	return &monitor.SubjectRule{Allow: p.Allow, Deny: p.Deny}
}

func linkCounts(of func(cluster.Type) int64) monitor.LinkCounts {
	return monitor.LinkCounts{Routes: of(cluster.TypeRoute), Gateways: of(cluster.TypeGateway), LeafNodes: of(cluster.TypeLeafNode)}
}

// ofClients subtracts the messages of links from the totals.
func (s *Server) ofClients(all account.Totals) account.Totals {
	t := s.links.Traffic()
	return account.Totals{
		InMsgs: max(all.InMsgs-t.InMsgs, 0), InBytes: max(all.InBytes-t.InBytes, 0),
		OutMsgs: max(all.OutMsgs-t.OutMsgs, 0), OutBytes: max(all.OutBytes-t.OutBytes, 0),
	}
}
