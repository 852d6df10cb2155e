package monitor

import (
	"time"
)

// LeafNode describes a link to a leaf node, or to the hub whose leaf node this server is.
type LeafNode struct {
	ID                uint64
	RemoteName        string
	Spoke             bool // the other server is the hub
	Isolated          bool // the other server is not told the interest of other leaf nodes
	Account           string
	IP                string
	Port              int
	RTT               time.Duration
	InMsgs, OutMsgs   int64
	InBytes, OutBytes int64
	NumSubs           int64
	Subs              []string // interest of the other server; only on request
	Compression       string
	WebSocket         bool
	ProxyKey          string // key of the trusted proxy in front of the leaf node
}

// LeafNodes describes the options of leaf nodes in /varz; the zero value is none.
type LeafNodes struct {
	Host          string        `json:"host,omitempty"`
	Port          int           `json:"port,omitempty"`
	AuthTimeout   float64       `json:"auth_timeout,omitempty"` // seconds
	TLSTimeout    float64       `json:"tls_timeout,omitempty"`  // seconds
	TLSRequired   bool          `json:"tls_required,omitempty"`
	TLSVerify     bool          `json:"tls_verify,omitempty"`
	Remotes       []LeafRemote  `json:"remotes,omitempty"`
	WriteDeadline time.Duration `json:"write_deadline,omitempty"`
	WriteTimeout  string        `json:"write_timeout,omitempty"`
	TLSNotAfter   time.Time     `json:"tls_cert_not_after,omitzero"`
	OCSPPeer      bool          `json:"tls_ocsp_peer_verify,omitempty"`
}

// LeafRemote describes a hub in /varz.
type LeafRemote struct {
	Account    string    `json:"local_account,omitempty"`
	TLSTimeout float64   `json:"tls_timeout,omitempty"` // seconds
	URLs       []string  `json:"urls,omitempty"`
	Deny       *LeafDeny `json:"deny,omitempty"`
	OCSPPeer   bool      `json:"tls_ocsp_peer_verify,omitempty"`
}

// LeafDeny lists the subjects that do not cross the link to a hub.
type LeafDeny struct {
	Exports []string `json:"exports,omitempty"`
	Imports []string `json:"imports,omitempty"`
}

type leafzRequest struct {
	List    bool   `json:"subscriptions"`
	Account string `json:"account"`
}

func (r *leafzRequest) read(p *params) {
	r.List = p.boolean("subs")
	r.Account = p.values.Get("acc")
}
func (r *leafzRequest) restrict(account string) { r.Account = account }

// leafzEntry is one link in /leafz. The fields have nats-server's order.
type leafzEntry struct {
	ID          uint64    `json:"id"`
	Name        string    `json:"name"`
	Spoke       bool      `json:"is_spoke"`
	Isolated    bool      `json:"is_isolated,omitempty"`
	Account     string    `json:"account"`
	IP          string    `json:"ip"`
	Port        int       `json:"port"`
	RTT         string    `json:"rtt,omitempty"`
	InMsgs      int64     `json:"in_msgs"`
	OutMsgs     int64     `json:"out_msgs"`
	InBytes     int64     `json:"in_bytes"`
	OutBytes    int64     `json:"out_bytes"`
	NumSubs     int64     `json:"subscriptions"`
	Subs        []string  `json:"subscriptions_list,omitempty"`
	Compression string    `json:"compression,omitempty"`
	WebSocket   bool      `json:"websocket,omitempty"`
	Proxy       *proxyKey `json:"proxy,omitempty"`
}

func (r *leafzRequest) answer(m *Monitor) (any, error) {
	entries := []leafzEntry{}
	for _, x := range m.source.LeafNodes(r.List) {
		if r.Account != "" && x.Account != r.Account {
			continue
		}
		entries = append(entries, leafzEntry{
			ID: x.ID, Name: x.RemoteName, Spoke: x.Spoke, Isolated: x.Isolated, Account: x.Account, IP: x.IP, Port: x.Port, RTT: rttText(x.RTT),
			InMsgs: x.InMsgs, OutMsgs: x.OutMsgs, InBytes: x.InBytes, OutBytes: x.OutBytes, NumSubs: x.NumSubs, Subs: x.Subs,
			Compression: x.Compression, WebSocket: x.WebSocket,
		})
		if x.ProxyKey != "" {
			entries[len(entries)-1].Proxy = &proxyKey{x.ProxyKey}
		}
	}
	return struct {
		ID     string       `json:"server_id"`
		Now    time.Time    `json:"now"`
		Number int          `json:"leafnodes"`
		Leafs  []leafzEntry `json:"leafs"`
	}{ID: m.source.Identity().ID, Now: time.Now().UTC(), Number: len(entries), Leafs: entries}, nil
}
