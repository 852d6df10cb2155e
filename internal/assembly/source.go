package assembly

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/internal/base/version"
	"peregrine/internal/config"
	"peregrine/internal/monitor"
	"peregrine/internal/seams/survey"
	"peregrine/loop"
	"peregrine/server"
)

// Source shows a server to its monitor. It implements monitor.Source.
type Source struct {
	Server    *server.Server
	Effective *atomic.Pointer[Effective]
	// Adapt completes the options of a reload for renewed certificates. It may be nil.
	Adapt func(*server.Options)
}

// Effective is a configuration and the time at which it took effect. It does not change.
type Effective struct {
	Options *config.Options
	Varz    map[string]any // values of options for /varz
	Since   time.Time

	reload                         survey.Reload
	certificateEnds, authorityEnds map[string]time.Time // by file
}

// NewEffective returns o, which takes effect now.
func NewEffective(o *config.Options) *Effective {
	now := time.Now()
	return &Effective{Options: o, Varz: o.Varz(), Since: now, certificateEnds: o.CertificateEnds(), authorityEnds: o.AuthorityEnds(now)}
}

// AfterReload returns a copy of e that has the result of a reload which ends now.
func (e *Effective) AfterReload(err error) *Effective {
	next := *e
	next.reload = survey.Reload{Time: time.Now(), Failed: err != nil}
	return &next
}

func (s Source) Identity() monitor.Identity {
	o, config := s.Server.Options(), s.Effective.Load()
	revision, _ := version.Revision()
	id := monitor.Identity{
		ID: s.Server.ID(), Name: s.Server.Name(), Version: server.Version, OwnVersion: version.String(),
		GitCommit: revision, Proto: 1, Port: o.Port, Engine: o.Engine,
		SystemAccount: o.Directory.System(),
		Options:       config.Varz, AuthRequired: s.Server.AuthRequired(), AuthTimeout: o.AuthTimeout, Start: s.Server.Started(),
		ConfigLoaded: config.Since, ConfigDigest: config.Options.Digest,
		Features: config.Options.Features(), Reload: config.reload, Polling: s.Server.Polling(),
	}
	if o.Operator != nil {
		id.OperatorJWTs, id.OperatorClaims = o.Operator.Tokens, o.Operator.Claims
	}
	id.TrustedProxies, id.KeyAlgorithms = o.TrustedProxies, config.Options.KeyAlgorithms()
	id.TLS = monitorTLS(s.Server.TLSStats())
	id.WebSocket, id.Cluster = s.webSocket(config.Options), s.Server.ClusterInfo()
	id.MQTT = s.mqtt(config.Options)
	id.LeafNodes, id.Gateways = s.Server.LeafNodesInfo(), s.Server.GatewaysInfo()
	if c := config.Options.Cluster; c != nil {
		// nats-server shows the limits of the cluster for all kinds of links.
		wait, policy := c.WriteDeadline, ""
		if config.Options.Given("cluster.write_timeout") {
			policy = c.WriteTimeout.String()
		}
		id.Cluster.WriteDeadline, id.Cluster.WriteTimeout = wait, policy
		id.LeafNodes.WriteDeadline, id.LeafNodes.WriteTimeout = wait, policy
		id.Gateways.WriteDeadline, id.Gateways.WriteTimeout = wait, policy
	}
	if addr := s.Server.Addr(); addr != nil {
		id.Port = addr.Port
	}
	return id
}

// webSocket describes the listener for WebSocket clients. Without one, it still shows the
// options, as nats-server does.
func (s Source) webSocket(o *config.Options) (v monitor.WebSocket) {
	w, addr := o.WebSocket, s.Server.WebSocketAddr()
	if w == nil {
		return v
	}
	port := 0
	if addr != nil {
		port = addr.Port
	}
	v = monitor.WebSocket{
		Host: w.Host, Port: port, Advertise: w.Advertise, NoAuthUser: w.NoAuthUser, JWTCookie: w.JWTCookie,
		HandshakeTimeout: w.HandshakeTimeout, NoTLS: w.NoTLS, SameOrigin: w.SameOrigin, AllowedOrigins: w.AllowedOrigins,
		Compression: w.Compression,
	}
	if a := w.Authorization; a != nil {
		v.AuthTimeout = a.Timeout.Seconds()
	}
	if t := w.TLS; t != nil {
		v.TLSCertNotAfter = t.NotAfter()
		v.TLSMap, v.TLSPinnedCerts, v.OCSPPeerVerify = t.Map, t.PinnedCerts, t.OCSPPeer != nil && t.OCSPPeer.Verify
	}
	return v
}

func (s Source) Totals() monitor.Totals {
	st := s.Server.Stats()
	t := monitor.Totals{
		Connections: int(st.Connections), TotalConnections: uint64(st.TotalConnections),
		Subscriptions: uint64(max(st.Subscriptions, 0)), SlowConsumers: st.SlowConsumers, StaleConnections: st.StaleConnections,
		NotPinned: st.NotPinned, ActiveAccounts: st.ActiveAccounts,
		InMsgs: st.InMsgs, InBytes: st.InBytes, OutMsgs: st.OutMsgs, OutBytes: st.OutBytes,
		Clients: monitor.Traffic(st.Clients), SlowLinks: st.SlowLinks, StaleLinks: st.StaleLinks,
	}
	for _, l := range st.Loops {
		t.StalledClients += l.Stalls
	}
	return t
}

