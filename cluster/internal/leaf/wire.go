package leaf

import (
	"peregrine/cluster/internal/wire"
	"peregrine/internal/seams/peers"
)

// Info is the JSON of an INFO line between a leaf node and its hub.
type Info struct {
	wire.ServerInfo
	JetStream     bool              `json:"jetstream,omitempty"`
	IP            string            `json:"ip,omitempty"`
	ClientID      uint64            `json:"client_id,omitempty"`
	Nonce         string            `json:"nonce,omitempty"`
	Cluster       string            `json:"cluster,omitempty"`
	Domain        string            `json:"domain,omitempty"`
	Compression   string            `json:"compression,omitempty"`
	APILevel      int               `json:"api_lvl,omitempty"`
	Import        *wire.SubjectRule `json:"import,omitempty"`
	Export        *wire.SubjectRule `json:"export,omitempty"`
	URLs          []string          `json:"leafnode_urls,omitzero"`
	WSConnectURLs []string          `json:"ws_connect_urls,omitempty"`
	ConnectInfo   bool              `json:"connect_info,omitempty"` // the line answers a CONNECT
	RemoteAccount string            `json:"remote_account,omitempty"`
	SystemAccount bool              `json:"acc_is_sys,omitempty"`
	InfoOnConnect bool              `json:"info_on_connect,omitempty"` // the hub answers a CONNECT with INFO
	Answer        *answer           `json:"peregrine_extension,omitempty"`
	Limit         int32             `json:"peregrine_max_payload,omitempty"` // see Connect.Limit; only for a server that has sent its own
	InquiryKey    string            `json:"peregrine_inquiry_key,omitempty"` // see link.Inquiry; only with Limit
	GroupsOnly    bool              `json:"peregrine_groups_only,omitempty"` // see Connect.GroupsOnly; only for a server that has set it
	Siblings      []string          `json:"peregrine_siblings,omitzero"`     // see siblings.go; alone in its line
}

// line returns the INFO line.
func (i *Info) line() []byte {
	return wire.InfoLine(i)
}

// Connect is the JSON of a CONNECT line, which a server sends that has dialled.
type Connect struct {
	LeafLogin
	Version       string   `json:"version,omitempty"`
	ID            string   `json:"server_id"`
	Name          string   `json:"name"`
	Domain        string   `json:"domain,omitempty"`
	Cluster       string   `json:"cluster,omitempty"`
	Hub           bool     `json:"is_hub,omitempty"` // the sender is the hub
	Headers       bool     `json:"headers,omitempty"`
	JetStream     bool     `json:"jetstream,omitempty"`
	DenyPub       []string `json:"deny_pub,omitempty"` // subjects that the sender does not want
	Isolate       bool     `json:"isolate,omitempty"`
	Compression   string   `json:"compress_mode,omitempty"`
	RemoteAccount string   `json:"remote_account,omitempty"` // the sender's account
	ProxySig      string   `json:"proxy_sig,omitempty"`      // the nonce, signed by a trusted proxy on the way
	Protocol      int      `json:"protocol,omitempty"`

	Offer *peers.Offer `json:"peregrine_extension,omitempty"`
	// Limit is the max_payload of the sender's account, or -1 for none. A sender of this field allows the margin in payload.go.
	Limit int32 `json:"peregrine_max_payload,omitempty"`
	// GroupsOnly is set if the sender knows delivery.GroupsOnlyMark and Info.Siblings.
	GroupsOnly bool `json:"peregrine_groups_only,omitempty"`

	// Only clients and gateways that use the wrong port send these.
	Lang    string `json:"lang,omitempty"`
	Gateway string `json:"gateway,omitempty"`
}

// LeafLogin are the credentials in a CONNECT line.
type LeafLogin struct {
	User     string `json:"user,omitempty"`
	Password string `json:"pass,omitempty"`
	Token    string `json:"auth_token,omitempty"`
	JWT      string `json:"jwt,omitempty"`
	Nkey     string `json:"nkey,omitempty"`
	Sig      string `json:"sig,omitempty"`
}

func (c *Connect) line() []byte {
	return wire.ConnectLine(c)
}

// protoLeaf is the protocol level that leaf nodes send.
const protoLeaf = 3
