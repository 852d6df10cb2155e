package survey

import (
	"net/netip"
	"time"

	"peregrine/internal/base/memory"
)

// Server has the figures that are available without an answer of a loop or a shard. The
// dashboard receives it as JSON, with durations in nanoseconds.
type Server struct {
	ID          string    `json:"id"`
	Name        string    `json:"name"`
	Version     string    `json:"version"`      // of Peregrine
	NATSVersion string    `json:"nats_version"` // that it is compatible with
	Engine      string    `json:"engine"`
	Cluster     string    `json:"cluster"`
	Gateway     string    `json:"gateway"` // the name of this cluster among gateways
	Port        int       `json:"port"`
	Start       time.Time `json:"start"`
	Now         time.Time `json:"now"`
	JetStream   bool      `json:"jetstream"`
	Fsync       string    `json:"fsync"`   // "always" or an interval; empty without JetStream
	Polling     string    `json:"polling"` // of the loops: "off", "brief", "always" or a duration

	CPUTime     time.Duration `json:"cpu_time"`     // 0 if the system does not tell
	Memory      int64         `json:"memory"`       // resident bytes
	MemoryLimit int64         `json:"memory_limit"` // 0: none
	Budget      Budget        `json:"budget"`

	Connections    int64  `json:"connections"`
	ConnectionsMax int64  `json:"connections_max"` // 0 or less: no limit
	Subscriptions  uint64 `json:"subscriptions"`
	Traffic
	SlowConsumers int64 `json:"slow_consumers"` // since the start, links included
	FailedLogins  int64 `json:"failed_logins"`
	Outbound      int64 `json:"outbound"`       // memory of the bytes that wait for clients
	OutboundLimit int64 `json:"outbound_limit"` // 0: none
	PendingMax    int64 `json:"pending_max"`    // bytes that may wait for one client

	MQTT         bool       `json:"mqtt"`          // the server has a listener for MQTT
	MQTTSessions int        `json:"mqtt_sessions"` // with or without a connection
	MQTTQueues   MQTTQueues `json:"-"`

	ClientAccess ClientAccess `json:"access"`

	Loops  []Worker `json:"loops"`
	Shards []Worker `json:"shards"`

	Latency    Latency     `json:"-"`
	SlowEvents []SlowEvent `json:"-"` // of the last hour, oldest first; shared, so it does not change

	Dashboard    string        `json:"-"` // its URL, with the host on which the server listens; empty: there is none
	Health       Health        `json:"-"`
	Links        []Link        `json:"-"`
	Network      []PeerNetwork `json:"-"`
	Reload       Reload        `json:"-"`
	LostHubs     []string      `json:"-"` // described for people
	LostGateways []string      `json:"-"` // configured clusters without an outbound link
	Certificates []Certificate `json:"-"`
}

// Budget describes the memory budget, in bytes.
type Budget struct {
	Size int64          `json:"size"`
	Uses []memory.Usage `json:"uses"`
	// LiveHeap is from the last garbage collection, like the use "unaccounted". An embedded server has 0 for both.
	LiveHeap int64 `json:"live_heap"`
	Pauses   int64 `json:"pauses"` // of publishers, because the container's memory was nearly full
}

// ClientAccess has the figures of the HTTP API, of OpenID Connect tokens, of rate limits and of certificates.
type ClientAccess struct {
	// These say which parts are configured.
	HTTP       bool `json:"http"`
	OIDC       bool `json:"oidc"`
	RateLimits bool `json:"rate_limits"`

	Responses     map[int]int64 `json:"responses"` // of the HTTP API since the start, by status
	OpenEvents    int64         `json:"open_events"`
	RefusedTokens int64         `json:"refused_tokens"`
	SlowedClients int64         `json:"slowed_clients"` // connections that have been over their rate
	LostInput     int64         `json:"-"`              // bytes of slowed clients that were received but never read
	Issuers       []Issuer      `json:"-"`

	HTTPCertificate  time.Time            `json:"-"` // its end; zero: there is none
	CertificateFiles map[string]time.Time `json:"-"` // the end of each certificate in use; shared, so it does not change
	AuthorityFiles   map[string]time.Time `json:"-"` // the same for the files of certificate authorities
	CredentialFiles  map[string]time.Time `json:"-"` // the end of each user JWT with which this server logs in to a hub, if it has one
}

// Issuer is the state of the keys of an issuer of OpenID Connect tokens.
type Issuer struct {
	URL  string
	Keys int  // that can verify tokens
	Up   bool // the last fetch has worked
}

// Traffic counts messages, as the server sees them: In is what it has received.
type Traffic struct {
	InMsgs   int64 `json:"in_msgs"`
	InBytes  int64 `json:"in_bytes"`
	OutMsgs  int64 `json:"out_msgs"`
	OutBytes int64 `json:"out_bytes"`
}

