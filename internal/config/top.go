package config

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"peregrine/internal/config/grammar"
)

// topBlock is the table of the keys outside all blocks.
var topBlock = block[*Options]{entries: slices.Concat(
	clientOptions, monitorOptions, logOptions, limitOptions,
	accessOptions, operatorOptions, partOptions, peregrineOptions,
)}

// clientOptions are the options for client connections.
var clientOptions = []entry[*Options]{
	address("listen", func(o *Options) *string { return &o.Host }, func(o *Options) *int { return &o.Port },
		Spec{Use: "Port", Doc: "Listen address for clients. An empty host means all interfaces."}),
	text("host", func(o *Options) *string { return &o.Host },
		Spec{Aliases: []string{"net"}, Default: "0.0.0.0", Range: "a host name or address", Flag: commandFlag(ServerFlags, "a addr net", "<host>", "Bind to host address (default: %s)"),
			Varz: "host", Doc: "Host for clients."}),
	integer("port", func(o *Options) *int { return &o.Port },
		Spec{Default: "4222", Range: "-1 (any free port) to 65535", Flag: commandFlag(ServerFlags, "p port", "<port>", "Use port for clients (default: %s, -1 = random)"),
			Varz: "port", Doc: "Port for clients."}),
	text("client_advertise", func(o *Options) *string { return &o.ClientAdvertise },
		Spec{Unset: "the listen address", Range: "host or host:port", Reload: Live, Log: "client_advertise = %s", Flag: commandFlag(ServerFlags, "client_advertise", "<string>", "Client URL to advertise to clients"),
			Doc: "Address advertised to clients."}),
	refusing(text("server_name", func(o *Options) *string { return &o.ServerName },
		Spec{Unset: "the server's id", Range: "no spaces", Flag: commandFlag(ServerFlags, "n name server_name", "<server_name>", "Server name (default: auto)"),
			Varz: "server_name", Doc: "Server name. Must be unique within the cluster."}),
		func(r *reader, k key) bool {
			spaces := k.Kind == grammar.String && strings.Contains(k.Str, " ")
			if spaces {
				r.errorf(k.Value, "server name cannot contain spaces")
			}
			return spaces
		}),
	custom("server_tags", kindTexts, readTags, func(o *Options) any { return o.ServerTags },
		Spec{Unset: "none", Range: "words such as `region:east`; converted to lowercase", Reload: Live, Log: "tags",
			Varz: "tags", Use: "ServerTags", Doc: "Tags for stream placement and for filtering monitoring requests."}),
	custom("server_metadata", "map of strings", readMetadata, func(o *Options) any { return o.ServerMetadata },
		Spec{Unset: "none", Range: "any strings", Reload: Live, Log: "metadata",
			Varz: "metadata", Use: "ServerMetadata", Doc: "Server labels, shown in monitoring."}),
	boolean("no_header_support", func(o *Options) *bool { return &o.NoHeaderSupport },
		Spec{Doc: "Disable message headers."}),
	boolean("disable_sublist_cache", func(o *Options) *bool { return &o.NoSublistCache },
		Spec{Aliases: []string{"no_sublist_cache"}, Ignored: "the event loops always cache matches",
			Doc: "Disable the subject match cache."}),
	boolean("proxy_protocol", func(o *Options) *bool { return &o.ProxyProtocol },
		Spec{Doc: "Expect PROXY protocol headers, version 1 or 2, on the client port."}),
}

func readTags(r *reader, k key, o *Options) {
	var words []string
	switch k.Kind {
	case grammar.String:
		words = []string{k.Str}
	case grammar.List:
		for _, e := range k.List {
			if e.Kind != grammar.String {
				r.errorf(k.Value, "error parsing tags: unsupported type %s where string is expected", e.Kind)
				return
			}
			words = append(words, e.Str)
		}
	default:
		r.errorf(k.Value, "error parsing tags: unsupported type %s", k.Kind)
		return
	}
	for _, word := range words {
		if word = strings.ToLower(strings.TrimSpace(word)); word != "" && !slices.Contains(o.ServerTags, word) {
			o.ServerTags = append(o.ServerTags, word)
		}
	}
}

func readMetadata(r *reader, k key, o *Options) {
	if k.Kind != grammar.Map {
		r.errorf(k.Value, "error parsing metadata: unsupported type %s", k.Kind)
		return
	}
	o.ServerMetadata = make(map[string]string, k.Map.Len())
	for name, v := range k.Map.All() {
		if str, ok := r.str(v); ok {
			o.ServerMetadata[name] = str
		}
	}
}

