package monitor

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/nats-io/jwt/v2"

	"peregrine/internal/base/machine"
	"peregrine/internal/base/memory"
	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

// surveyor shows the source to the metrics and the dashboard. It implements sample.Source.
type surveyor struct{ m *Monitor }

// surveyedJetStream is a JetStream that can survey its streams and consumers.
type surveyedJetStream interface {
	// Survey waits for the shards.
	Survey() *survey.JetStream
	// Unacknowledged waits for a shard.
	Unacknowledged(account, stream, consumer string, limit int) *survey.Pending
	SyncInterval() time.Duration
}

// clusterSource is a Source that knows the other servers of its cluster, see sample.Source.
type clusterSource interface {
	Members() (peers []survey.Peer, configured int)
	AskPeer(name string, question []byte) []byte
}

// surveyedAccess is a Source that has these figures.
type surveyedAccess interface{ ClientAccess() survey.ClientAccess }

// surveyedMemory is a Source that has a memory budget.
type surveyedMemory interface{ Memory() *memory.Budget }

// surveyedLatency is a Source that has these figures.
type surveyedLatency interface {
	Latency() (survey.Latency, []survey.SlowEvent)
}

// surveyedMQTT is a Source that has these figures.
type surveyedMQTT interface{ MQTTQueues() survey.MQTTQueues }

func (s surveyor) Server() *survey.Server {
	source := s.m.source
	id := source.Identity()
	totals := source.Totals()
	figures := source.Figures()
	v := new(varz)
	setOptions(reflect.ValueOf(v).Elem(), id.Options)
	v.setTotals(totals)
	out := &survey.Server{
		ID: id.ID, Name: id.Name, Version: id.OwnVersion, NATSVersion: id.Version, Engine: id.Engine, Cluster: id.Cluster.Name,
		Gateway: id.Gateways.Name,
		Port:    id.Port, Start: id.Start, Now: time.Now(), JetStream: source.JetStream() != nil, MemoryLimit: memoryLimit(),
		Connections: int64(v.Connections), ConnectionsMax: int64(v.MaxConnections), Subscriptions: v.Subscriptions,
		InMsgs: v.InMsgs, InBytes: v.InBytes, OutMsgs: v.OutMsgs, OutBytes: v.OutBytes,
		SlowConsumers: v.SlowConsumers, FailedLogins: figures.FailedLogins, Outbound: figures.OutboundBytes, OutboundLimit: figures.OutboundLimit,
		PendingMax: v.MaxPending,
		MQTT:       id.MQTT.Port != 0, MQTTSessions: figures.MQTTSessions,
		Loops: []survey.Worker{}, Shards: []survey.Worker{},
		Health: s.health(), Links: s.links(), LostHubs: source.LostHubs(), Certificates: certificates(&id),
		Network: s.m.peerNetworks(),
		Reload:  id.Reload, Polling: id.Polling, Fsync: s.m.fsync(), Dashboard: s.m.dashboard,
	}
	out.CPUTime, out.Memory = machine.CPUTime(), machine.Resident()
	if m, ok := source.(surveyedMemory); ok {
		b := m.Memory()
		out.Budget = survey.Budget{Size: b.Heap(), Uses: b.Usage(), LiveHeap: b.Live(), Pauses: machine.EmergencyPauses.Load()}
	}
	if l, ok := source.(surveyedLatency); ok {
		out.Latency, out.SlowEvents = l.Latency()
	}
	if q, ok := source.(surveyedMQTT); ok {
		out.MQTTQueues = q.MQTTQueues()
	}
	if d, ok := source.(surveyedAccess); ok {
		if out.ClientAccess = d.ClientAccess(); !out.ClientAccess.HTTPCertificate.IsZero() {
			out.Certificates = append(out.Certificates, survey.Certificate{Listener: "http", NotAfter: out.ClientAccess.HTTPCertificate})
		}
	}
	for _, l := range figures.Loops {
		out.Loops = append(out.Loops, survey.Worker{
			ID: l.ID, Longest: l.LongestTurn, Busy: l.Busy, Turns: turnHistogram(l.TurnTimes, l.TurnSum), CPU: l.CPU, Connections: l.Connections,
			Stalls: l.Stalls, Stalled: l.StalledTime,
		})
	}
	for _, sh := range figures.Shards {
		out.Shards = append(out.Shards, survey.Worker{
			ID: sh.ID, Longest: sh.LongestTurn, Busy: sh.Busy, Turns: turnHistogram(sh.TurnTimes, sh.Busy), CPU: sh.CPU,
		})
	}
	for _, g := range id.Gateways.Gateways {
		connected := func(l survey.Link) bool { return l.Kind == survey.GatewayOut && l.Remote == g.Name }
		if g.Name != id.Gateways.Name && !slices.ContainsFunc(out.Links, connected) {
			out.LostGateways = append(out.LostGateways, g.Name)
		}
	}
	return out
}

