package monitor

import "time"

// Gateway describes a link to another cluster.
type Gateway struct {
	Name       string // of the other cluster
	Outbound   bool   // this server has dialled
	Configured bool   // the other cluster is in the configuration
	Conn       Conn
	Accounts   []GatewayAccount // only on request
}

// GatewayAccount describes what another cluster has told about an account, or knows about it.
type GatewayAccount struct {
	Name, Mode string
	Subs       []RouteSub
}

// Gateways describes the options of gateways in /varz; the zero value is none.
type Gateways struct {
	Name           string          `json:"name,omitempty"`
	Host           string          `json:"host,omitempty"`
	Port           int             `json:"port,omitempty"`
	AuthTimeout    float64         `json:"auth_timeout,omitempty"` // seconds
	TLSTimeout     float64         `json:"tls_timeout,omitempty"`  // seconds
	TLSRequired    bool            `json:"tls_required,omitempty"`
	TLSVerify      bool            `json:"tls_verify,omitempty"`
	Advertise      string          `json:"advertise,omitempty"`
	ConnectRetries int             `json:"connect_retries,omitempty"`
	Gateways       []RemoteGateway `json:"gateways,omitempty"`
	RejectUnknown  bool            `json:"reject_unknown,omitempty"`
	WriteDeadline  time.Duration   `json:"write_deadline,omitempty"`
	WriteTimeout   string          `json:"write_timeout,omitempty"`
	TLSNotAfter    time.Time       `json:"tls_cert_not_after,omitzero"`
}

// RemoteGateway describes another cluster in /varz.
type RemoteGateway struct {
	Name       string   `json:"name"`
	TLSTimeout float64  `json:"tls_timeout,omitempty"` // seconds
	URLs       []string `json:"urls,omitempty"`
}

type gatewayzRequest struct {
	Name        string `json:"name"`
	Accounts    bool   `json:"accounts"`
	AccountName string `json:"account_name"`
	List        bool   `json:"subscriptions"`
	Detail      bool   `json:"subscriptions_detail"`
}

func (r *gatewayzRequest) read(p *params) {
	r.List, r.Detail = p.subs()
	r.Accounts = p.boolean("accs")
	r.Name = p.values.Get("gw_name")
	r.AccountName = p.values.Get("acc_name")
}

// gatewayzLink is one link in /gatewayz.
type gatewayzLink struct {
	Configured bool              `json:"configured"`
	Connection connInfo          `json:"connection"`
	Accounts   []gatewayzAccount `json:"accounts,omitempty"`
}

type gatewayzAccount struct {
	Name      string    `json:"name"`
	Mode      string    `json:"interest_mode,omitempty"`
	Threshold int       `json:"interest_only_threshold,omitempty"`
	NumSubs   int       `json:"num_subs,omitempty"`
	NumQueues int       `json:"num_queue_subs,omitempty"`
	Subs      []string  `json:"subscriptions_list,omitempty"`
	Details   []subInfo `json:"subscriptions_list_detail,omitempty"`
}

// gatewayStats is another cluster in the statistics of a server.
type gatewayStats struct {
	ID       uint64    `json:"gwid"`
	Name     string    `json:"name"`
	Sent     DataStats `json:"sent"`
	Received DataStats `json:"received"`
	Inbound  int       `json:"inbound_connections"`
}

// gatewayStats returns the statistics of the clusters that this server has dialled.
func (m *Monitor) gatewayStats() (all []gatewayStats) {
	gateways := m.source.Gateways(false)
	for _, g := range gateways {
		if !g.Outbound {
			continue
		}
		x := gatewayStats{ID: g.Conn.ID, Name: g.Name, Sent: DataStats{Msgs: g.Conn.OutMsgs, Bytes: g.Conn.OutBytes}}
		for _, in := range gateways {
			if !in.Outbound && in.Name == g.Name {
				x.Inbound++
				x.Received.Msgs += in.Conn.InMsgs
				x.Received.Bytes += in.Conn.InBytes
			}
		}
		all = append(all, x)
	}
	return all
}

// interestOnlyThreshold is the number of unwanted subjects after which nats-server tells another cluster all
// interest of an account. Peregrine does so at once.
const interestOnlyThreshold = 1000

func (r *gatewayzRequest) answer(m *Monitor) (any, error) {
	accounts := r.Accounts || r.AccountName != ""
	id := m.source.Identity()
	now := time.Now()
	out := make(map[string]*gatewayzLink)
	in := make(map[string][]*gatewayzLink)
	for _, g := range m.source.Gateways(accounts) {
		if r.Name != "" && r.Name != g.Name {
			continue
		}
		x := &gatewayzLink{Configured: g.Configured, Connection: newConnInfo(&g.Conn, now)}
		x.Connection.Kind, x.Connection.Type = "Gateway", ""
		if t := g.Conn.TLS; t != nil {
			x.Connection.TLSVersion = t.Version
			x.Connection.TLSCipher = t.CipherSuite
		}
		if accounts {
			x.Accounts = r.accounts(&g)
		}
		if g.Outbound {
			out[g.Name] = x
		} else {
			in[g.Name] = append(in[g.Name], x)
		}
	}
	return struct {
		ID       string                     `json:"server_id"`
		Now      time.Time                  `json:"now"`
		Name     string                     `json:"name,omitempty"`
		Host     string                     `json:"host,omitempty"`
		Port     int                        `json:"port,omitempty"`
		Outbound map[string]*gatewayzLink   `json:"outbound_gateways"`
		Inbound  map[string][]*gatewayzLink `json:"inbound_gateways"`
	}{id.ID, now.UTC(), id.Gateways.Name, id.Gateways.Host, id.Gateways.Port, out, in}, nil
}

func (r *gatewayzRequest) accounts(g *Gateway) (all []gatewayzAccount) {
	for _, a := range g.Accounts {
		if r.AccountName != "" && r.AccountName != a.Name {
			continue
		}
		x := gatewayzAccount{Name: a.Name, Mode: a.Mode, Threshold: interestOnlyThreshold, NumSubs: len(a.Subs)}
		for _, sub := range a.Subs {
			if sub.Queue != "" {
				x.NumQueues++
			}
			switch {
			case r.Detail:
				x.Details = append(x.Details, subInfo{Subject: sub.Subject, Queue: sub.Queue, CID: g.Conn.ID})
			case r.List:
				x.Subs = append(x.Subs, sub.Subject)
			}
		}
		all = append(all, x)
	}
	return all
}
