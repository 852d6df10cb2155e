package wire

// RouteInfo is the JSON of an INFO line between the servers of a cluster.
type RouteInfo struct {
	ServerInfo
	JetStream      bool         `json:"jetstream,omitempty"`
	IP             string       `json:"ip,omitempty"`
	Nonce          string       `json:"nonce,omitempty"`
	Cluster        string       `json:"cluster,omitempty"`
	Dynamic        bool         `json:"cluster_dynamic,omitempty"`
	Domain         string       `json:"domain,omitempty"`
	ConnectURLs    []string     `json:"connect_urls,omitempty"`
	WSConnectURLs  []string     `json:"ws_connect_urls,omitempty"`
	LameDuck       bool         `json:"ldm,omitempty"`
	Compression    string       `json:"compression,omitempty"`
	Import         *SubjectRule `json:"import,omitempty"`
	Export         *SubjectRule `json:"export,omitempty"`
	LeafOrigin     bool         `json:"lnoc,omitempty"`
	LeafOriginEnds bool         `json:"lnocu,omitempty"`

	// LeafOriginUnnamed is set if the sender understands the origin "_" for leaf nodes without a cluster name.
	LeafOriginUnnamed bool `json:"ln,omitempty"`

	PoolSize       int    `json:"route_pool_size,omitempty"`
	PoolIndex      int    `json:"route_pool_idx,omitempty"`
	Account        string `json:"route_account,omitempty"`
	AccountRequest string `json:"route_acc_add_reqid,omitempty"`
	GossipMode     byte   `json:"gossip_mode,omitempty"`
	PeerProtocol   int    `json:"peregrine_lanes,omitempty"` // 0: the server replicates no streams
	// the server flushes its loops, its links to other clusters and its retained messages on request
	FlushesAway bool `json:"peregrine_flushes,omitempty"`
	// the server announces the interest of a stream's leader under a tag, and names that tag in the messages for the leader
	StreamTags bool `json:"peregrine_stream_tags,omitempty"`
	// the server knows delivery.GroupsOnlyMark
	GroupsOnly bool `json:"peregrine_groups_only,omitempty"`
	// the server exchanges reports about the progress of its connections
	Reports bool `json:"peregrine_reports,omitempty"`
	// the server answers questions about its status
	Status bool `json:"peregrine_status,omitempty"`
	// the number of the server's loops for links, if there are several; a route may have so many data connections
	LinkLoops int `json:"peregrine_link_loops,omitempty"`
	// tells clusters of the same name apart; may be empty
	Installation string `json:"peregrine_installation,omitempty"`
	// see link.Cluster.Lineage; may be empty
	Lineage string `json:"peregrine_lineage,omitempty"`

	// These fields belong to gateways and leaf nodes of the sender's cluster.
	GatewayURL     string   `json:"gateway_url,omitempty"`
	Gateway        string   `json:"gateway,omitempty"`
	GatewayURLs    []string `json:"gateway_urls,omitempty"`
	GatewayCommand byte     `json:"gateway_cmd,omitempty"`
	GatewayLogin   string   `json:"peregrine_gateway_login,omitempty"` // identifies a login that the cluster has passed
	LeafNodeURLs   []string `json:"leafnode_urls,omitempty"`
}

// Line returns the INFO line.
func (i *RouteInfo) Line() []byte {
	return InfoLine(i)
}

// Connect is the JSON of a CONNECT line of a route or gateway.
type Connect struct {
	Echo        bool   `json:"echo"`
	Verbose     bool   `json:"verbose"`
	Pedantic    bool   `json:"pedantic"`
	User        string `json:"user,omitempty"`
	Password    string `json:"pass,omitempty"`
	TLSRequired bool   `json:"tls_required"`
	Headers     bool   `json:"headers"`
	Name        string `json:"name"`
	Cluster     string `json:"cluster"`
	Dynamic     bool   `json:"cluster_dynamic,omitempty"`
	LeafOrigin  bool   `json:"lnoc,omitempty"`
	Gateway     string `json:"gateway,omitempty"`
	Lang        string `json:"lang,omitempty"`

	LeafOriginUnnamed bool `json:"ln,omitempty"` // the sender accepts the origin "_" for leaf nodes without a cluster name
}

// Line returns the CONNECT line.
func (c *Connect) Line() []byte {
	return ConnectLine(c)
}
