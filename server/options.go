package server

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"peregrine/account"
	"peregrine/internal/auth/oidc"
	"peregrine/internal/auth/ratelimit"
	"peregrine/internal/base/machine"
	"peregrine/internal/certs"
	"peregrine/internal/config"
	"peregrine/jetstream"
	"peregrine/loop"
)

// Version is the NATS version that this server is compatible with. Clients read
// it in INFO.
const Version = "2.15.4"

// Options configure a server. They do not change after New. The tags name options of
// the configuration file: package config fills these fields and has their defaults.
type Options struct {
	Host        string `option:"host"`        // listen address; "" is 0.0.0.0
	Port        int    `option:"port"`        // 0 is 4222, -1 any free port
	ServerName  string `option:"server_name"` // "" is the server's id
	DontListen  bool   // no port for clients is opened; they use InProcessConn
	ClusterName string // selects the mappings of this cluster; "" is no cluster, or the name in Cluster
	// Cluster configures links to the other servers of a cluster; nil is none.
	Cluster *ClusterOptions
	// DefaultDomains are JetStream domains by account, for clients that do not name one.
	DefaultDomains map[string]string
	// IdleDomain is the JetStream domain of a server that runs no JetStream. Events and INFO name it.
	IdleDomain string
	// FeatureLog are lines for the log at the start, about the feature flags in the configuration.
	FeatureLog []string
	// Gateway configures links to other clusters; nil is none.
	Gateway *GatewayOptions
	// LeafNode configures links that extend accounts to other servers; nil is none.
	LeafNode *LeafNodeOptions
	// Tags, Metadata and FeatureFlags describe the server to others.
	Tags            []string          `option:"server_tags"`
	Metadata        map[string]string `option:"server_metadata"`
	FeatureFlags    map[string]bool
	ClientAdvertise string // "host:port" for INFO instead of the listen address; port 0 is the port of the listener

	Debug        bool `option:"debug"`
	Trace        bool `option:"trace"`
	TraceHeaders bool `option:"trace_headers"` // trace lines show only the headers of messages
	TraceVerbose bool `option:"trace_verbose"` // with Trace, the server's own publishes and subscriptions are traced too

	Loops   int   `option:"peregrine.loops"`    // event loops; 0 is one per usable CPU
	PinCPUs []int `option:"peregrine.pin_cpus"` // one CPU for each loop, or config.AutoCPUs; empty: not pinned
	// LinkLoops are event loops for links between servers; 0 is a quarter of Loops, at least 1, if there are links.
	LinkLoops int `option:"peregrine.cluster_loops"`
	// Shards own the streams; 0 leaves their number to JetStream.
	Shards int `option:"peregrine.shards"`
	// PinLinks and PinShards have one CPU for each of LinkLoops and Shards; empty: these are not pinned.
	PinLinks  []int `option:"peregrine.pin_links"`
	PinShards []int `option:"peregrine.pin_shards"`
	// OutboundLimit is the memory in bytes for output that waits for all clients
	// together; 0 is half of the process's memory limit, negative no limit.
	OutboundLimit int64  `option:"peregrine.outbound_limit"`
	NoBusyPoll    bool   `option:"peregrine.no_busy_poll"` // idle loops sleep at once
	Engine        string // name of the engine, for messages
	// BusyPoll is the time for which loops poll before they sleep, see loop.Config.BusyPoll.
	BusyPoll time.Duration `option:"peregrine.busy_poll"`
	// NewEngine makes the engines of the loops. Package main sets it from
	// Engine, and leaves it nil for an unknown name.
	NewEngine func() (loop.Engine, error)

	MaxPayload     int32 `option:"max_payload"`       // bytes of headers and payload
	MaxControlLine int32 `option:"max_control_line"`  // bytes of a line's arguments
	MaxConnectLine int32 `option:"max_connect_line"`  // the same for CONNECT; 0 follows MaxControlLine
	MaxPending     int64 `option:"max_pending"`       // bytes of output that may wait for one client
	MaxConn        int   `option:"max_connections"`   // connections; 0 is DefaultMaxConn, a negative value refuses all
	MaxSubs        int   `option:"max_subscriptions"` // subscriptions per connection; 0 is no limit
	MaxSubTokens   int   `option:"max_sub_tokens"`    // tokens of a subscription's subject; 0 is no limit

	PingInterval  time.Duration `option:"ping_interval"`
	MaxPingsOut   int           `option:"ping_max"`
	WriteDeadline time.Duration `option:"write_deadline"`
	// WriteTimeout selects what happens to a client that misses WriteDeadline:
	// "retry" keeps the connection as long as the client takes some bytes;
	// "close" and "" close it.
	WriteTimeout string `option:"write_timeout"`

	LameDuckDuration    time.Duration `option:"lame_duck_duration"`
	LameDuckGracePeriod time.Duration `option:"lame_duck_grace_period"`
	LameDuckWait        time.Duration `option:"peregrine.lame_duck_wait"` // limit of the wait until a stop is safe; needs Program
	StopTimeout         time.Duration `option:"peregrine.stop_timeout"`   // deadline of Shutdown

	// In a JetStream cluster, leaders spread evenly when no server has come or gone for LeaderBalancingDelay. 0 is 30 s.
	LeaderBalancingDelay time.Duration `option:"peregrine.leader_balancing_delay"`
	NoLeaderBalancing    bool          `option:"peregrine.no_leader_balancing"`

	NoHeaders           bool `option:"no_header_support"`      // refuse HPUB
	NoFastProducerStall bool `option:"no_fast_producer_stall"` // never slow down a producer because of a slow receiver

	// Directory holds the accounts and users; nil lets every client into the
	// global account.
	Directory *account.Directory
	// Activate checks the activation tokens of imports; nil accepts none.
	Activate account.Activate
	// Authenticator decides about logins instead of Directory's users.
	Authenticator Authenticator
	// Operator turns on operator mode, in which accounts and users are tokens;
	// nil is off.
	Operator *OperatorMode
	// IdleResolver is a resolver without operators. The server never uses it, but
	// refuses to start if it could not work.
	IdleResolver *ResolverOptions
	// Callout names the auth callout service; nil is none. It cannot be used
	// with Operator.
	Callout *CalloutOptions
	// TrustedProxies are the public keys of proxies that may vouch for clients.
	TrustedProxies []string
	// Algorithms are those that keys and tokens may use; 0: all. Operator has its own copy.
	Algorithms account.Algorithms
	// AlwaysNonce sends a nonce in INFO even if no user of Directory has to
	// sign it.
	AlwaysNonce bool
	// AuthTimeout is the time that a client has to log in.
	AuthTimeout time.Duration `option:"authorization.timeout"`

	// These are the numbers of failed attempts to connect to another server from one error in the log
	// to the next: before the first connection, and after it was lost.
	ConnectErrorReports   int `option:"connect_error_reports"`
	ReconnectErrorReports int `option:"reconnect_error_reports"`

	// TLS configures TLS with clients; nil is off.
	TLS *TLSOptions
	// Staple selects the certificates that are sent with an OCSP staple.
	Staple certs.StapleOptions
	// PeerCache configures the cache of OCSP answers about client certificates;
	// nil is no cache.
	PeerCache *certs.CacheOptions
	// ProxyProtocol accepts PROXY headers, versions 1 and 2, from clients.
	ProxyProtocol bool `option:"proxy_protocol"`
	// ProxyAddresses are the networks that may send PROXY headers; empty: any
	// address may.
	ProxyAddresses []netip.Prefix `option:"peregrine.proxy_addresses"`

	// CalloutHeaders are the headers of WebSocket requests that auth callout services get.
	CalloutHeaders []string `option:"peregrine.callout_headers"`

	// WebSocket describes the listener for WebSocket clients; nil is none.
	WebSocket *WebSocketOptions

	// MQTT describes the listener for MQTT clients; nil is none.
	MQTT *MQTTOptions

	// HTTP describes the listener of the HTTP API; nil is none.
	HTTP *HTTPOptions
	// OIDC are the issuers of OpenID Connect tokens with which clients may log in.
	OIDC []*oidc.Issuer
	// RateLimits limit how fast clients publish.
	RateLimits []ratelimit.Rule
	// SenderInfo has the subjects, by account, whose messages tell their sender.
	SenderInfo map[string][]string

	// JetStream configures the storage of streams; nil turns JetStream off.
	JetStream *jetstream.Options

	// MaxClosedClients is the number of closed connections whose records are
	// kept.
	MaxClosedClients int `option:"max_closed_clients"`

	// Program answers requests that need the rest of the binary; nil leaves
	// them unanswered.
	Program Program

	// BeforeListen runs after the banner is logged and before the server
	// listens. If it returns an error, Start returns that error.
	BeforeListen func() error

	automatic       *automatic // nil unless the server has chosen PinCPUs
	outboundGuessed bool       // OutboundLimit is the default
	outboundLeast   int64      // streams in memory leave at least this much of it
}

