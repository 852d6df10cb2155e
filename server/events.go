package server

import (
	"time"

	"peregrine/account"
	"peregrine/internal/delivery"
	"peregrine/internal/monitor"
	"peregrine/internal/system"
)

// Subjects of events; %s stands for the name of an account or the id of a server.
const (
	connectEventOf     = "$SYS.ACCOUNT.%s.CONNECT"
	disconnectEventOf  = "$SYS.ACCOUNT.%s.DISCONNECT"
	connsEventOf       = "$SYS.SERVER.ACCOUNT.%s.CONNS"
	connsEventOfOld    = "$SYS.ACCOUNT.%s.SERVER.CONNS"
	authErrorEventOf   = "$SYS.SERVER.%s.CLIENT.AUTH.ERR"
	authErrorInAccount = "$SYS.ACCOUNT.CLIENT.AUTH.ERR"
	lameDuckEventOf    = "$SYS.SERVER.%s.LAMEDUCK"
	shutdownEventOf    = "$SYS.SERVER.%s.SHUTDOWN"
)

// connectEvent announces that a client has connected.
type connectEvent struct {
	system.Event
	Server *system.ServerInfo   `json:"server"`
	Client *delivery.ClientInfo `json:"client"`
}

// disconnectEvent announces that a client has disconnected or was refused.
type disconnectEvent struct {
	system.Event
	Server   *system.ServerInfo   `json:"server"`
	Client   *delivery.ClientInfo `json:"client"`
	Sent     monitor.DataStats    `json:"sent"` // by the client
	Received monitor.DataStats    `json:"received"`
	Reason   string               `json:"reason"`
}

// tellConnect announces the session in its account. This and the following functions
// run on the session's loop.
func (c *session) tellConnect() {
	s := c.w.srv
	c.auth.told = true
	sys := s.systemAccount()
	subject := system.Subject(connectEventOf, c.Account.Name)
	if sys == nil || !system.Hears(sys, subject) {
		return
	}
	e := &connectEvent{Event: system.NewEvent("client_connect", time.Now()), Client: c.eventInfo(c.Account)}
	s.sys.Tell(sys, subject, func(i *system.ServerInfo) any { e.Server = i; return e })
}

// tellDisconnect announces that the session has ended.
func (c *session) tellDisconnect(r Reason) {
	if sys := c.w.srv.systemAccount(); sys != nil {
		c.tellGone(sys, system.Subject(disconnectEventOf, c.Account.Name), c.Account, r.String())
	}
}

// tellAuthError tells the operators that the session was refused, or may not stay.
func (c *session) tellAuthError(r Reason) {
	if sys := c.w.srv.systemAccount(); sys != nil {
		c.tellGone(sys, system.Subject(authErrorEventOf, c.w.srv.id), c.Account, r.String())
	}
}

// tellAccountAuthError tells acc that one of its clients was refused.
func (c *session) tellAccountAuthError(acc *liveAccount, reason string) {
	if c.w.srv.systemAccount() != nil && acc != nil {
		c.tellGone(acc, authErrorInAccount, acc, reason)
	}
}

// tellGone publishes in the account where that the session, a client of acc, has ended.
func (c *session) tellGone(where *liveAccount, subject string, acc *liveAccount, reason string) {
	if !system.Hears(where, subject) {
		return
	}
	now := time.Now().UTC()
	out, outBytes := c.Conn.Sent()
	e := &disconnectEvent{
		Event: system.NewEvent("client_disconnect", now), Client: c.eventInfo(acc), Reason: reason,
		Sent:     monitor.DataStats{Msgs: c.InMsgs.Load(), Bytes: c.InBytes.Load()},
		Received: monitor.DataStats{Msgs: out, Bytes: outBytes},
	}
	e.Client.Stop, e.Client.RTT = &now, time.Duration(c.RTT.Load())
	c.w.srv.sys.Tell(where, subject, func(i *system.ServerInfo) any { e.Server = i; return e })
}

// eventInfo describes the session, as a client of acc, for events.
func (c *session) eventInfo(acc *liveAccount) *delivery.ClientInfo {
	o, opened := c.connect, c.Opened.UTC()
	v := &delivery.ClientInfo{
		Start: &opened, Host: c.Peer.Addr().String(), ID: c.Conn.ID(), Account: acc.Name,
		Name: o.Name, Lang: o.Lang, Version: o.Version, MQTTClient: c.protocol.ClientID(),
		IssuerKey: c.Issuer(), NameTag: c.w.srv.tokens.Tag(c.Account.Name), Kind: "Client", ClientType: c.ClientType(),
	}
	v.User, _ = c.client().Shown()
	if who := c.Who; who != nil {
		v.User, v.Tags, v.JWT = who.User, who.Tags, who.ShownJWT()
	}
	return v
}

// accountConns is an event with the number of an account's connections.
type accountConns struct {
	system.Event
	Server *system.ServerInfo `json:"server"`
	monitor.AccountStat
}

func (s *systemAPI) accountConns(a *liveAccount, i *system.ServerInfo) *accountConns {
	return &accountConns{system.NewEvent("account_connections", time.Now()), i, s.accountStat(a)}
}

func (s *systemAPI) accountStat(a *liveAccount) monitor.AccountStat {
	t, all, leafs := a.Totals(), a.Connections(), a.LeafNodes()
	sent, received := monitor.DataStats{Msgs: t.OutMsgs, Bytes: t.OutBytes}, monitor.DataStats{Msgs: t.InMsgs, Bytes: t.InBytes}
	part := func(kind account.LinkKind) (sent, received *monitor.LinkStats) {
		t := a.LinkTotals(kind)
		return &monitor.LinkStats{Msgs: t.OutMsgs, Bytes: t.OutBytes}, &monitor.LinkStats{Msgs: t.InMsgs, Bytes: t.InBytes}
	}
	sent.Routes, received.Routes = part(account.Routes)
	sent.Gateways, received.Gateways = part(account.Gateways)
	sent.Leafs, received.Leafs = part(account.LeafNodes)
	return monitor.AccountStat{
		Account: a.Name, Name: s.tokens.Tag(a.Name),
		Conns: all - leafs, LeafNodes: leafs, TotalConns: all,
		NumSubs: uint64(delivery.InterestStats(a).Subscriptions),
		Sent:    sent, Received: received,
		SlowConsumers: a.SlowConsumers.Load(),
	}
}

// connsInterval is how often that event is repeated while the number does not change.
const connsInterval = 30 * time.Second

// connsChanged publishes the number of an account's connections. There is no such event
// for the global account.
func (s *systemAPI) connsChanged(a *liveAccount) {
	sys := s.host.systemAccount()
	if sys == nil || a.Name == account.Global {
		return
	}
	a.ConnsTold.Store(time.Now().UnixNano())
	for _, form := range []string{connsEventOfOld, connsEventOf} {
		if subject := system.Subject(form, a.Name); system.Hears(sys, subject) {
			s.sys.Tell(sys, subject, func(i *system.ServerInfo) any { return s.accountConns(a, i) })
		}
	}
}

// repeatConns repeats the event for all accounts with connections.
func (s *systemAPI) repeatConns() {
	tick := time.NewTicker(connsInterval / 6)
	defer tick.Stop()
	for {
		select {
		case <-s.quit:
			return
		case now := <-tick.C:
			s.remote.forgetSilent(now)
			for _, a := range s.accounts.all() {
				told := a.ConnsTold.Load()
				if a.Connections() > 0 && now.UnixNano()-told >= int64(connsInterval) {
					s.connsChanged(a)
				}
			}
		}
	}
}
