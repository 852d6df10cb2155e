package monitor

import (
	"time"

	"peregrine/internal/seams/survey"
)

// Source gives the monitor the figures of a server. Any goroutine may call the methods at
// any time after the server was made, also before it listens and after it has stopped.
// Results are copies that belong to the caller.
type Source interface {
	// Identity returns the server's names, versions and options. It is cheap.
	Identity() Identity
	// Totals returns the sums over all connections, open and closed. It is
	// cheap.
	Totals() Totals
	// Figures returns the state of loops and buffers. It is cheap.
	Figures() Figures
	// Conns returns the connections that q selects. Collecting them may take several
	// turns of each loop. The records of closed connections are shared, and immutable.
	Conns(q Query) []*Conn
	// Interest returns figures of the subscription index of one account, or of
	// all accounts for "". ok is false if the account does not exist.
	Interest(account string) (i Interest, ok bool)
	// Accounts returns the names of the accounts that the server knows.
	Accounts() []string
	// Account describes an account. ok is false if it does not exist.
	Account(name string) (a *AccountInfo, ok bool)
	// AccountStats returns the counters of the named accounts, or of all accounts if
	// names is empty. Accounts without connections are left out unless unused is set.
	AccountStats(names []string, unused bool) []AccountStat
	// JetStream returns the figures of the streams, or nil if JetStream is off.
	JetStream() JetStream
	// Routes returns the links to the other servers of the cluster. subs fills Route.Subs.
	Routes(subs bool) []Route
	// LeafNodes returns the links to leaf nodes and hubs. subs fills LeafNode.Subs.
	LeafNodes(subs bool) []LeafNode
	// Gateways returns the links to other clusters. accounts fills Gateway.Accounts.
	Gateways(accounts bool) []Gateway
	// LostHubs describes the hubs of this leaf node that it is not connected to, for people.
	LostHubs() []string
	// Ready returns the reason why clients cannot connect, or nil.
	Ready() error
}

// Identity holds the server's names, versions and options.
type Identity struct {
	ID, Name   string
	Version    string // of nats-server, as in INFO
	OwnVersion string // of Peregrine
	GitCommit  string // 7 hex digits, or empty
	Proto      int
	Port       int // for clients
	Engine     string
	Polling    string // of the loops: "off", "brief", "always" or a duration

	SystemAccount string // empty if there is none
	// OperatorJWTs are the tokens of the trusted operators, OperatorClaims their claims,
	// ready for JSON.
	OperatorJWTs   []string
	OperatorClaims []any
	TrustedProxies []string // public keys
	KeyAlgorithms  []string // of the server's key and the trusted keys

	// Options are values of the configuration, by their names in /varz.
	Options      map[string]any
	AuthRequired bool
	AuthTimeout  time.Duration
	Start        time.Time

	ConfigLoaded time.Time
	Reload       survey.Reload
	ConfigDigest string          // of the configuration file; "" without a file
	Features     map[string]bool // all known feature flags
	TLS          TLS
	WebSocket    WebSocket
	MQTT         MQTT
	Cluster      Cluster
	LeafNodes    LeafNodes
	Gateways     Gateways
}

// MQTT describes the listener for MQTT clients; the zero value is none.
type MQTT struct {
	Host            string        `json:"host,omitempty"`
	Port            int           `json:"port,omitempty"`
	NoAuthUser      string        `json:"no_auth_user,omitempty"`
	AuthTimeout     float64       `json:"auth_timeout,omitempty"` // seconds
	TLSMap          bool          `json:"tls_map,omitempty"`
	TLSTimeout      float64       `json:"tls_timeout,omitempty"` // seconds
	TLSPinnedCerts  []string      `json:"tls_pinned_certs,omitempty"`
	Domain          string        `json:"js_domain,omitempty"`
	AckWait         time.Duration `json:"ack_wait,omitempty"`
	MaxAckPending   int           `json:"max_ack_pending,omitempty"`
	OCSPPeerVerify  bool          `json:"tls_ocsp_peer_verify,omitempty"`
	TLSCertNotAfter time.Time     `json:"tls_cert_not_after,omitzero"`
}

// WebSocket describes the listener for WebSocket clients; the zero value is none.
type WebSocket struct {
	Host             string        `json:"host,omitempty"`
	Port             int           `json:"port,omitempty"`
	Advertise        string        `json:"advertise,omitempty"`
	NoAuthUser       string        `json:"no_auth_user,omitempty"`
	JWTCookie        string        `json:"jwt_cookie,omitempty"`
	HandshakeTimeout time.Duration `json:"handshake_timeout,omitempty"`
	AuthTimeout      float64       `json:"auth_timeout,omitempty"` // seconds
	NoTLS            bool          `json:"no_tls,omitempty"`
	TLSMap           bool          `json:"tls_map,omitempty"`
	TLSPinnedCerts   []string      `json:"tls_pinned_certs,omitempty"`
	TLSCertNotAfter  time.Time     `json:"tls_cert_not_after,omitzero"`
	SameOrigin       bool          `json:"same_origin,omitempty"`
	AllowedOrigins   []string      `json:"allowed_origins,omitempty"`
	Compression      bool          `json:"compression,omitempty"`
	OCSPPeerVerify   bool          `json:"tls_ocsp_peer_verify,omitempty"`
}

