package monitor

import (
	"context"
	"reflect"
	"runtime"
	"time"

	"peregrine/internal/base/machine"
	"peregrine/internal/seams/survey"
)

// tlsTimeoutSeconds is the value that nats-server shows without TLS.
const tlsTimeoutSeconds = 2

// perKind counts something by the kind of connection.
type perKind struct {
	Clients  int64 `json:"clients"`
	Routes   int64 `json:"routes"`
	Gateways int64 `json:"gateways"`
	Leafs    int64 `json:"leafs"`
}

type diskWaits struct {
	Waiters     int64 `json:"waiters"`
	Waits       int64 `json:"waits"`
	WaitTime    int64 `json:"wait_time"`
	MaxWaitTime int64 `json:"max_wait_time"`
}

// proxies lists the trusted proxies.
type proxies struct {
	Trusted []proxyKey `json:"trusted,omitempty"`
}

type proxyKey struct {
	Key string `json:"key"`
}

// trustedProxies returns nil if keys is empty.
func trustedProxies(keys []string) *proxies {
	if len(keys) == 0 {
		return nil
	}
	p := new(proxies)
	for _, key := range keys {
		p.Trusted = append(p.Trusted, proxyKey{key})
	}
	return p
}

// varz is the body of /varz. The fields have nats-server's order.
type varz struct {
	ServerID  string `json:"server_id"`
	Name      string `json:"server_name"`
	Version   string `json:"version"`
	Proto     int    `json:"proto"`
	GitCommit string `json:"git_commit,omitempty"`
	GoVersion string `json:"go"`
	Host      string `json:"host"`
	Port      int    `json:"port"`

	AuthRequired      bool `json:"auth_required,omitempty"`
	TLSRequired       bool `json:"tls_required,omitempty"`
	TLSVerify         bool `json:"tls_verify,omitempty"`
	TLSOCSPPeerVerify bool `json:"tls_ocsp_peer_verify,omitempty"`

	ConnectURLs   []string `json:"connect_urls,omitempty"`
	WSConnectURLs []string `json:"ws_connect_urls,omitempty"`

	MaxConnections   int           `json:"max_connections"`
	MaxSubscriptions int           `json:"max_subscriptions,omitempty"`
	PingInterval     time.Duration `json:"ping_interval"`
	PingMax          int           `json:"ping_max"`
	HTTPHost         string        `json:"http_host"`
	HTTPPort         int           `json:"http_port"`
	HTTPBasePath     string        `json:"http_base_path"`
	HTTPSPort        int           `json:"https_port"`
	AuthTimeout      float64       `json:"auth_timeout"`
	MaxControlLine   int32         `json:"max_control_line"`
	MaxConnectLine   int32         `json:"max_connect_line,omitempty"`
	MaxPayload       int32         `json:"max_payload"`
	MaxPending       int64         `json:"max_pending"`

	Cluster   Cluster       `json:"cluster"`
	Gateway   Gateways      `json:"gateway"`
	Leaf      LeafNodes     `json:"leaf"`
	MQTT      MQTT          `json:"mqtt"`
	Websocket WebSocket     `json:"websocket"`
	JetStream jetStreamVarz `json:"jetstream"`

	TLSTimeout    float64       `json:"tls_timeout"`
	WriteDeadline time.Duration `json:"write_deadline"`
	WriteTimeout  string        `json:"write_timeout,omitempty"`
	Start         time.Time     `json:"start"`
	Now           time.Time     `json:"now"`
	Uptime        string        `json:"uptime"`
	Mem           int64         `json:"mem"`
	Cores         int           `json:"cores"`
	MaxProcs      int           `json:"gomaxprocs"`
	MemLimit      int64         `json:"gomemlimit,omitempty"`
	CPU           float64       `json:"cpu"`

	Connections      int               `json:"connections"`
	TotalConnections uint64            `json:"total_connections"`
	Routes           int               `json:"routes"`
	Remotes          int               `json:"remotes"`
	Leafs            int               `json:"leafnodes"`
	InMsgs           int64             `json:"in_msgs"`
	InBytes          int64             `json:"in_bytes"`
	InClientMsgs     int64             `json:"in_client_msgs"`
	InClientBytes    int64             `json:"in_client_bytes"`
	OutMsgs          int64             `json:"out_msgs"`
	OutBytes         int64             `json:"out_bytes"`
	OutClientMsgs    int64             `json:"out_client_msgs"`
	OutClientBytes   int64             `json:"out_client_bytes"`
	SlowConsumers    int64             `json:"slow_consumers"`
	StaleConnections int64             `json:"stale_connections"`
	StalledClients   int64             `json:"stalled_clients"`
	Subscriptions    uint64            `json:"subscriptions"`
	Requests         map[string]uint64 `json:"http_req_stats"`
	ConfigLoadTime   time.Time         `json:"config_load_time"`
	ConfigDigest     string            `json:"config_digest"`
	Tags             []string          `json:"tags,omitempty"`
	Metadata         map[string]string `json:"metadata,omitempty"`
	FeatureFlags     map[string]bool   `json:"feature_flags,omitempty"`
	Algorithms       []string          `json:"allowed_algorithms,omitempty"`
	KeyAlgorithms    []string          `json:"key_algorithms,omitempty"`
	OperatorJWTs     []string          `json:"trusted_operators_jwt,omitempty"`
	OperatorClaims   []any             `json:"trusted_operators_claim,omitempty"`
	SystemAccount    string            `json:"system_account,omitempty"`
	NotPinned        int64             `json:"pinned_account_fails,omitempty"`

	OCSPPeerCache        *PeerCache `json:"ocsp_peer_cache,omitempty"`
	SlowConsumerStats    perKind    `json:"slow_consumer_stats"`
	StaleConnectionStats perKind    `json:"stale_connection_stats"`
	DiskWaits            diskWaits  `json:"disk_io_wait_stats"`
	Proxies              *proxies   `json:"proxies,omitempty"`
	TLSCertNotAfter      time.Time  `json:"tls_cert_not_after,omitzero"`

	Peregrine own `json:"peregrine"`
}