func turnHistogram(classes []TurnClass, sum time.Duration) survey.Histogram {
	h := survey.Histogram{Sum: sum}
	for _, c := range classes {
		h.Counts = append(h.Counts, c.Turns)
		if c.Below > 0 {
			h.Bounds = append(h.Bounds, c.Below)
		}
	}
	return h
}

func certificates(id *Identity) []survey.Certificate {
	return slices.DeleteFunc([]survey.Certificate{
		{Listener: "client", NotAfter: id.TLS.CertNotAfter}, {Listener: "websocket", NotAfter: id.WebSocket.TLSCertNotAfter},
		{Listener: "cluster", NotAfter: id.Cluster.TLSNotAfter}, {Listener: "gateway", NotAfter: id.Gateways.TLSNotAfter},
		{Listener: "leafnode", NotAfter: id.LeafNodes.TLSNotAfter}, {Listener: "mqtt", NotAfter: id.MQTT.TLSCertNotAfter},
	}, func(c survey.Certificate) bool { return c.NotAfter.IsZero() })
}

// health makes the checks of /healthz, but logs no failure: it runs every second.
func (s surveyor) health() (h survey.Health) {
	code, errs := s.m.quickHealth()
	for _, e := range errs {
		h.Errors = append(h.Errors, e.Error)
	}
	h.Status = healthStatus(code)
	code, _ = s.m.health(&healthzRequest{EnabledOnly: true})
	h.EnabledOnly = healthStatus(code)
	code, _ = s.m.health(&healthzRequest{ServerOnly: true})
	h.ServerOnly = healthStatus(code)
	return h
}

// links returns all links to other servers, ordered by kind and id.
func (s surveyor) links() (all []survey.Link) {
	for _, r := range s.m.source.Routes(false) {
		all = append(all, survey.Link{
			Kind: survey.Route, ID: r.ID, Remote: r.RemoteName, Account: r.Account, IP: r.IP, Port: r.Port, Configured: r.Configured,
			Start: r.Start, LastActivity: r.LastActivity, Pending: r.Pending, RTT: r.RTT, Subscriptions: r.NumSubs,
			InMsgs: r.InMsgs, InBytes: r.InBytes, OutMsgs: r.OutMsgs, OutBytes: r.OutBytes,
		})
	}
	for _, g := range s.m.source.Gateways(false) {
		c := &g.Conn
		all = append(all, survey.Link{
			Kind: gatewayKind(&g), ID: c.ID, Remote: g.Name, IP: c.Peer.Addr().String(), Port: int(c.Peer.Port()), Configured: g.Configured,
			Start: c.Opened, LastActivity: c.LastActivity, Pending: c.Pending, RTT: c.RTT, Subscriptions: int64(c.NumSubs), Traffic: traffic(c),
		})
	}
	for _, l := range s.m.source.LeafNodes(false) {
		all = append(all, survey.Link{
			Kind: leafKind(&l), ID: l.ID, Remote: l.RemoteName, Account: l.Account, IP: l.IP, Port: l.Port, RTT: l.RTT, Subscriptions: l.NumSubs,
			InMsgs: l.InMsgs, InBytes: l.InBytes, OutMsgs: l.OutMsgs, OutBytes: l.OutBytes,
		})
	}
	slices.SortFunc(all, func(a, b survey.Link) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.ID, b.ID)) })
	return all
}

func gatewayKind(g *Gateway) survey.LinkKind {
	if g.Outbound {
		return survey.GatewayOut
	}
	return survey.GatewayIn
}

func leafKind(l *LeafNode) survey.LinkKind {
	if l.Spoke {
		return survey.Hub
	}
	return survey.LeafNode
}

func traffic(c *Conn) survey.Traffic {
	return survey.Traffic{InMsgs: c.InMsgs, InBytes: c.InBytes, OutMsgs: c.OutMsgs, OutBytes: c.OutBytes}
}

func (s surveyor) Accounts() []survey.Account {
	stats := s.m.source.AccountStats(nil, true)
	all := make([]survey.Account, len(stats))
	for i, a := range stats {
		all[i] = survey.Account{
			ID: a.Account, Name: cmp.Or(a.Name, a.Account), Connections: a.Conns, LeafNodes: a.LeafNodes, Subscriptions: int64(a.NumSubs),
			SlowConsumers: a.SlowConsumers,
			InMsgs:        a.Received.Msgs, InBytes: a.Received.Bytes, OutMsgs: a.Sent.Msgs, OutBytes: a.Sent.Bytes,
		}
	}
	return all
}

