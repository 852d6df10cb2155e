package metrics

import (
	"strconv"
	"time"

	"peregrine/internal/seams/survey"
)

// This file has the exporter's metrics about health, connections, accounts and links.

var serverLabel = []string{"server_id"}

// healthChecks are the variants of /healthz, by the exporter's names.
var healthChecks = []struct {
	name, query string
	status      func(*survey.Health) string
}{
	{"gnatsd_healthz", "", func(h *survey.Health) string { return h.Status }},
	{"gnatsd_healthz_js_enabled_only", "?js-enabled-only=true", func(h *survey.Health) string { return h.EnabledOnly }},
	{"gnatsd_healthz_js_server_only", "?js-server-only=true", func(h *survey.Health) string { return h.ServerOnly }},
}

var healthMetrics = func() group[*survey.Health] {
	g := group[*survey.Health]{
		title: "Health", labels: serverLabel,
		rows: func(s *scrape, add func(*survey.Health, ...string)) { add(&s.server.Health, s.server.ID) },
	}
	for _, check := range healthChecks {
		g.metrics = append(g.metrics, gauge(check.name+"_status", "0 if /healthz"+check.query+" is ok, otherwise 1.",
			func(h *survey.Health) float64 { return truth(check.status(h) != "ok") }))
	}
	return g
}()

// healthValue is the result of one of the healthChecks.
type healthValue struct{ check, status string }

var healthValueMetrics = func() group[healthValue] {
	g := group[healthValue]{
		title: "Health, with the status as a label", labels: []string{"server_id", "value"},
		rows: func(s *scrape, add func(healthValue, ...string)) {
			for _, check := range healthChecks {
				status := check.status(&s.server.Health)
				add(healthValue{check.name, status}, s.server.ID, status)
			}
		},
	}
	for _, check := range healthChecks {
		g.metrics = append(g.metrics, gauge(check.name+"_status_value", "1 if /healthz"+check.query+" is ok, otherwise 0.",
			func(v healthValue) float64 { return when(v.check == check.name, truth(v.status == "ok")) }))
	}
	return g
}()

// connSums are the sums over all open connections.
type connSums struct {
	count, pending, subscriptions int64
	survey.Traffic
}

// connzLimit is the number of connections that /connz lists by default.
const connzLimit = 1024

var connSumMetrics = group[*connSums]{
	title: "Sums over all open connections", labels: serverLabel,
	rows: func(s *scrape, add func(*connSums, ...string)) {
		if s.open.At.IsZero() {
			return
		}
		sums := &connSums{count: int64(len(s.open.Value))}
		for i := range s.open.Value {
			c := &s.open.Value[i]
			sums.pending += c.Pending
			sums.subscriptions += int64(c.Subscriptions)
			sums.Add(c.Traffic)
		}
		add(sums, s.server.ID)
	},
	metrics: []metric[*connSums]{
		gauge("gnatsd_connz_num_connections", "Open connections.", func(c *connSums) float64 { return float64(c.count) }),
		untyped("gnatsd_connz_total", "The same number.", func(c *connSums) float64 { return float64(c.count) }),
		gauge("gnatsd_connz_offset", "The default offset of /connz.", func(*connSums) float64 { return 0 }),
		gauge("gnatsd_connz_limit", "The default limit of /connz. The sums ignore it.", func(*connSums) float64 { return connzLimit }),
		gauge("gnatsd_connz_pending_bytes", "Bytes that wait to be sent.", func(c *connSums) float64 { return float64(c.pending) }),
		gauge("gnatsd_connz_subscriptions", "Subscriptions.", func(c *connSums) float64 { return float64(c.subscriptions) }),
		untyped("gnatsd_connz_in_msgs", "Messages received.", func(c *connSums) float64 { return float64(c.InMsgs) }),
		untyped("gnatsd_connz_in_bytes", "Bytes received.", func(c *connSums) float64 { return float64(c.InBytes) }),
		untyped("gnatsd_connz_out_msgs", "Messages sent.", func(c *connSums) float64 { return float64(c.OutMsgs) }),
		untyped("gnatsd_connz_out_bytes", "Bytes sent.", func(c *connSums) float64 { return float64(c.OutBytes) }),
	},
}