// own holds the figures that nats-server does not have.
type own struct {
	Version        string        `json:"version"`
	Engine         string        `json:"engine"`
	Polling        string        `json:"polling,omitempty"`
	Fsync          string        `json:"fsync,omitempty"`
	LongestTurn    time.Duration `json:"longest_turn"`   // nanoseconds; the longest of all loops
	OutboundBytes  int64         `json:"outbound_bytes"` // memory of what waits for clients
	OutboundLimit  int64         `json:"outbound_limit"` // 0: none
	Chunks         int64         `json:"outbound_chunks"`
	SharedPayloads int64         `json:"shared_payloads"`
	FailedLogins   int64         `json:"failed_logins"`
	Loops          []Loop        `json:"loops"`

	LongestShardTurn time.Duration `json:"longest_shard_turn,omitempty"` // nanoseconds; the longest of all shards
	Shards           []Shard       `json:"shards,omitempty"`
}

// varzRequest has one option, which nats-server lacks. Only the page reads it.
type varzRequest struct{ streams bool }

func (r *varzRequest) read(p *params) { r.streams = p.boolean("streams") }

func (r *varzRequest) answer(m *Monitor) (any, error) {
	v := m.varz(time.Now())
	if r.streams {
		listStreams(v.Peregrine.Shards, m.sampler.Streams(context.Background(), 0).Value)
	}
	return v, nil
}

// listStreams fills Shard.Streams. js may be nil.
func listStreams(shards []Shard, js *survey.JetStream) {
	if js == nil {
		return
	}
	for i := range js.Streams {
		if s := &js.Streams[i]; s.Shard < len(shards) {
			shard := &shards[s.Shard]
			if shard.Streams == nil {
				shard.Streams = map[string][]string{}
			}
			shard.Streams[s.Account] = append(shard.Streams[s.Account], s.Name)
		}
	}
}

func (m *Monitor) varz(now time.Time) *varz {
	v := m.varzWithoutJetStream(now)
	v.JetStream = m.jetStream(true)
	return v
}

