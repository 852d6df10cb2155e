package gateway

import (
	"peregrine/cluster/internal/wire"
	"peregrine/internal/seams/peers"
)

// Info is the JSON of an INFO line between clusters.
type Info struct {
	wire.ServerInfo
	Gateway      string   `json:"gateway,omitempty"`      // name of the cluster that the line is about
	URLs         []string `json:"gateway_urls,omitempty"` // "host:port" of its servers
	URL          string   `json:"gateway_url,omitempty"`  // of the sender
	Command      byte     `json:"gateway_cmd,omitempty"`
	About        []byte   `json:"gateway_cmd_payload,omitempty"` // an account
	Returns      bool     `json:"gateway_nrp,omitempty"`         // the sender understands reply subjects with _GR_
	InterestOnly bool     `json:"gateway_iom,omitempty"`         // the sender sends all of its interest

	PeerProtocol int    `json:"peregrine_lanes,omitempty"` // 0: the sender replicates no streams
	Domain       string `json:"domain,omitempty"`          // of JetStream; set only with PeerProtocol
	// Member names the JetStream cluster of the sender, see streamsRefusal. 0: it belongs to none yet.
	Member peers.ClusterID `json:"peregrine_member,omitempty"`

	LeafOrigin bool `json:"peregrine_leaf_origin,omitempty"` // the sender understands LMSG, which marks the messages of leaf nodes
	GroupsOnly bool `json:"peregrine_groups_only,omitempty"` // the sender knows delivery.GroupsOnlyMark

	Login string `json:"peregrine_login,omitempty"` // in gossip: identifies a login that the cluster has passed, see logins.go

	InquiryKey string `json:"peregrine_inquiry_key,omitempty"` // the login for a second connection that checks this link
}

// Commands in INFO lines.
const (
	CommandGossip   byte = 1 // the line is about another cluster than the sender's
	commandBegin    byte = 2 // all interest of an account follows
	commandComplete byte = 3 // all interest of the account has been sent
)

// Line returns the INFO line.
func (i *Info) Line() []byte {
	return wire.InfoLine(i)
}
