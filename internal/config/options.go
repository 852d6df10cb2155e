package config

import (
	"cmp"
	"net/netip"
	"time"

	"peregrine/internal/config/grammar"
)

// Options is a whole configuration. Fields of options that are not set are zero until
// Complete gives them defaults; absent blocks are nil. After Complete the options are
// shared and do not change.
type Options struct {
	File   string // path of the configuration file, "" without a file
	Digest string // "sha256:…" of the file's content, in the form that nats-server logs
	// Advice has warnings about text that is valid but probably a mistake.
	Advice []Problem

	// Clients.
	Host            string
	Port            int // -1 is any free port
	ClientAdvertise string
	ServerName      string
	ServerTags      []string // small letters, no duplicates
	ServerMetadata  map[string]string
	NoHeaderSupport bool
	NoSublistCache  bool
	ProxyProtocol   bool

	// Files and monitoring.
	PidFile       string
	PortsFileDir  string
	HTTPHost      string
	HTTPPort      int
	HTTPSPort     int
	HTTPBasePath  string
	ProfPort      int
	ProfBlockRate int

	// Log.
	Debug                 bool
	Trace                 bool
	TraceVerbose          bool
	TraceHeaders          bool
	Logtime               bool
	LogtimeUTC            bool
	LogFile               string
	LogSizeLimit          int64 // bytes
	LogMaxFiles           int64
	Syslog                bool
	RemoteSyslog          string
	MaxTracedMsgLen       int // bytes
	ConnectErrorReports   int // attempts
	ReconnectErrorReports int // attempts

	// Limits.
	MaxControlLine      int32 // bytes
	MaxConnectLine      int32 // bytes; 0: see the option
	MaxPayload          int32 // bytes
	MaxPending          int64 // bytes
	MaxConn             int   // a negative value refuses all
	MaxSubs             int
	MaxSubTokens        uint8
	MaxClosedClients    int
	PingInterval        time.Duration
	MaxPingsOut         int
	WriteDeadline       time.Duration
	WriteTimeout        WriteTimeout
	NoFastProducerStall bool
	LameDuckDuration    time.Duration
	LameDuckGracePeriod time.Duration

	// Access.
	Authorization   *Authorization
	Accounts        []*Account
	Mappings        []Mapping // of the global account
	NoAuthUser      string
	SystemAccount   string
	NoSystemAccount bool
	// AllowedAlgorithms are the algorithms of tokens and keys that the file allows; nil: all.
	AllowedAlgorithms []string
	DefaultSentinel   string
	TLS               *TLS
	AllowNonTLS       bool
	OCSP              *OCSP
	OCSPCache         *OCSPCache
	Proxies           *Proxies

	// Operator mode.
	Operators      []*OperatorJWT
	Resolver       *Resolver
	ResolverTLS    *TLS
	Preload        map[string]string // account key to JWT
	PinnedAccounts []string
	TrustedKeys    []string

	// Other parts of the server.
	Cluster         *Cluster
	Gateway         *Gateway
	LeafNode        *LeafNode
	JetStream       *JetStream
	StoreDir        string
	DefaultJSDomain map[string]string // account to domain
	WebSocket       *WebSocket
	MQTT            *MQTT
	FeatureFlags    map[string]bool

	Peregrine *Peregrine

	where map[string]grammar.Pos // of the options that a file or a flag set, by path
}

// WriteTimeout is the policy for a connection whose write misses its deadline.
type WriteTimeout uint8

// The write timeout policies.
const (
	WriteTimeoutDefault WriteTimeout = iota
	WriteTimeoutClose
	WriteTimeoutRetry
)

var writeTimeoutNames = [...]string{"default", "close", "retry"}

// String returns the word for w in a configuration file, "" for the default.
func (w WriteTimeout) String() string {
	if w == WriteTimeoutDefault {
		return ""
	}
	return writeTimeoutNames[w]
}

// writeTimeout makes the option for a write timeout policy.
func writeTimeout[T any](at func(T) *WriteTimeout, s Spec) entry[T] {
	s.Range = "`default`, `close` or `retry`"
	s.Doc = "Action when a write exceeds `write_deadline`."
	s.Default = cmp.Or(s.Default, `"default"`)
	s = used(s, at)
	return custom("write_timeout", kindText, func(r *reader, k key, into T) {
		name, ok := r.str(k.Value)
		if !ok {
			return
		}
		for i, known := range writeTimeoutNames {
			if name == known {
				*at(into) = WriteTimeout(i)
				return
			}
		}
		r.errorf(k.Value, "write_timeout must be 'default', 'close' or 'retry'")
	}, func(t T) any { return *at(t) }, s)
}

// Peregrine holds the options that nats-server does not have.
type Peregrine struct {
	Loops         int
	PinCPUs       []int // only AutoCPUs for "auto"
	ClusterLoops  int
	PinLinks      []int
	Shards        int
	PinShards     []int
	Engine        string
	LogFormat     string
	MemoryLimit   int64 // bytes
	OutboundLimit int64 // bytes
	NoBusyPoll    bool
	BusyPoll      time.Duration // the largest value is "always"
	LameDuckWait  time.Duration
	StopTimeout   time.Duration
	// ProxyAddresses are the networks that may send PROXY headers; empty: any
	// address may.
	ProxyAddresses []netip.Prefix
	// CalloutHeaders are the headers of WebSocket requests that auth callout services get.
	CalloutHeaders []string
	// MQTTReportStreamRefusals fails an MQTT publish that a stream of its account refuses.
	MQTTReportStreamRefusals bool
	// MQTTMaxQueuedMessages and MQTTMaxQueuedBytes limit the queue of each MQTT session. 0 or less is no limit.
	MQTTMaxQueuedMessages, MQTTMaxQueuedBytes int64
	// MQTTWithoutJetStream serves MQTT clients with QoS 0 and stores nothing.
	MQTTWithoutJetStream bool

	LeaderBalancingDelay time.Duration
	NoLeaderBalancing    bool

	MonitorOrigins, MonitorHosts []string
	NoDashboard                  bool
	NoMetrics                    bool
	MetricsLimit                 int
	MetricsPrefix                string
	MetricsConnections           bool

	Backup            *Backup
	HTTPAPI           *HTTPAPI
	OIDC              []*OIDC
	RateLimits        []*RateLimit
	SenderInfo        []*SenderInfo
	WatchCertificates bool
}