// wholeSeconds returns the time since the Unix nanoseconds at, cut as in the monitoring pages.
func wholeSeconds(at int64) time.Duration {
	return max(time.Since(time.Unix(0, at)), 0).Truncate(time.Second)
}

var connMetrics = group[*survey.Conn]{
	title: "Each connection, with `metrics_connections`",
	labels: []string{
		"server_id", "cid", "kind", "type", "ip", "port", "name", "name_tag", "account", "account_id", "lang", "version",
		"tls_version", "tls_cipher_suite",
	},
	rows: func(s *scrape, add func(*survey.Conn, ...string)) {
		for _, c := range s.conns {
			account := c.Account
			tls := survey.TLS{}
			if account == "$G" {
				account = "" // as in /connz
			}
			if c.TLS != nil {
				tls = *c.TLS
			}
			add(c, s.server.ID, strconv.FormatUint(c.ID, 10), c.Kind, c.Type, c.Peer.Addr().String(), strconv.Itoa(int(c.Peer.Port())),
				c.Name, c.AccountTag, account, account, c.Lang, c.Version, tls.Version, tls.CipherSuite)
		}
	},
	metrics: []metric[*survey.Conn]{
		gauge("gnatsd_connz_pending_bytes", "Bytes that wait to be sent.", func(c *survey.Conn) float64 { return float64(c.Pending) }),
		gauge("gnatsd_connz_subscriptions", "Subscriptions.", func(c *survey.Conn) float64 { return float64(c.Subscriptions) }),
		untyped("gnatsd_connz_in_msgs", "Messages received.", func(c *survey.Conn) float64 { return float64(c.InMsgs) }),
		untyped("gnatsd_connz_in_bytes", "Bytes received.", func(c *survey.Conn) float64 { return float64(c.InBytes) }),
		untyped("gnatsd_connz_out_msgs", "Messages sent.", func(c *survey.Conn) float64 { return float64(c.OutMsgs) }),
		untyped("gnatsd_connz_out_bytes", "Bytes sent.", func(c *survey.Conn) float64 { return float64(c.OutBytes) }),
		untyped("gnatsd_connz_start", "Unix time of the opening, in milliseconds.",
			func(c *survey.Conn) float64 { return float64(c.Opened / 1e6) }),
		untyped("gnatsd_connz_last_activity", "Unix time of the last activity, in milliseconds.",
			func(c *survey.Conn) float64 { return float64(c.LastActivity / 1e6) }),
		gauge("gnatsd_connz_rtt", "Round trip in microseconds.", func(c *survey.Conn) float64 { return float64(c.RTT.Microseconds()) }),
		untyped("gnatsd_connz_uptime", "Milliseconds since the opening.", func(c *survey.Conn) float64 {
			return float64(wholeSeconds(c.Opened).Milliseconds())
		}),
		gauge("gnatsd_connz_idle", "Milliseconds since the last activity.", func(c *survey.Conn) float64 {
			return float64(wholeSeconds(c.LastActivity).Milliseconds())
		}),
	},
}

var accountMetrics = group[*survey.Account]{
	title: "Traffic of each account", labels: []string{"server_id", "account", "account_id", "account_name"},
	rows: func(s *scrape, add func(*survey.Account, ...string)) {
		for _, a := range s.accounts {
			add(a, s.server.ID, a.ID, a.ID, a.Name)
		}
	},
	metrics: []metric[*survey.Account]{
		gauge("gnatsd_accstatz_current_connections", "Client connections.", func(a *survey.Account) float64 { return float64(a.Connections) }),
		gauge("gnatsd_accstatz_leaf_nodes", "Leaf node connections.", func(a *survey.Account) float64 { return float64(a.LeafNodes) }),
		gauge("gnatsd_accstatz_total_connections", "Client and leaf node connections.",
			func(a *survey.Account) float64 { return float64(a.Connections + a.LeafNodes) }),
		gauge("gnatsd_accstatz_subscriptions", "Subscriptions.", func(a *survey.Account) float64 { return float64(a.Subscriptions) }),
		gauge("gnatsd_accstatz_received_messages", "Messages received since the start.",
			func(a *survey.Account) float64 { return float64(a.InMsgs) }),
		gauge("gnatsd_accstatz_received_bytes", "Bytes received since the start.", func(a *survey.Account) float64 { return float64(a.InBytes) }),
		gauge("gnatsd_accstatz_sent_messages", "Messages sent since the start.", func(a *survey.Account) float64 { return float64(a.OutMsgs) }),
		gauge("gnatsd_accstatz_sent_bytes", "Bytes sent since the start.", func(a *survey.Account) float64 { return float64(a.OutBytes) }),
		gauge("gnatsd_accstatz_slow_consumers", "Slow consumers since the start.",
			func(a *survey.Account) float64 { return float64(a.SlowConsumers) }),
	},
}