// These defaults are nats-server's.
const (
	DefaultMaxPayload  = 1 << 20
	DefaultMaxPending  = 64 << 20
	DefaultMaxConn     = 64 << 10
	DefaultAuthTimeout = 2 * time.Second
)

// loopsMax bounds Options.Loops.
const loopsMax = 256

// loopsDefault is computed once, when the program starts, so that a reload
// finds the same number: an embedding program may have changed GOMAXPROCS
// since.
var loopsDefault = withinQuota(min(machine.UsableCPUs, loopsMax), cpuQuota)

// DefaultOptions returns the options of an empty configuration.
func DefaultOptions() Options {
	o := Options{Engine: "gnet"}
	config.Defaults().Fill(&o)
	return o
}

// complete replaces zero values by defaults. It returns an error if the options
// cannot work.
func (o *Options) complete() error {
	o.StopTimeout = max(o.StopTimeout, 0)
	config.Defaults().FillZero(o)
	if t := o.TLS; t != nil {
		own := *t
		o.TLS = &own
		own.Timeout = cmp.Or(own.Timeout, DefaultTLSTimeout)
		o.AuthTimeout = cmp.Or(o.AuthTimeout, own.Timeout+time.Second)
	}
	o.AuthTimeout = cmp.Or(o.AuthTimeout, DefaultAuthTimeout)
	if err := o.completeDirectory(); err != nil {
		return err
	}
	if err := o.completeListeners(); err != nil {
		return err
	}
	if l := o.LeafNode; l != nil {
		own := *l
		o.LeafNode = &own
		if err := own.complete(o); err != nil {
			return err
		}
	}
	if c := o.Cluster; c != nil {
		own := *c
		o.Cluster = &own
		own.complete(o)
		if o.ClusterName = cmp.Or(o.ClusterName, own.Name); o.ClusterName == "" && own.Port != 0 {
			o.ClusterName = madeUpName()
		}
	}
	if g := o.Gateway; g.used() {
		own := *g
		o.Gateway = &own
		own.complete(o)
		o.ClusterName = cmp.Or(o.ClusterName, own.Name)
	}
	if strings.Contains(o.ServerName, " ") {
		return errors.New("server name cannot contain spaces")
	}
	if err := config.CheckLimits(o); err != nil {
		return err
	}
	return o.completeLoops()
}

func (o *Options) completeLoops() error {
	if o.OutboundLimit == 0 {
		o.chooseOutbound(machine.UsableMemory(0), machine.PhysicalMemory())
	}
	if o.NewEngine == nil {
		return fmt.Errorf("engine %q is not part of this build; there are gnet and, on Linux, epoll and io_uring", o.Engine)
	}
	if err := o.completeLayout(); err != nil {
		return err
	}
	return o.checkPolling()
}