// monitorOptions are the options for files and ports that operators use.
var monitorOptions = []entry[*Options]{
	address("http", func(o *Options) *string { return &o.HTTPHost }, func(o *Options) *int { return &o.HTTPPort },
		Spec{Unset: "none", Use: "HTTPPort", Doc: "Listen address for HTTP monitoring."}),
	integer("http_port", func(o *Options) *int { return &o.HTTPPort },
		Spec{Aliases: []string{"monitor_port"}, Unset: "none", Range: "-1 (any free port) to 65535", Flag: commandFlag(ServerFlags, "m http_port", "<port>", "Use port for http monitoring (-1 = random)"),
			Varz: "http_port", Doc: "HTTP monitoring port, on the same host as the client port."}),
	address("https", func(o *Options) *string { return &o.HTTPHost }, func(o *Options) *int { return &o.HTTPSPort },
		Spec{Unset: "none", Use: "HTTPSPort", Doc: "Listen address for HTTPS monitoring."}),
	integer("https_port", func(o *Options) *int { return &o.HTTPSPort },
		Spec{Unset: "none", Range: "-1 (any free port) to 65535", Flag: commandFlag(ServerFlags, "ms https_port", "<port>", "Use port for https monitoring (-1 = random)"),
			Varz: "https_port", Doc: "HTTPS monitoring port."}),
	text("http_base_path", func(o *Options) *string { return &o.HTTPBasePath },
		Spec{Unset: "`/`", Range: "a path", Varz: "http_base_path", Doc: "Path prefix for monitoring endpoints."}),
	filePath("pid_file", func(o *Options) *string { return &o.PidFile },
		Spec{Aliases: []string{"pidfile"}, Unset: "none", Reload: Live, Taken: ByProgram, Log: "pid_file = %v", Flag: commandFlag(ServerFlags, "P pid", "<file>", "File to store PID"),
			Doc: "File to write the process ID to."}),
	filePath("ports_file_dir", func(o *Options) *string { return &o.PortsFileDir },
		Spec{Unset: "none", Reload: Live, Taken: ByProgram, Log: "ports_file_dir = %v", Flag: commandFlag(ServerFlags, "ports_file_dir", "<dir>", "Directory for the ports file, <program>_<pid>.ports"),
			Doc: "Directory for a file that lists the ports in use."}),
	integer("prof_port", func(o *Options) *int { return &o.ProfPort },
		Spec{Unset: "none", Range: "-1 (any free port) to 65535", Flag: commandFlag(ProfilingFlags, "profile", "<port>", "Profiling HTTP port (-1 = random)"),
			Doc: "Port for Go profiling (pprof), on 127.0.0.1."}),
	integer("prof_block_rate", func(o *Options) *int { return &o.ProfBlockRate },
		Spec{Unset: "0", Range: "0 or more nanoseconds", Reload: Live, Taken: ByProgram, Log: "prof_block_rate = %v",
			Doc: "Sampling interval of the blocking profile."}),
}