// varzWithoutJetStream returns the part of /varz that waits for no shard.
func (m *Monitor) varzWithoutJetStream(now time.Time) *varz {
	id, totals, process := m.source.Identity(), m.source.Totals(), m.process.sample(now)
	v := &varz{
		ServerID: id.ID, Name: id.Name, Version: id.Version, Proto: id.Proto,
		GitCommit: id.GitCommit, GoVersion: runtime.Version(), Port: id.Port,

		HTTPHost: m.options.Host, HTTPBasePath: m.options.BasePath,
		AuthRequired: id.AuthRequired, AuthTimeout: id.AuthTimeout.Seconds(), TLSTimeout: tlsTimeoutSeconds,
		OperatorJWTs:   id.OperatorJWTs,
		OperatorClaims: id.OperatorClaims,
		KeyAlgorithms:  id.KeyAlgorithms,
		SystemAccount:  id.SystemAccount,

		Start: id.Start.UTC(), Now: now.UTC(), Uptime: uptime(now.Sub(id.Start)),
		Mem: process.resident, CPU: process.cpu,
		Cores: runtime.NumCPU(), MaxProcs: runtime.GOMAXPROCS(0), MemLimit: memoryLimit(),
		Requests: m.requestCounts(), ConfigLoadTime: id.ConfigLoaded.UTC(),
		ConfigDigest: id.ConfigDigest, FeatureFlags: id.Features,
		MQTT: id.MQTT, Websocket: id.WebSocket, Cluster: id.Cluster, Leaf: id.LeafNodes, Gateway: id.Gateways,
		Proxies:   trustedProxies(id.TrustedProxies),
		Peregrine: m.own(id),
	}
	setOptions(reflect.ValueOf(v).Elem(), id.Options)
	v.setTLS(id.TLS)
	v.ConnectURLs, v.WSConnectURLs = id.Cluster.ConnectURLs, id.Cluster.WSConnectURLs
	if m.options.TLS != nil {
		v.HTTPSPort = m.options.Port
	} else {
		v.HTTPPort = m.options.Port
	}
	v.setTotals(totals)
	routes, servers := m.routeStats()
	v.Routes, v.Remotes, v.Leafs = len(routes), servers, len(m.source.LeafNodes(false))
	return v
}

// jetStreamVarz is the part about JetStream. It is empty if JetStream is off.
type jetStreamVarz struct {
	Config any             `json:"config,omitempty"`
	Stats  *JetStreamStats `json:"stats,omitempty"`
	Meta   *survey.Meta    `json:"meta,omitempty"`
	Limits any             `json:"limits,omitempty"`
}

// jetStream describes JetStream; whole tells its folder, too.
func (m *Monitor) jetStream(whole bool) (v jetStreamVarz) {
	if js := m.source.JetStream(); js != nil {
		v = jetStreamVarz{Config: js.Config(whole), Stats: new(js.Stats()), Limits: js.Limits()}
		if member := memberOf(js); member != nil {
			v.Meta = member.Meta()
		}
	}
	return v
}

// setTLS fills in how clients use TLS.
func (v *varz) setTLS(t TLS) {
	v.TLSRequired, v.TLSVerify, v.TLSOCSPPeerVerify = t.Required, t.Verify, t.OCSPPeerVerify
	v.OCSPPeerCache, v.TLSCertNotAfter = t.PeerCache, t.CertNotAfter
	if t.Timeout > 0 {
		v.TLSTimeout = t.Timeout.Seconds()
	}
}

// setTotals fills in the counters.
func (v *varz) setTotals(t Totals) {
	v.Connections, v.TotalConnections = t.Connections, t.TotalConnections
	v.InMsgs, v.InBytes, v.OutMsgs, v.OutBytes = t.InMsgs, t.InBytes, t.OutMsgs, t.OutBytes
	v.InClientMsgs, v.InClientBytes = t.Clients.InMsgs, t.Clients.InBytes
	v.OutClientMsgs, v.OutClientBytes = t.Clients.OutMsgs, t.Clients.OutBytes
	v.SlowConsumers, v.StaleConnections = t.SlowConsumers+t.SlowLinks.sum(), t.StaleConnections+t.StaleLinks.sum()
	v.SlowConsumerStats = perKind{t.SlowConsumers, t.SlowLinks.Routes, t.SlowLinks.Gateways, t.SlowLinks.LeafNodes}
	v.StaleConnectionStats = perKind{t.StaleConnections, t.StaleLinks.Routes, t.StaleLinks.Gateways, t.StaleLinks.LeafNodes}
	v.StalledClients, v.Subscriptions = t.StalledClients, t.Subscriptions
	v.NotPinned = t.NotPinned
}

func (m *Monitor) own(id Identity) own {
	f := m.source.Figures()
	o := own{Version: id.OwnVersion, Engine: id.Engine, OutboundBytes: f.OutboundBytes, OutboundLimit: f.OutboundLimit, Chunks: f.Chunks, SharedPayloads: f.SharedPayloads, FailedLogins: f.FailedLogins, Loops: f.Loops}
	for _, l := range f.Loops {
		o.LongestTurn = max(o.LongestTurn, l.LongestTurn)
	}
	o.Polling = id.Polling
	o.Fsync = m.fsync()
	o.Shards = f.Shards
	for _, s := range f.Shards {
		o.LongestShardTurn = max(o.LongestShardTurn, s.LongestTurn)
	}
	return o
}

// memoryLimit returns GOMEMLIMIT, or 0 if there is no limit.
func memoryLimit() int64 {
	if limit := machine.ProcessLimit(); limit != machine.NoLimit {
		return limit
	}
	return 0
}