// accountRow is an account with its state and limits.
type accountRow struct {
	counts *survey.Account
	survey.AccountDetail
}

var accountDetailMetrics = group[*accountRow]{
	title:  "State and limits of each account; the limits are those of its JWT, and 0 without one",
	labels: []string{"server_id", "account_id", "account_name"},
	rows: func(s *scrape, add func(*accountRow, ...string)) {
		for _, a := range s.accounts {
			if detail, ok := s.sampler.AccountDetail(a.ID); ok {
				add(&accountRow{a, detail}, s.server.ID, a.ID, a.Name)
			}
		}
	},
	metrics: []metric[*accountRow]{
		gauge("gnatsd_accountz_client_connections", "Client connections.", func(a *accountRow) float64 { return float64(a.counts.Connections) }),
		gauge("gnatsd_accountz_leafnode_connections", "Leaf node connections.",
			func(a *accountRow) float64 { return float64(a.counts.LeafNodes) }),
		gauge("gnatsd_accountz_subscriptions", "Subscriptions.", func(a *accountRow) float64 { return float64(a.counts.Subscriptions) }),
		gauge("gnatsd_accountz_is_system", "1 for the system account.", func(a *accountRow) float64 { return truth(a.System) }),
		gauge("gnatsd_accountz_expired", "1 if its JWT has expired.", func(a *accountRow) float64 { return truth(a.Expired) }),
		gauge("gnatsd_accountz_complete", "1 if all accounts from which it imports are loaded.",
			func(a *accountRow) float64 { return truth(a.Complete) }),
		gauge("gnatsd_accountz_jetstream_enabled", "1 if it has JetStream.", func(a *accountRow) float64 { return truth(a.JetStream) }),
		gauge("gnatsd_accountz_limit_conn", "Limit of client connections.", func(a *accountRow) float64 { return float64(a.Conns) }),
		gauge("gnatsd_accountz_limit_leaf", "Limit of leaf node connections.", func(a *accountRow) float64 { return float64(a.LeafNodes) }),
		gauge("gnatsd_accountz_limit_subs", "Limit of subscriptions.", func(a *accountRow) float64 { return float64(a.Subs) }),
		gauge("gnatsd_accountz_limit_data", "Limit of bytes.", func(a *accountRow) float64 { return float64(a.Data) }),
		gauge("gnatsd_accountz_limit_payload", "Limit of a payload, in bytes.", func(a *accountRow) float64 { return float64(a.Payload) }),
		gauge("gnatsd_accountz_limit_imports", "Limit of imports.", func(a *accountRow) float64 { return float64(a.Imports) }),
		gauge("gnatsd_accountz_limit_exports", "Limit of exports.", func(a *accountRow) float64 { return float64(a.Exports) }),
		gauge("gnatsd_accountz_limit_wildcards", "1 if exports may have wildcards.", func(a *accountRow) float64 { return truth(a.Wildcards) }),
	},
}

func linkRTT(l *survey.Link) float64           { return l.RTT.Seconds() }
func linkPending(l *survey.Link) float64       { return float64(l.Pending) }
func linkInMsgs(l *survey.Link) float64        { return float64(l.InMsgs) }
func linkInBytes(l *survey.Link) float64       { return float64(l.InBytes) }
func linkOutMsgs(l *survey.Link) float64       { return float64(l.OutMsgs) }
func linkOutBytes(l *survey.Link) float64      { return float64(l.OutBytes) }
func linkSubscriptions(l *survey.Link) float64 { return float64(l.Subscriptions) }

