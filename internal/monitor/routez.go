package monitor

import (
	"fmt"
	"strings"
	"time"
)

// Route describes a link to another server of the cluster.
type Route struct {
	ID                   uint64
	RemoteID, RemoteName string
	Solicited            bool // this server has dialled
	Configured           bool // the other server is in the configuration
	IP                   string
	Port                 int
	Start, LastActivity  time.Time
	RTT                  time.Duration
	Import, Export       *SubjectRule // of the other server
	Pending              int64
	InMsgs, OutMsgs      int64
	InBytes, OutBytes    int64
	NumSubs              int64
	Subs                 []RouteSub // interest of the other server; only on request
	Account              string     // the account that the route belongs to; "": several
	Compression          string
}

// RouteSub is an interest of another server.
type RouteSub struct{ Account, Subject, Queue string }

// SubjectRule lists the subjects whose interest crosses a route.
type SubjectRule struct {
	Allow []string `json:"allow,omitempty"`
	Deny  []string `json:"deny,omitempty"`
}

// Cluster describes the cluster of the server in /varz; the zero value is none.
type Cluster struct {
	Name          string        `json:"name,omitempty"`
	Address       string        `json:"addr,omitempty"`
	Port          int           `json:"cluster_port,omitempty"`
	AuthTimeout   float64       `json:"auth_timeout,omitempty"` // seconds
	URLs          []string      `json:"urls,omitempty"`
	TLSTimeout    float64       `json:"tls_timeout,omitempty"` // seconds
	TLSRequired   bool          `json:"tls_required,omitempty"`
	TLSVerify     bool          `json:"tls_verify,omitempty"`
	PoolSize      int           `json:"pool_size,omitempty"`
	WriteDeadline time.Duration `json:"write_deadline,omitempty"`
	WriteTimeout  string        `json:"write_timeout,omitempty"`
	TLSNotAfter   time.Time     `json:"tls_cert_not_after,omitzero"`
	// ConnectURLs and WSConnectURLs are the addresses that clients are told, for the top level of /varz.
	ConnectURLs   []string `json:"-"`
	WSConnectURLs []string `json:"-"`
	// Others is the number of other servers that the system account knows, of all clusters.
	Others int `json:"-"`
	// Import and Export are for /routez.
	Import *SubjectRule `json:"-"`
	Export *SubjectRule `json:"-"`
}

type routezRequest struct {
	List   bool `json:"subscriptions"`
	Detail bool `json:"subscriptions_detail"`
}

func (r *routezRequest) read(p *params) { r.List, r.Detail = p.subs() }

// routezEntry is one route in /routez. The fields have nats-server's order.
type routezEntry struct {
	ID           uint64       `json:"rid"`
	RemoteID     string       `json:"remote_id"`
	RemoteName   string       `json:"remote_name"`
	Solicited    bool         `json:"did_solicit"`
	Configured   bool         `json:"is_configured"`
	IP           string       `json:"ip"`
	Port         int          `json:"port"`
	Start        time.Time    `json:"start"`
	LastActivity time.Time    `json:"last_activity"`
	RTT          string       `json:"rtt,omitempty"`
	Uptime       string       `json:"uptime"`
	Idle         string       `json:"idle"`
	Import       *SubjectRule `json:"import,omitempty"`
	Export       *SubjectRule `json:"export,omitempty"`
	Pending      int64        `json:"pending_size"`
	InMsgs       int64        `json:"in_msgs"`
	OutMsgs      int64        `json:"out_msgs"`
	InBytes      int64        `json:"in_bytes"`
	OutBytes     int64        `json:"out_bytes"`
	NumSubs      int64        `json:"subscriptions"`
	Subs         []string     `json:"subscriptions_list,omitempty"`
	Details      []subInfo    `json:"subscriptions_list_detail,omitempty"`
	Account      string       `json:"account,omitempty"`
	Compression  string       `json:"compression,omitempty"`
}

func (r *routezRequest) answer(m *Monitor) (any, error) {
	id := m.source.Identity()
	now := time.Now()
	routes := m.source.Routes(r.List || r.Detail)
	entries := make([]routezEntry, 0, len(routes))
	for i := range routes {
		entries = append(entries, r.entry(&routes[i], now))
	}
	return struct {
		ID     string        `json:"server_id"`
		Name   string        `json:"server_name"`
		Now    time.Time     `json:"now"`
		Import *SubjectRule  `json:"import,omitempty"`
		Export *SubjectRule  `json:"export,omitempty"`
		Number int           `json:"num_routes"`
		Routes []routezEntry `json:"routes"`
	}{id.ID, id.Name, now.UTC(), id.Cluster.Import, id.Cluster.Export, len(entries), entries}, nil
}

func (r *routezRequest) entry(x *Route, now time.Time) routezEntry {
	e := routezEntry{
		ID: x.ID, RemoteID: x.RemoteID, RemoteName: x.RemoteName, Solicited: x.Solicited, Configured: x.Configured, IP: x.IP, Port: x.Port,
		Start: x.Start.UTC(), LastActivity: x.LastActivity.UTC(), RTT: rttText(x.RTT), Uptime: uptime(now.Sub(x.Start)),
		Idle:   uptime(now.Sub(x.LastActivity)),
		Import: x.Import, Export: x.Export, Pending: x.Pending, InMsgs: x.InMsgs, OutMsgs: x.OutMsgs, InBytes: x.InBytes, OutBytes: x.OutBytes,
		NumSubs: x.NumSubs, Account: x.Account, Compression: x.Compression,
	}
	for _, sub := range x.Subs {
		if r.Detail {
			e.Details = append(e.Details, subInfo{
				Subject: sub.Subject, Queue: sub.Queue, CID: x.ID,
				SID: strings.TrimSpace(fmt.Sprintf("R %s %s %s", sub.Account, sub.Subject, sub.Queue)),
			})
		} else {
			e.Subs = append(e.Subs, sub.Subject)
		}
	}
	return e
}

// routeStats is one route in the statistics of a server.
type routeStats struct {
	ID       uint64    `json:"rid"`
	Name     string    `json:"name,omitempty"`
	Sent     DataStats `json:"sent"`
	Received DataStats `json:"received"`
	Pending  int64     `json:"pending"`
}

// routeStats returns the statistics of all routes, and the number of servers at their ends.
func (m *Monitor) routeStats() (all []routeStats, servers int) {
	seen := make(map[string]bool)
	for _, r := range m.source.Routes(false) {
		seen[r.RemoteID] = true
		all = append(all, routeStats{
			ID: r.ID, Name: r.RemoteName, Sent: DataStats{Msgs: r.OutMsgs, Bytes: r.OutBytes}, Received: DataStats{Msgs: r.InMsgs, Bytes: r.InBytes},
			Pending: r.Pending,
		})
	}
	return all, len(seen)
}
