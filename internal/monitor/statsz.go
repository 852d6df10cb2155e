package monitor

import (
	"runtime"
	"time"
)

// statsz is the body of the event that a server publishes regularly about itself.
type statsz struct {
	Start            time.Time      `json:"start"`
	Mem              int64          `json:"mem"`
	Cores            int            `json:"cores"`
	CPU              float64        `json:"cpu"`
	Connections      int            `json:"connections"`
	TotalConnections uint64         `json:"total_connections"`
	ActiveAccounts   int            `json:"active_accounts"`
	Subscriptions    uint64         `json:"subscriptions"`
	Sent             DataStats      `json:"sent"`
	SentToClients    DataStats      `json:"sent_to_clients"`
	Received         DataStats      `json:"received"`
	FromClients      DataStats      `json:"received_from_clients"`
	SlowConsumers    int64          `json:"slow_consumers"`
	SlowStats        *perKind       `json:"slow_consumer_stats,omitempty"`
	StaleConnections int64          `json:"stale_connections,omitempty"`
	StaleStats       *perKind       `json:"stale_connection_stats,omitempty"`
	StalledClients   int64          `json:"stalled_clients,omitempty"`
	Routes           []routeStats   `json:"routes,omitempty"`
	Gateways         []gatewayStats `json:"gateways,omitempty"`
	ActiveServers    int            `json:"active_servers,omitempty"` // this one too
	JetStream        *jetStreamVarz `json:"jetstream,omitempty"`
	MemLimit         int64          `json:"gomemlimit,omitempty"`
	MaxProcs         int            `json:"gomaxprocs,omitempty"`
}

// statszRequest has no options.
type statszRequest struct{}

func (*statszRequest) read(*params) {}

func (*statszRequest) answer(m *Monitor) (any, error) {
	t, process := m.source.Totals(), m.process.sample(time.Now())
	id := m.source.Identity()
	var streams *jetStreamVarz
	if js := m.jetStream(false); js.Stats != nil {
		streams = &js
		if meta := js.Meta; meta != nil && meta.Leader != id.Name {
			// Only the leader knows whether the others are current. The name is that of nats-server's followers.
			meta.Name, meta.Replicas = "_meta_", nil
		}
	}
	routes, servers := m.routeStats()
	return &statsz{
		Start: id.Start.UTC(), Mem: process.resident, CPU: process.cpu,
		Cores: runtime.NumCPU(), MaxProcs: runtime.GOMAXPROCS(0), MemLimit: memoryLimit(),
		Connections: t.Connections, TotalConnections: t.TotalConnections, ActiveAccounts: t.ActiveAccounts,
		Subscriptions: t.Subscriptions, Sent: DataStats{Msgs: t.OutMsgs, Bytes: t.OutBytes}, Received: DataStats{Msgs: t.InMsgs, Bytes: t.InBytes},
		SentToClients: DataStats{Msgs: t.Clients.OutMsgs, Bytes: t.Clients.OutBytes}, FromClients: DataStats{Msgs: t.Clients.InMsgs, Bytes: t.Clients.InBytes},
		SlowConsumers: t.SlowConsumers + t.SlowLinks.sum(), SlowStats: byKind(t.SlowConsumers, t.SlowLinks),
		StaleConnections: t.StaleConnections + t.StaleLinks.sum(), StaleStats: byKind(t.StaleConnections, t.StaleLinks),
		StalledClients: t.StalledClients, Routes: routes, Gateways: m.gatewayStats(), ActiveServers: 1 + max(servers, id.Cluster.Others), JetStream: streams,
	}, nil
}

// byKind returns nil if all numbers are zero.
func byKind(clients int64, links LinkCounts) *perKind {
	if clients+links.sum() == 0 {
		return nil
	}
	return &perKind{clients, links.Routes, links.Gateways, links.LeafNodes}
}