// logOptions are the options of the log.
var logOptions = []entry[*Options]{
	boolean("debug", func(o *Options) *bool { return &o.Debug },
		Spec{Reload: Live, Taken: ByLog, Log: "debug = %v", Flag: commandFlag(LogFlags, "D debug", "", "Enable debugging output"), Doc: "Enable debug logging."}),
	boolean("trace", func(o *Options) *bool { return &o.Trace },
		Spec{Reload: Live, Taken: ByLog, Log: "trace = %v", Flag: commandFlag(LogFlags, "V trace", "", "Trace the raw protocol"), Doc: "Enable protocol tracing."}),
	traceToo("trace_verbose", func(o *Options) *bool { return &o.TraceVerbose },
		Spec{Reload: Live, Log: "trace_verbose = %v", Doc: "Also trace the server's internal publishes and subscriptions. Implies `trace`."}),
	traceToo("trace_headers", func(o *Options) *bool { return &o.TraceHeaders },
		Spec{Reload: Live, Log: "trace_headers = %v", Doc: "Trace headers but not payloads. Implies `trace`."}),
	boolean("logtime", func(o *Options) *bool { return &o.Logtime },
		Spec{Default: "true", ZeroCounts: true, Reload: Live, Taken: ByLog, Log: "logtime = %v", Flag: commandFlag(LogFlags, "T logtime", "", "Timestamp log entries (default: %s)"),
			Doc: "Log timestamps."}),
	boolean("logtime_utc", func(o *Options) *bool { return &o.LogtimeUTC },
		Spec{Reload: Live, Taken: ByLog, Log: "logtime_utc = %v", Flag: commandFlag(LogFlags, "logtime_utc", "", "Timestamps in UTC instead of local timezone (default: %s)"), Doc: "Log the time in UTC."}),
	filePath("log_file", func(o *Options) *string { return &o.LogFile },
		Spec{Aliases: []string{"logfile"}, Unset: "standard error", Reload: Live, Taken: ByLog, Log: "log_file = %v", Flag: commandFlag(LogFlags, "l log", "<file>", "File to redirect log output"),
			Doc: "Log file. Takes precedence over `remote_syslog`, which takes precedence over `syslog`."}),
	size("log_size_limit", func(o *Options) *int64 { return &o.LogSizeLimit },
		Spec{Aliases: []string{"logfile_size_limit"}, Unset: "unlimited", Flag: commandFlag(LogFlags, "log_size_limit", "<limit>", "Size at which the log file is rotated, in bytes (default: none)"),
			Doc: "Size at which the log file is rotated."}),
	integer("log_max_num", func(o *Options) *int64 { return &o.LogMaxFiles },
		Spec{Aliases: []string{"logfile_max_num"}, Unset: "all are kept", Range: "0 or more",
			Doc: "Log files to keep, including the current one."}),
	boolean("syslog", func(o *Options) *bool { return &o.Syslog },
		Spec{Reload: Live, Taken: ByLog, Log: "syslog = %v", Flag: commandFlag(LogFlags, "s syslog", "", "Log to syslog"), Doc: "Log to the local syslog."}),
	text("remote_syslog", func(o *Options) *string { return &o.RemoteSyslog },
		Spec{Unset: "none", Range: "a URL such as udp://host:514", Reload: Live, Taken: ByLog, Log: "remote_syslog = %v", Flag: commandFlag(LogFlags, "r remote_syslog", "<addr>", "Syslog server address (udp://localhost:514)"),
			Doc: "Log to a remote syslog server."}),
	integer("max_traced_msg_len", func(o *Options) *int { return &o.MaxTracedMsgLen },
		Spec{Unset: "unlimited", Range: "0 or more bytes", Reload: Live, Taken: ByLog, Log: "max_traced_msg_len = %d", Flag: commandFlag(LogFlags, "max_traced_msg_len", "<len>", "Maximum printable length for traced messages (default: unlimited)"),
			Doc: "Maximum payload bytes to log per traced message."}),
	integer("connect_error_reports", func(o *Options) *int { return &o.ConnectErrorReports },
		Spec{Default: "3600", Range: "1 or more attempts", Reload: Live, Log: "connect_error_reports = %v",
			Aside: true, Part: PartCluster, Doc: "Log every nth failure of the initial connection to another server."}),
	integer("reconnect_error_reports", func(o *Options) *int { return &o.ReconnectErrorReports },
		Spec{Default: "1", Range: "1 or more attempts", Reload: Live, Log: "reconnect_error_reports = %v",
			Aside: true, Part: PartCluster, Doc: "Log every nth failure to reconnect to another server."}),
}

// traceToo makes an option for a kind of trace. It also turns trace on and off.
func traceToo(name string, at func(*Options) *bool, s Spec) entry[*Options] {
	e := boolean(name, at, s)
	e.read = func(r *reader, k key, into any) {
		o := into.(*Options)
		if on, ok := r.boolean(k.Value); ok {
			*at(o), o.Trace = on, on
		}
	}
	return e
}

