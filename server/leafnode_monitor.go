package server

import (
	"cmp"
	"fmt"
	"net/url"

	"peregrine/account"
	"peregrine/internal/monitor"
)

// LeafNodeInfos describes the links to leaf nodes and hubs. subs also tells the interest of those servers.
func (s *Server) LeafNodeInfos(subs bool) []monitor.LeafNode {
	n := s.leafNodes.Load()
	if n == nil {
		return nil
	}
	var all []monitor.LeafNode
	for _, x := range n.Status(subs) {
		m := monitor.LeafNode{
			ID: x.ID, RemoteName: x.RemoteName, Spoke: x.Spoke, Isolated: x.Isolated, Account: x.Account, IP: x.Peer.Addr().String(),
			Port: int(x.Peer.Port()),
			RTT:  x.RTT, InMsgs: x.InMsgs, OutMsgs: x.OutMsgs, InBytes: x.InBytes, OutBytes: x.OutBytes, NumSubs: x.NumSubs,
			Compression: x.Compression, WebSocket: x.WebSocket, ProxyKey: x.ProxyKey,
		}
		for _, sub := range x.Subs {
			m.Subs = append(m.Subs, sub.Subject)
		}
		all = append(all, m)
	}
	return all
}

// LostHubs describes the hubs that this leaf node is not connected to. It hides passwords and tokens.
func (s *Server) LostHubs() (all []string) {
	n := s.leafNodes.Load()
	if n == nil {
		return nil
	}
	for _, r := range n.Lost() {
		var urls []string
		for _, u := range r.URLs {
			shown := *u
			if _, has := u.User.Password(); u.User != nil && !has {
				shown.User = url.User("xxxxx") // a token
			}
			urls = append(urls, shown.Redacted())
		}
		all = append(all, fmt.Sprintf("account %q (urls=%q)", cmp.Or(r.Account, account.Global), urls))
	}
	return all
}

// LeafNodesInfo describes the options of leaf nodes; the zero value is none.
func (s *Server) LeafNodesInfo() monitor.LeafNodes {
	var m monitor.LeafNodes
	o := s.options().LeafNode
	if o == nil {
		return m
	}
	if t := o.TLS; t != nil {
		m.TLSRequired = true
		m.TLSVerify = t.Verify
		m.TLSNotAfter = t.NotAfter().UTC()
		m.OCSPPeer = t.OCSPPeer != nil
	}
	if n := s.leafNodes.Load(); n != nil && n.Addr() != nil {
		m.Host = o.Host
		m.Port = n.Addr().Port
		m.AuthTimeout = o.AuthTimeout.Seconds()
		m.TLSTimeout = DefaultTLSTimeout.Seconds()
		if t := o.TLS; t != nil {
			m.TLSTimeout = cmp.Or(t.Timeout, DefaultTLSTimeout).Seconds()
		}
	}
	for _, r := range o.Remotes {
		x := monitor.LeafRemote{Account: cmp.Or(r.Account, account.Global), OCSPPeer: o.HubPeers[r] != nil}
		if r.TLS != nil {
			x.TLSTimeout = r.TLSTimeout.Seconds()
		}
		for _, u := range r.URLs {
			x.URLs = append(x.URLs, u.Host)
		}
		if len(r.DenyExports)+len(r.DenyImports) > 0 {
			x.Deny = &monitor.LeafDeny{Exports: r.DenyExports, Imports: r.DenyImports}
		}
		m.Remotes = append(m.Remotes, x)
	}
	return m
}