// gatewayMetrics returns the group for the direction "outbound" or "inbound".
func gatewayMetrics(direction string) section {
	name := "gnatsd_gatewayz_" + direction + "_gateway_"
	return &group[*survey.Link]{
		title: "Each " + direction + " gateway connection", labels: []string{"server_id", "gateway_name", "remote_gateway_name", "cid"},
		rows: func(s *scrape, add func(*survey.Link, ...string)) {
			for i := range s.server.Links {
				if l := &s.server.Links[i]; l.Kind == survey.LinkKind(direction+" gateway") {
					add(l, s.server.ID, s.server.Gateway, l.Remote, strconv.FormatUint(l.ID, 10))
				}
			}
		},
		metrics: []metric[*survey.Link]{
			gauge(name+"configured", "1 if the other cluster is in the configuration.", func(l *survey.Link) float64 { return truth(l.Configured) }),
			gauge(name+"conn_start_time_seconds", "Unix time of the opening.", func(l *survey.Link) float64 { return float64(l.Start.Unix()) }),
			gauge(name+"conn_last_activity_seconds", "Unix time of the last activity.",
				func(l *survey.Link) float64 { return float64(l.LastActivity.Unix()) }),
			gauge(name+"conn_uptime_seconds", "Time since the opening.", func(l *survey.Link) float64 {
				return wholeSeconds(l.Start.UnixNano()).Seconds()
			}),
			gauge(name+"conn_idle_seconds", "Time since the last activity.", func(l *survey.Link) float64 {
				return wholeSeconds(l.LastActivity.UnixNano()).Seconds()
			}),
			gauge(name+"conn_rtt", "Round trip in seconds.", linkRTT),
			gauge(name+"conn_pending_bytes", "Bytes that wait to be sent.", linkPending),
			gauge(name+"conn_in_msgs", "Messages received.", linkInMsgs),
			gauge(name+"conn_in_bytes", "Bytes received.", linkInBytes),
			gauge(name+"conn_out_msgs", "Messages sent.", linkOutMsgs),
			gauge(name+"conn_out_bytes", "Bytes sent.", linkOutBytes),
			gauge(name+"conn_subscriptions", "Subscriptions.", linkSubscriptions),
		},
	}
}

var leafTotalMetrics = group[*survey.Server]{
	title: "Leaf nodes", labels: serverLabel,
	rows: func(s *scrape, add func(*survey.Server, ...string)) { add(s.server, s.server.ID) },
	metrics: []metric[*survey.Server]{
		untyped("gnatsd_leafz_conn_nodes_total", "Connections to leaf nodes and hubs.", func(s *survey.Server) (n float64) {
			for i := range s.Links {
				n += truth(s.Links[i].Kind.OfLeafNodes())
			}
			return n
		}),
	},
}

var leafMetrics = group[*survey.Link]{
	title: "Each connection to a leaf node or hub", labels: []string{"server_id", "account", "account_id", "ip", "port", "name"},
	rows: func(s *scrape, add func(*survey.Link, ...string)) {
		for _, l := range s.leafNodes {
			add(l, s.server.ID, l.Account, l.Account, l.IP, strconv.Itoa(l.Port), l.Remote)
		}
	},
	metrics: []metric[*survey.Link]{
		gauge("gnatsd_leafz_info", "Always 1.", one[*survey.Link]),
		gauge("gnatsd_leafz_conn_rtt", "Round trip in seconds.", linkRTT),
		gauge("gnatsd_leafz_conn_in_msgs", "Messages received.", linkInMsgs),
		gauge("gnatsd_leafz_conn_in_bytes", "Bytes received.", linkInBytes),
		gauge("gnatsd_leafz_conn_out_msgs", "Messages sent.", linkOutMsgs),
		gauge("gnatsd_leafz_conn_out_bytes", "Bytes sent.", linkOutBytes),
		untyped("gnatsd_leafz_conn_subscriptions_total", "Subscriptions.", linkSubscriptions),
	},
}