// operatorOptions are the options of operator mode, in which accounts are JSON
// web tokens.
var operatorOptions = []entry[*Options]{
	custom("operator", "path or JWT, or list of them", readOperators, func(o *Options) any { return operatorIDs(o.Operators) },
		Spec{Aliases: []string{"operators", "root", "roots", "root_operator", "root_operators"}, Unset: "accounts come from this file",
			Range: "files with operator JWTs, or the JWTs", Use: "Operators",
			Reload: Partly, ReloadNote: "accepts new JWTs of the same operators",
			Doc: "Trusted operators. They supply the default for `system_account`, and a single one that for `resolver`."}),
	custom("trusted_keys", kindTexts, readTrustedKeys, func(o *Options) any { return o.TrustedKeys },
		Spec{Aliases: []string{"trusted"}, Unset: "taken from the operators", Range: "public operator keys", Use: "TrustedKeys",
			Doc: "Keys trusted to sign account JWTs."}),
	inside(custom("resolver", "`MEMORY`, `URL(…)` or block", readResolver, func(o *Options) any { return o.Resolver.id() },
		Spec{Aliases: []string{"account_resolver", "accounts_resolver"}, Unset: "the account server of the operator",
			Range:  "`MEMORY`, `URL(http://host/jwt/v1/accounts/)` or see the keys below",
			Reload: Partly, ReloadNote: "cannot be added or removed", Use: "Resolver", Doc: "Source of account JWTs."}), &resolverBlock),
	tlsBlockAs("resolver_tls", &clientTLSBlock, func(o *Options) **TLS { return &o.ResolverTLS },
		Spec{Reload: Live, Log: "accounts", Use: "ResolverTLS", Doc: "TLS for the connection to a URL resolver."}),
	custom("resolver_preload", "map of account keys to JWTs", readPreload, func(o *Options) any { return o.Preload },
		Spec{Unset: "none", Range: "account JWTs", Reload: Live, Log: "accounts", Use: "Preload", Doc: "Account JWTs to load at startup."}),
	custom("resolver_pinned_accounts", kindTexts, readPinnedAccounts, func(o *Options) any { return o.PinnedAccounts },
		Spec{Unset: "all accounts", Range: "account IDs", Reload: Live, Log: "accounts", Use: "PinnedAccounts",
			Doc: "Accept only these accounts and the system account."}),
	custom("allowed_algorithms", kindTexts, readAllowedAlgorithms, func(o *Options) any { return o.AllowedAlgorithms },
		Spec{Unset: "all", Range: "`ML-DSA-44`, `ML-DSA-65`, `ML-DSA-87`, `ed25519-nkey`, or `ed25519` for JWTs of version 1 too",
			Reload: Live, Log: "allowed_algorithms = %v", Use: "Algorithms", Varz: "allowed_algorithms",
			Doc: "Accepted signature algorithms of JWTs and NKeys."}),
	text("default_sentinel", func(o *Options) *string { return &o.DefaultSentinel },
		Spec{Unset: "none", Range: "a bearer user JWT", Reload: Live, Log: "default_sentinel = %s", Secret: true,
			Doc: "Default user JWT for clients that send none."}),
}

// partOptions are the blocks of other parts of the server.
var partOptions = []entry[*Options]{
	nested("cluster", "Expected map to define cluster, got %s", func(o *Options) **Cluster { return &o.Cluster }, &clusterBlock,
		Spec{Unset: "none", Reload: Partly, ReloadNote: "adding or removing the block, or changing its listen address, requires a restart", Part: PartCluster, Varz: "cluster", Doc: "Routes to other servers."}),
	nested("gateway", "Expected gateway to be a map, got %s", func(o *Options) **Gateway { return &o.Gateway }, &gatewayBlock,
		Spec{Unset: "none", Reload: Partly, ReloadNote: "depends on the key", Part: PartGateway, Varz: "gateway", Doc: "Gateway connections to other clusters."}),
	nested("leafnodes", "Expected map to define a leafnode, got %s", func(o *Options) **LeafNode { return &o.LeafNode }, &leafBlock,
		Spec{Aliases: []string{"leaf"}, Unset: "none", Reload: Partly, ReloadNote: "TLS, compression and the list of remotes",
			Part: PartLeafNode, Varz: "leaf", Doc: "Leaf node connections, which extend an account to other servers."}),
	jetStreamEntry,
	refusing(filePath("store_dir", func(o *Options) *string { return &o.StoreDir },
		Spec{Aliases: []string{"storedir"}, Unset: "`$STATE_DIRECTORY`, else `$XDG_STATE_HOME/peregrine`, else `~/.local/state/peregrine`", Range: "a path", Reload: Partly, ReloadNote: "only while JetStream is disabled",
			Flag: commandFlag(JetStreamFlags, "sd store_dir", "<dir>", "JetStream data directory"), Aside: true, Part: PartJetStream, Doc: "JetStream data directory. Can also be set in the `jetstream` block."}),
		func(r *reader, k key) bool { return secondStoreDir(r, k.Value) }),
	custom("default_js_domain", "map of accounts to domains", readDefaultDomain, func(o *Options) any { return o.DefaultJSDomain },
		Spec{Unset: "none", Range: "accounts without JetStream", Use: "DefaultJSDomain", Aside: true, Part: PartLeafNode, Doc: "Default JetStream domain for each account."}),
	nested("websocket", "Expected websocket to be a map, got %s", func(o *Options) **WebSocket { return &o.WebSocket }, &webSocketBlock,
		Spec{Aliases: []string{"ws"}, Unset: "none", Reload: Partly, ReloadNote: "only certificates", Part: PartWebSocket, Varz: "websocket", Doc: "Listener for WebSocket clients."}),
	nested("mqtt", "Expected mqtt to be a map, got %s", func(o *Options) **MQTT { return &o.MQTT }, &mqttBlock,
		Spec{Unset: "none", Reload: Partly, ReloadNote: "depends on the key", Part: PartMQTT, Varz: "mqtt", Doc: "Listener for MQTT clients."}),
	custom("feature_flags", "map of booleans", readFeatureFlags, func(o *Options) any { return o.FeatureFlags },
		Spec{Unset: "js_raft_delete_range is enabled, and js_ack_fc_v2 if JetStream has a domain", Range: "unknown names are logged and ignored", Reload: Live, Use: "Features",
			Aside: true, Part: PartJetStream, Doc: "The flags are js_ack_fc_v2, js_api_reply_v2, js_raft_delete_range, js_snapshot_sources."}),
}