// TLS describes TLS with clients; the zero value is without TLS.
type TLS struct {
	Required, Verify, OCSPPeerVerify bool
	Timeout                          time.Duration // of handshakes
	CertNotAfter                     time.Time
	PeerCache                        *PeerCache
}

// PeerCache counts cached OCSP responses about the certificates of clients.
type PeerCache struct {
	Type      string `json:"cache_type,omitempty"`
	Hits      int64  `json:"cache_hits,omitempty"`
	Misses    int64  `json:"cache_misses,omitempty"`
	Responses int64  `json:"cached_responses,omitempty"`
	Revoked   int64  `json:"cached_revoked_responses,omitempty"`
	Good      int64  `json:"cached_good_responses,omitempty"`
	Unknown   int64  `json:"cached_unknown_responses,omitempty"`
}

// Totals are counters since the start, except Connections and Subscriptions, which are
// current.
type Totals struct {
	Connections      int
	TotalConnections uint64
	Subscriptions    uint64
	InMsgs, InBytes  int64
	OutMsgs          int64
	OutBytes         int64
	SlowConsumers    int64
	StaleConnections int64
	NotPinned        int64 // users of accounts that are not pinned
	StalledClients   int64
	Clients          Traffic // messages of clients alone
	SlowLinks        LinkCounts
	StaleLinks       LinkCounts
	ActiveAccounts   int // with connections or streams, and the system account
}

// LinkCounts counts links to other servers.
type LinkCounts struct{ Routes, Gateways, LeafNodes int64 }

func (c LinkCounts) sum() int64 { return c.Routes + c.Gateways + c.LeafNodes }

// Traffic counts messages.
type Traffic struct{ InMsgs, InBytes, OutMsgs, OutBytes int64 }

// Figures are figures that nats-server does not have.
type Figures struct {
	Loops          []Loop  // by number
	OutboundBytes  int64   // memory of the bytes that wait for clients
	OutboundLimit  int64   // limit of OutboundBytes; 0 is no limit
	Chunks         int64   // outbound chunks in use
	SharedPayloads int64   // payloads that several loops are writing
	FailedLogins   int64   // refused logins
	MQTTSessions   int     // that this server owns, with or without a connection
	Shards         []Shard // of JetStream, by number
}

// Shard is one goroutine of JetStream with its streams. Its times are elapsed times, not CPU times.
type Shard struct {
	ID          int           `json:"id"`
	CPU         int           `json:"cpu"` // the shard is pinned to; -1: not pinned
	Turns       int64         `json:"turns"`
	LongestTurn time.Duration `json:"longest_turn"` // nanoseconds
	TurnTimes   []TurnClass   `json:"turn_times"`
	Busy        time.Duration `json:"-"` // sum of all turns
	// Streams names the streams of the shard by account. /varz has them only on request.
	Streams map[string][]string `json:"streams,omitempty"`
}

// Loop is one event loop.
type Loop struct {
	ID          int           `json:"id"`
	CPU         int           `json:"cpu"`             // the loop is pinned to; -1: not pinned
	Links       bool          `json:"links,omitempty"` // the loop serves only links between servers
	Connections int64         `json:"connections"`
	Turns       int64         `json:"turns"`
	LongestTurn time.Duration `json:"longest_turn"` // nanoseconds of CPU time
	TurnTimes   []TurnClass   `json:"turn_times"`
	TurnSum     time.Duration `json:"-"`            // CPU time of all turns
	Stalls      int64         `json:"stalls"`       // of producers
	StalledTime time.Duration `json:"stalled_time"` // nanoseconds, all stalls
	Busy        time.Duration `json:"-"`            // elapsed time of all turns
}

// TurnClass counts the turns of a loop that took less CPU time than Below, and at
// least the Below of the class before.
type TurnClass struct {
	Below time.Duration `json:"below,omitempty"` // nanoseconds; 0: no upper limit
	Turns int64         `json:"turns"`
}

// Interest describes the subscription index.
type Interest struct {
	Subscriptions uint64
	Cached        int
	Inserts       uint64
	Removes       uint64
	Matches       uint64
	CacheHits     uint64
	MaxFanout     int
	AvgFanout     float64
}

// State selects open connections, closed ones or both.
type State uint8

const (
	Open State = iota
	Closed
	All
)

// Query selects connections.
type Query struct {
	State         State
	CID           uint64 // 0 = all
	Account       string // "" = all
	Subscriptions bool   // fill Conn.Subs
}