func (s surveyor) AccountDetail(id string) (d survey.AccountDetail, ok bool) {
	a, ok := s.m.source.Account(id)
	if !ok {
		return d, false
	}
	d.System = a.System
	d.Expired = a.Expired
	d.Complete = a.Complete
	d.JetStream = a.JetStream
	if claims, _ := a.Claims.(*jwt.AccountClaims); claims != nil {
		l := &claims.Limits
		d.Subs = l.Subs
		d.Data = l.Data
		d.Payload = l.Payload
		d.Imports = l.Imports
		d.Exports = l.Exports
		d.Conns = l.Conn
		d.LeafNodes = l.LeafNodeConn
		d.Wildcards = l.WildcardExports
	}
	return d, true
}

func (s surveyor) Pages(js *survey.JetStream) map[string]any {
	v := s.m.varzWithoutJetStream(time.Now())
	v.OperatorJWTs, v.OperatorClaims = nil, nil // large, and without metrics
	if source := s.m.source.JetStream(); source != nil {
		v.JetStream = jetStreamVarz{Config: source.Config(true), Limits: source.Limits()}
	}
	if js != nil {
		stats := &JetStreamStats{
			Memory: uint64(js.Memory), Storage: uint64(js.Storage), ReservedMemory: uint64(js.MemoryReserved),
			ReservedStorage: uint64(js.StorageReserved),
			Accounts:        len(js.Accounts),
		}
		stats.API.Level = js.APILevel
		stats.API.Total = js.APIRequests
		stats.API.Errors = js.APIErrors
		v.JetStream.Stats = stats
	}
	subscriptions, _ := new(subszRequest).answer(s.m) // only options can be wrong
	routes, _ := new(routezRequest).answer(s.m)
	return map[string]any{"varz": v, "subsz": subscriptions, "routez": routes}
}

func (s surveyor) Conns(closed bool) []survey.Conn {
	q := Query{State: Open}
	if closed {
		q.State = Closed
	}
	conns := s.m.collect(q, nil)
	all := make([]survey.Conn, len(conns))
	for i, c := range conns {
		all[i] = survey.Conn{
			ID: c.ID, Peer: c.Peer, Kind: c.Kind, Name: cmp.Or(c.Name, c.MQTTClient), Lang: c.Lang, Version: c.Version, User: c.User,
			Account: c.Account, AccountTag: cmp.Or(c.AccountTag, c.Account), Reason: c.Reason,
			Opened: c.Opened.UnixNano(), LastActivity: c.LastActivity.UnixNano(), RTT: c.RTT, Pending: c.Pending, Stalls: c.Stalls,
			Loop: int32(c.Loop), Subscriptions: int32(c.NumSubs), Traffic: traffic(c), Slowed: c.Slowed, RatePauses: c.RatePauses,
		}
		if c.Kind == "" {
			all[i].Kind, all[i].Type = "Client", cmp.Or(c.Type, "nats")
		}
		if !c.Closed.IsZero() {
			all[i].Closed = c.Closed.UnixNano()
		}
		if c.TLS != nil {
			all[i].TLS = &survey.TLS{Version: c.TLS.Version, CipherSuite: c.TLS.CipherSuite}
		}
	}
	return all
}

func (s surveyor) JetStream() *survey.JetStream {
	if js, ok := s.m.source.JetStream().(surveyedJetStream); ok {
		return js.Survey()
	}
	return nil
}

func (s surveyor) Unacknowledged(account, stream, consumer string, limit int) *survey.Pending {
	if js, ok := s.m.source.JetStream().(surveyedJetStream); ok {
		return js.Unacknowledged(account, stream, consumer, limit)
	}
	return nil
}

func (s surveyor) Counters() sample.Counters {
	totals := s.m.source.Totals()
	figures := s.m.source.Figures()
	c := sample.Counters{Now: time.Now(), SlowConsumers: totals.SlowConsumers + totals.SlowLinks.sum(), Stalls: totals.StalledClients}
	for _, l := range figures.Loops {
		c.Loops = append(c.Loops, l.Busy)
	}
	for _, shard := range figures.Shards {
		c.Shards = append(c.Shards, shard.Busy)
	}
	return c
}

func (s surveyor) Members() (peers []survey.Peer, configured int) {
	if c, ok := s.m.source.(clusterSource); ok {
		return c.Members()
	}
	return nil, 0
}

func (s surveyor) AskPeer(name string, question []byte) []byte {
	return s.m.source.(clusterSource).AskPeer(name, question)
}

// fsync returns the value for survey.Server.Fsync.
func (m *Monitor) fsync() string {
	switch js, ok := m.source.JetStream().(surveyedJetStream); {
	case !ok:
		return ""
	case js.SyncInterval() == 0:
		return "always"
	default:
		return js.SyncInterval().String()
	}
}