// secondStoreDir reports an error if JetStream has a folder already.
func secondStoreDir(r *reader, v *grammar.Value) bool {
	if r.opts.StoreDir == "" {
		return false
	}
	r.errorf(v, "Duplicate 'store_dir' configuration")
	return true
}

func readDefaultDomain(r *reader, k key, o *Options) {
	if k.Kind != grammar.Map {
		r.errorf(k.Value, "error default_js_domain config: unsupported type %s", k.Kind)
		return
	}
	o.DefaultJSDomain = make(map[string]string, k.Map.Len())
	r.blaming(k.Value, func() {
		for account, v := range k.Map.All() {
			if domain, ok := r.str(v); ok {
				o.DefaultJSDomain[account] = domain
			}
		}
	})
}

// features are the feature flags with their defaults.
var features = map[string]bool{
	"js_ack_fc_v2": false, "js_api_reply_v2": false, "js_raft_delete_range": true, "js_snapshot_sources": false,
}

// Features returns all feature flags with their values.
func (o *Options) Features() map[string]bool {
	all := maps.Clone(features)
	all["js_ack_fc_v2"] = o.JetStream != nil && o.JetStream.Domain != ""
	for name := range all {
		if on, set := o.FeatureFlags[name]; set {
			all[name] = on
		}
	}
	return all
}

func readFeatureFlags(r *reader, k key, o *Options) {
	if k.Kind != grammar.Map {
		r.errorf(k.Value, "error parsing feature flags: unsupported type %s", k.Kind)
		return
	}
	o.FeatureFlags = make(map[string]bool, k.Map.Len())
	for name, v := range k.Map.All() {
		if v.Kind != grammar.Bool {
			r.errorf(v, "error parsing feature flag %q: expected boolean, got %s", name, v.Kind)
			continue
		}
		o.FeatureFlags[name] = v.Bool
	}
}

// peregrineOptions are the options that nats-server does not have.
var peregrineOptions = []entry[*Options]{
	nested("peregrine", "expected peregrine to be a map, got %s", func(o *Options) **Peregrine { return &o.Peregrine }, &peregrineBlock,
		Spec{Unset: "the defaults below", Reload: Partly, ReloadNote: "depends on the key", Doc: "Options that nats-server does not have."}),
}