// Add adds the counts of u.
func (t *Traffic) Add(u Traffic) {
	t.InMsgs += u.InMsgs
	t.InBytes += u.InBytes
	t.OutMsgs += u.OutMsgs
	t.OutBytes += u.OutBytes
}

// Rates are Traffic per second.
type Rates struct{ InMsgs, InBytes, OutMsgs, OutBytes float32 }

// Worker is an event loop or a shard.
type Worker struct {
	ID      int           `json:"id"`
	Longest time.Duration `json:"longest_turn"`
	Busy    time.Duration `json:"busy"`  // elapsed time of all turns
	Turns   Histogram     `json:"turns"` // CPU times for a loop, and elapsed times for a shard

	// Of loops only.
	CPU         int           `json:"cpu"` // -1: not pinned
	Connections int64         `json:"connections"`
	Stalls      int64         `json:"stalls"` // times that a publisher was not read
	Stalled     time.Duration `json:"stalled"`
}

// Health is the result of /healthz.
type Health struct {
	// Status, EnabledOnly and ServerOnly are the words in the field status: without parameters,
	// with js-enabled-only and with js-server-only.
	Status, EnabledOnly, ServerOnly string
	Errors                          []string
}

// Certificate tells when the certificate of a listener expires.
type Certificate struct {
	Listener string // "client", "websocket", "mqtt", "http", "cluster", "gateway" or "leafnode"
	NotAfter time.Time
}

// LinkKind is the kind of a link to another server.
type LinkKind string

// These are the kinds of links.
const (
	Route      LinkKind = "route"
	GatewayOut LinkKind = "outbound gateway"
	GatewayIn  LinkKind = "inbound gateway"
	LeafNode   LinkKind = "leaf node"
	Hub        LinkKind = "hub"
)

// OfLeafNodes reports whether the link is between a leaf node and its hub.
func (k LinkKind) OfLeafNodes() bool { return k == LeafNode || k == Hub }

// Link is one connection to another server.
type Link struct {
	Kind       LinkKind
	ID         uint64
	Remote     string // name of the server; of a gateway: name of the cluster
	Account    string // "": several
	IP         string
	Port       int
	Configured bool
	// Start, LastActivity and Pending are zero for leaf nodes and hubs.
	Start, LastActivity time.Time
	Pending             int64
	RTT                 time.Duration
	Subscriptions       int64
	Traffic
}

// Account has the counters of an account.
type Account struct {
	ID, Name                     string // Name is the name in the account's claims, or ID
	Connections, LeafNodes       int64
	Subscriptions, SlowConsumers int64
	Traffic
}

// AccountDetail has the state and the limits of an account.
type AccountDetail struct {
	System, Expired, Complete, JetStream bool
	// The limits are those of the account's claims. They are zero without claims.
	Subs, Data, Payload, Imports, Exports, Conns, LeafNodes int64
	Wildcards                                               bool
}

// Conn is one connection of a client or a leaf node, open or closed.
type Conn struct {
	ID                  uint64
	Peer                netip.AddrPort
	Kind, Type          string // as in /connz
	Name, Lang, Version string
	User                string
	Account, AccountTag string
	TLS                 *TLS // nil without TLS
	Reason              string
	// Opened, LastActivity and Closed are Unix nanoseconds. Closed is 0 for an open connection.
	Opened, LastActivity, Closed int64
	RTT                          time.Duration
	Pending, Stalls              int64
	RatePauses                   int64
	Slowed                       bool // by a rate limit, now
	Loop, Subscriptions          int32
	Traffic

	Rates Rates // derived
}

// TLS names the protocol of a connection.
type TLS struct{ Version, CipherSuite string }

// Receiver is something that a message with a certain subject would reach.
type Receiver struct {
	Kind    string // "client", "stream", "leaderless stream", "mapping", "JetStream", "service of account", "importing account", or a LinkKind
	Account string
	Name    string // of the client, stream, server or account; of a mapping: its destination
	Subject string // the pattern that matches
	Queue   string
	Conn    uint64 // id of the connection; 0: none
}

// MQTTQueues describes the messages that wait for MQTT sessions.
type MQTTQueues struct {
	Dropped int64 // by the limits of a queue, since the start
	// Longest is the longest queue that this server has seen grow. Dropping has lost messages in the last minute.
	Longest, Dropping MQTTQueue
	// Unstored counts the acknowledged messages that a stream or an importing account has not stored, since the start.
	Unstored int64
	// Losing describes such a receiver of the last minute; empty: none.
	Losing string
}

// MQTTQueue names the queue of one session. The zero value is none.
type MQTTQueue struct {
	Account, Client string
	Messages        int64
}