func (s Source) Figures() monitor.Figures {
	st := s.Server.Counters()
	f := monitor.Figures{
		OutboundBytes: st.Outbound, OutboundLimit: st.OutboundLimit, Chunks: st.Chunks, SharedPayloads: st.Shared,
		FailedLogins: st.FailedLogins, MQTTSessions: st.MQTTSessions, Loops: make([]monitor.Loop, len(st.Loops)), Shards: s.Server.Shards(),
	}
	for i, l := range st.Loops {
		f.Loops[i] = monitor.Loop{
			ID: l.Index, CPU: l.CPU, Links: l.Links, Connections: l.Conns, Turns: l.Turns, LongestTurn: l.LongestTurn,
			TurnTimes: turnClasses(l.TurnTimes), TurnSum: l.TurnSum, Stalls: l.Stalls, StalledTime: l.Stalled, Busy: l.Busy,
		}
	}
	return f
}

// turnClasses combines the counts of turns with their time limits.
func turnClasses(turns []int64) []monitor.TurnClass {
	out := make([]monitor.TurnClass, len(turns))
	for i, n := range turns {
		out[i].Turns = n
		if i < len(loop.TurnBounds) {
			out[i].Below = loop.TurnBounds[i]
		}
	}
	return out
}

func (s Source) Conns(q monitor.Query) (conns []*monitor.Conn) {
	open := server.ConnQuery{CID: q.CID, Account: q.Account, Subs: q.Subscriptions}
	switch q.State {
	case monitor.Open:
		conns = s.Server.OpenConnections(open)
	case monitor.Closed:
		conns = s.Server.ClosedConnections()
	default:
		conns = slices.Concat(s.Server.OpenConnections(open), s.Server.ClosedConnections())
	}
	return slices.DeleteFunc(conns, func(c *monitor.Conn) bool {
		return q.CID != 0 && q.CID != c.ID || q.Account != "" && q.Account != c.Account
	})
}

func (s Source) Accounts() []string { return s.Server.AccountNames() }

func (s Source) Account(name string) (*monitor.AccountInfo, bool) { return s.Server.AccountInfo(name) }

func (s Source) AccountStats(names []string, unused bool) []monitor.AccountStat {
	return s.Server.AccountCounts(names, unused)
}

func (s Source) Interest(account string) (monitor.Interest, bool) {
	if account != "" {
		st, ok := s.Server.AccountStats(account)
		return monitor.Interest{Subscriptions: uint64(max(st.Subscriptions, 0)), Inserts: st.Inserts, Removes: st.Removes}, ok
	}
	st := s.Server.Stats()
	return monitor.Interest{Subscriptions: uint64(max(st.Subscriptions, 0)), Inserts: st.Inserts, Removes: st.Removes}, true
}

// errNotListening is nats-server's text for a server that does not accept
// clients yet.
var (
	errNotListening = errors.New("failed to be ready for connections after 1ms: server")
	errNoWebSocket  = errors.New("failed to be ready for connections after 1ms: websocket")
)

func (s Source) Ready() error {
	if o := s.Effective.Load().Options; o.WebSocket != nil && o.WebSocket.Port != 0 && s.Server.WebSocketAddr() == nil {
		return errNoWebSocket
	}
	if !s.Server.Ready() || s.Server.InLameDuck() {
		return errNotListening
	}
	return nil
}

// Stuck describes the parts of the server that make no progress.
func (s Source) Stuck() []string { return s.Server.Stuck() }

// PeerNetworks describes the connections to the other servers of the cluster.
func (s Source) PeerNetworks() []survey.PeerNetwork { return s.Server.PeerNetworks() }

// Members returns the other servers of the cluster, and the number of servers in the configured routes.
func (s Source) Members() (peers []survey.Peer, configured int) {
	if routes := s.Server.Routes(); routes != nil {
		return routes.Members()
	}
	return nil, 0
}

// AskPeer waits for the answer of one of the Members.
func (s Source) AskPeer(name string, question []byte) []byte {
	return s.Server.Routes().Ask(name, question)
}

// Queues returns the server's internal queues.
func (s Source) Queues() map[string]monitor.Queue { return s.Server.Queues() }

// Routes returns the links to the other servers of the cluster.
func (s Source) Routes(subs bool) []monitor.Route { return s.Server.RouteInfos(subs) }

// LeafNodes returns the links to leaf nodes and hubs.
func (s Source) LeafNodes(subs bool) []monitor.LeafNode { return s.Server.LeafNodeInfos(subs) }

// Gateways returns the links to other clusters.
func (s Source) Gateways(accounts bool) []monitor.Gateway { return s.Server.GatewayInfos(accounts) }

// LostHubs describes the hubs that this leaf node is not connected to.
func (s Source) LostHubs() []string { return s.Server.LostHubs() }

// JetStream returns the figures of the streams, or nil if JetStream is off.
func (s Source) JetStream() monitor.JetStream { return s.Server.JetStream() }

// Memory returns the memory budget.
func (s Source) Memory() *memory.Budget { return s.Server.Memory() }

// Latency is for the metrics and the dashboard.
func (s Source) Latency() (survey.Latency, []survey.SlowEvent) { return s.Server.Latency() }