var peregrineBlock = block[*Peregrine]{entries: []entry[*Peregrine]{
	bounded(integer("loops", func(p *Peregrine) *int { return &p.Loops },
		Spec{Unset: "one for each usable CPU", Range: "0 to 256", Flag: commandFlag(LoopFlags, "loops", "<number>", "Number of event loops (default: one per CPU)"),
			Doc: "Number of event loops for client connections."}), 0, 256),
	pinCPUsOption,
	bounded(integer("cluster_loops", func(p *Peregrine) *int { return &p.ClusterLoops },
		Spec{Unset: "one per four client loops (1 to 16), if the server has links", Range: "0 to 64", Part: PartCluster,
			Doc: "Number of event loops for connections between servers (link loops)."}), 0, 64),
	pinLinksOption, shardsOption, pinShardsOption,
	text("engine", func(p *Peregrine) *string { return &p.Engine },
		Spec{Default: `"auto"`, Range: `"auto" (epoll on Linux, gnet elsewhere), "gnet", on Linux "epoll" and "io_uring"`, Flag: commandFlag(LoopFlags, "engine", "<name>", "I/O engine: gnet, or on Linux epoll or io_uring (default: %s)"),
			Doc: "I/O engine for the event loops."}),
	oneOf("log_format", func(p *Peregrine) *string { return &p.LogFormat }, []string{"text", "json"},
		Spec{Default: `"text"`, Doc: "Log format: nats-server's text format, or one JSON object per line."}),
	size("memory_limit", func(p *Peregrine) *int64 { return &p.MemoryLimit },
		Spec{Unset: "GOMEMLIMIT of the environment, else nine tenths of the container's memory", Reload: Live, Taken: ByProgram, Log: "memory_limit = %v",
			Doc: "Process memory limit, used to tune the garbage collector and to size stream caches and queues."}),
	size("outbound_limit", func(p *Peregrine) *int64 { return &p.OutboundLimit },
		Spec{Unset: "half of the usable memory; with JetStream a quarter; at most half of the free memory; outside a container, `memory_limit` and GOMEMLIMIT leave at least 1.5 × `max_pending`", Range: "-1 is no limit",
			Doc: "Total memory for messages that wait for clients. From three quarters of it on, publishers are slowed down. At the limit, the account with the most waiting bytes loses its slowest client."}),
	busyPollOption,
	boolean("no_busy_poll", func(p *Peregrine) *bool { return &p.NoBusyPoll },
		Spec{Default: "false", Doc: "Disable polling, so that idle event loops sleep immediately. See [tuning.md](tuning.md#polling)."}),
	duration("lame_duck_wait", "", func(p *Peregrine) *time.Duration { return &p.LameDuckWait },
		Spec{Unset: "no wait", Flag: commandFlag(ClusterFlags, "lame-duck-wait", "<time>", "Delay lame duck mode until a stop is safe, e.g. 10m"),
			Doc: "Longest time for which lame duck mode waits until the stop takes no quorum. See [operations.md](operations.md#upgrading-and-downgrading)."}),
	duration("stop_timeout", "", func(p *Peregrine) *time.Duration { return &p.StopTimeout },
		Spec{Default: `"25s"`, Doc: "Graceful shutdown timeout, after which the server logs its goroutine stacks and exits with status 1. 0 or less selects the default."}),
	custom("proxy_addresses", kindTexts, readProxyAddresses, func(p *Peregrine) any { return p.ProxyAddresses },
		Spec{Unset: "required with `proxy_protocol`", Range: `addresses and networks, such as "10.0.0.0/8"`, Reload: Live, Log: "proxy_addresses = %v",
			Use: "ProxyAddresses", Doc: "Addresses trusted to send `proxy_protocol` headers."}),
	texts("callout_headers", "callout headers", func(p *Peregrine) *[]string { return &p.CalloutHeaders },
		Spec{Unset: "none", Range: "such as `Cookie`", Reload: Live, Log: "callout_headers = %v",
			Use: "CalloutHeaders", Doc: "WebSocket request headers to pass to the auth callout service."}),
	integer("mqtt_max_queued_messages", func(p *Peregrine) *int64 { return &p.MQTTMaxQueuedMessages },
		Spec{Unset: "unlimited", Range: "0 or less means unlimited", Reload: Live, Part: PartMQTT, Log: "mqtt_max_queued_messages = %v",
			Doc: "Maximum messages queued per MQTT session. Beyond this, the oldest are dropped."}),
	size("mqtt_max_queued_bytes", func(p *Peregrine) *int64 { return &p.MQTTMaxQueuedBytes },
		Spec{Unset: "unlimited", Reload: Live, Part: PartMQTT, Log: "mqtt_max_queued_bytes = %v",
			Doc: "Maximum bytes queued per MQTT session, including topics and properties. The newest message is always kept."}),
	boolean("mqtt_report_stream_refusals", func(p *Peregrine) *bool { return &p.MQTTReportStreamRefusals },
		Spec{Default: "true", ZeroCounts: true, Reload: Live, Part: PartMQTT, Log: "mqtt_report_stream_refusals = %v",
			Doc: "Fail an MQTT publish if a stream in its account rejects it. With `false`, the message is acknowledged and lost for that stream."}),
	boolean("mqtt_without_jetstream", func(p *Peregrine) *bool { return &p.MQTTWithoutJetStream },
		Spec{Default: "false", Part: PartMQTT,
			Doc: "Serve MQTT without JetStream, with QoS 0 and without persistence."}),
	duration("leader_balancing_delay", "", func(p *Peregrine) *time.Duration { return &p.LeaderBalancingDelay },
		Spec{Default: `"30s"`, Doc: "Delay before rebalancing stream leaders after a server joins or leaves. 0 or less selects the default."}),
	boolean("no_leader_balancing", func(p *Peregrine) *bool { return &p.NoLeaderBalancing },
		Spec{Default: "false", Doc: "Do not transfer stream leadership from this server to balance the cluster."}),
	originList("monitor_origins", func(p *Peregrine) *[]string { return &p.MonitorOrigins },
		Spec{Doc: "Origins whose pages may read the monitoring endpoints (CORS)."}),
	hostList("monitor_hosts", func(p *Peregrine) *[]string { return &p.MonitorHosts },
		Spec{Doc: "Accepted values of the `Host` header on the monitoring port, besides addresses and `localhost`."}),
	boolean("no_dashboard", func(p *Peregrine) *bool { return &p.NoDashboard },
		Spec{Default: "false", Doc: "Disable `/dashboard/` on the monitoring port."}),
	boolean("no_metrics", func(p *Peregrine) *bool { return &p.NoMetrics },
		Spec{Default: "false", Doc: "Disable `/metrics` on the monitoring port."}),
	bounded(integer("metrics_limit", func(p *Peregrine) *int { return &p.MetricsLimit },
		Spec{Default: "200", Range: "1 to 100000",
			Doc: "Maximum number of streams with their own series in `/metrics`. The same cardinality limit applies to consumers, origins, accounts, leaf nodes and connections."}), 1, 100_000),
	metricsPrefixOption,
	boolean("metrics_connections", func(p *Peregrine) *bool { return &p.MetricsConnections },
		Spec{Default: "false", Doc: "Add per-connection series to `/metrics`, like `-connz_detailed` in prometheus-nats-exporter."}),
	boolean("watch_certificates", func(p *Peregrine) *bool { return &p.WatchCertificates },
		Spec{Default: "false", Doc: "Check TLS certificate files every two seconds, and load renewed ones."}),
	httpAPIOption, oidcOption, rateLimitsOption, senderInfoOption, backupOption,
}}

