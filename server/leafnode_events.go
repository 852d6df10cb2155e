package server

import (
	"errors"
	"strings"
	"time"

	"peregrine/account"
	"peregrine/cluster"
	"peregrine/internal/delivery"
	"peregrine/internal/monitor"
	"peregrine/internal/system"
)

// Leaf nodes are connections of an account, like clients: events and /connz tell of them.

// onLeafNode follows a link to a leaf node or a hub that is ready, or has ended because of why. On the link's loop.
func (s *Server) onLeafNode(x *cluster.Status, o *delivery.Origin, why cluster.Reason) {
	acc := s.accounts.named(x.Account)
	if acc == nil {
		return
	}
	s.api.connsChanged(acc)
	info := s.api.leafNodeInfo(x, o)
	sys := s.systemAccount()
	if why == "" {
		s.checkLeafLogin(acc.Name, o.Who)
		if j := s.jetStream.Load(); j != nil {
			j.js.Linked(acc.Name)
		}
		if subject := system.Subject(connectEventOf, acc.Name); sys != nil && system.Hears(sys, subject) {
			e := &connectEvent{Event: system.NewEvent("client_connect", time.Now()), Client: info}
			s.sys.Tell(sys, subject, func(i *system.ServerInfo) any { e.Server = i; return e })
		}
		return
	}
	now := time.Now().UTC()
	record := s.leafNodeConn(x)
	record.Closed = now
	record.Reason = string(why)
	s.closed.add(record)
	if subject := system.Subject(disconnectEventOf, acc.Name); sys != nil && system.Hears(sys, subject) {
		info.Stop = &now
		info.RTT = x.RTT
		e := &disconnectEvent{
			Event: system.NewEvent("client_disconnect", now), Client: info, Reason: string(why),
			Sent: monitor.DataStats{Msgs: x.InMsgs, Bytes: x.InBytes}, Received: monitor.DataStats{Msgs: x.OutMsgs, Bytes: x.OutBytes},
		}
		s.sys.Tell(sys, subject, func(i *system.ServerInfo) any { e.Server = i; return e })
	}
}

// tellLeafRefused publishes that a leaf node was refused: in the system account, and in that of an auth callout service.
// Any goroutine may call it.
func (s *systemAPI) tellLeafRefused(c *account.Client, d *account.Denial) {
	sys := s.host.systemAccount()
	if sys == nil {
		return
	}
	tell := func(where *liveAccount, subject, of, reason string) {
		if where == nil || !system.Hears(where, subject) {
			return
		}
		now := time.Now().UTC()
		e := &disconnectEvent{Event: system.NewEvent("client_disconnect", now), Reason: reason, Client: &delivery.ClientInfo{
			Stop: &now, Host: c.Peer.Addr().String(), ID: c.ID, Account: of, Name: c.Name, Version: c.Version, Kind: "Leafnode",
		}}
		e.Client.User, _ = c.Shown()
		s.sys.Tell(where, subject, func(i *system.ServerInfo) any { e.Server = i; return e })
	}
	r, reason := reasonsOf(d)
	tell(sys, system.Subject(authErrorEventOf, s.id), "", r.String())
	if d.Account != "" {
		tell(s.accounts.find(d.Account), authErrorInAccount, d.Account, reason)
	}
}

// leafNodeInfo describes a link for events.
func (s *systemAPI) leafNodeInfo(x *cluster.Status, o *delivery.Origin) *delivery.ClientInfo {
	opened := x.Opened.UTC()
	v := &delivery.ClientInfo{
		Start: &opened, Host: x.Peer.Addr().String(), ID: x.ID, Account: x.Account, IssuerKey: o.Issuer(), NameTag: s.tokens.Tag(x.Account),
		Kind: "Leafnode",
	}
	if !x.Solicited {
		v.Name, v.Version = x.RemoteName, x.Version
	}
	if who := o.Who; who != nil {
		v.User = who.User
		v.Tags = who.Tags
		v.JWT = who.ShownJWT()
	}
	return v
}

// leafNodeConn describes a link for /connz.
func (s *Server) leafNodeConn(x *cluster.Status) ConnInfo {
	c := ConnInfo{
		ID: x.ID, Kind: "Leafnode", Peer: x.Peer, Opened: x.Opened, LastActivity: x.Active, RTT: x.RTT, Pending: x.Pending,
		InMsgs: x.InMsgs, InBytes: x.InBytes, OutMsgs: x.OutMsgs, OutBytes: x.OutBytes, NumSubs: int(x.NumSubs),
		Account: x.Account, AccountTag: s.tokens.Tag(x.Account), User: x.User, ProxyKey: x.ProxyKey, TLS: describeLinkTLS(x.TLS),
	}
	if !x.Solicited {
		c.Name, c.Version = x.RemoteName, x.Version
	}
	for _, sub := range x.Subs {
		c.Subs = append(c.Subs, SubInfo{Subject: sub.Subject, Queue: sub.Queue, SID: strings.TrimSpace(sub.Subject + " " + sub.Queue)})
	}
	return c
}

// leafNodeConns describes the open links to leaf nodes and hubs that q selects.
func (s *Server) leafNodeConns(q ConnQuery) (all []*ConnInfo) {
	n := s.leafNodes.Load()
	if n == nil {
		return nil
	}
	for _, x := range n.Status(q.Subs) {
		if (q.CID == 0 || x.ID == q.CID) && (q.Account == "" || x.Account == q.Account) {
			all = append(all, new(s.leafNodeConn(&x)))
		}
	}
	return all
}

var errNoClient = errors.New("no such client or leafnode id")

// kickLeafNode closes a link. The error says that there is none with that id.
func (s *Server) kickLeafNode(id uint64) error {
	if n := s.leafNodes.Load(); n != nil && n.Kick(id) {
		return nil
	}
	return errNoClient
}