func readProxyAddresses(r *reader, k key, p *Peregrine) {
	words, ok := r.texts(k.Value, "proxy addresses")
	if !ok {
		return
	}
	p.ProxyAddresses = nil
	for _, word := range words {
		network, err := netip.ParsePrefix(word)
		if err != nil {
			var address netip.Addr
			if address, err = netip.ParseAddr(word); err == nil {
				network = netip.PrefixFrom(address, address.BitLen())
			}
		}
		if err != nil {
			r.errorf(k.Value, "%q is no address or network", word)
			return
		}
		p.ProxyAddresses = append(p.ProxyAddresses, network.Masked())
	}
}

// bounded returns e, an integer option, with a range: other values are refused.
func bounded[T any](e entry[T], lowest, highest int64) entry[T] {
	read := e.read
	e.read = func(r *reader, k key, into any) {
		if k.Kind == grammar.Int && (k.Int < lowest || k.Int > highest) {
			r.errorf(k.Value, "%s must be between %d and %d, not %d", e.name, lowest, highest, k.Int)
			return
		}
		read(r, k, into)
	}
	return e
}

// oneOf makes an option whose value is one of the given words.
func oneOf[T any](name string, at func(T) *string, words []string, s Spec) entry[T] {
	s.Range = "`" + strings.Join(words, "`, `") + "`"
	e := text(name, at, s)
	e.read = func(r *reader, k key, into any) {
		word, ok := r.str(k.Value)
		switch {
		case !ok:
		case slices.Contains(words, strings.ToLower(word)):
			*at(into.(T)) = strings.ToLower(word)
		default:
			r.errorf(k.Value, "%s must be one of %s, not %q", name, strings.Join(words, ", "), word)
		}
	}
	return e
}
