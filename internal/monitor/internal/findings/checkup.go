package findings

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

// Thresholds of findings.
const (
	nearLimit          = 0.9  // of any limit, and of the time of a loop or shard
	outboundSlowing    = 0.75 // of outbound_limit; from here on publishers are slowed down
	pendingNoticed     = 0.25 // of max_pending
	expiryNoticed      = 14 * 24 * time.Hour
	slowShown          = 5 * time.Minute
	stallShown         = 10 * time.Second
	credentialsNoticed = 30 * 24 * time.Hour // a distant site may take weeks to get new ones
	listedMax          = 5                   // findings of one kind
)

// checkup turns the figures of one server into findings.
type checkup struct {
	server     *survey.Server
	open       sample.Result[[]survey.Conn]
	streams    sample.Result[*survey.JetStream]
	peers      []survey.Peer
	configured int // the number of servers in the configured routes
	changes

	findings []survey.Finding
}

func (c *checkup) run() {
	c.checkHealth()
	c.checkMembers()
	c.checkLinks()
	if js := c.streams.Value; js != nil {
		c.checkReplicas(js)
		c.checkRefusals(js)
		c.checkSpace(js)
		c.checkLosses()
		c.checkConsumers(js)
		c.checkOrigins(js)
		c.checkBackup(js.Backup)
	}
	c.checkClients()
	c.checkIssuers()
	c.checkSlowed()
	c.checkMQTT()
	c.checkLimits()
	c.checkCertificates()
}

// topic adds findings of one kind.
type topic struct {
	c            *checkup
	kind, server string
	affected     []survey.Affected
}

// of returns a topic about this server.
func (c *checkup) of(kind string) topic { return topic{c: c, kind: kind, server: c.server.Name} }

// ofCluster returns a topic whose findings each member may report. They are shown once, so their titles must not depend on the member.
func (c *checkup) ofCluster(kind string) topic { return topic{c: c, kind: kind} }

// about returns a topic whose finding lists streams or consumers.
func (t topic) about(affected []survey.Affected) topic {
	t.affected = affected
	return t
}

func (t topic) warn(link, advice, format string, args ...any) {
	f := survey.Finding{Kind: t.kind, Server: t.server, Title: fmt.Sprintf(format, args...), Advice: advice, Link: link, Affected: t.affected}
	t.c.findings = append(t.c.findings, f)
}

func (t topic) alarm(link, advice, format string, args ...any) {
	t.warn(link, advice, format, args...)
	t.c.findings[len(t.c.findings)-1].Critical = true
}

// first returns the first listedMax elements.
func first[T any](list []T) []T { return list[:min(len(list), listedMax)] }

// counted puts a number before the singular or the plural of a phrase.
func counted[N int | uint64](n N, singular, plural string) string {
	if n == 1 {
		return "1 " + singular
	}
	return fmt.Sprint(n, " ", plural)
}

func percent(share float64) string { return fmt.Sprintf("%.0f %%", 100*share) }

func (c *checkup) checkHealth() {
	for _, text := range first(c.server.Health.Errors) {
		c.of("health").alarm("", "The health check /healthz fails for this reason. The log of the server has the details.", "%s",
			sample.Text(text))
	}
	const advice = "The tables show the last known figures. If this lasts, look for stacks in the log, and check the CPU and the disk."
	if c.open.Overdue {
		c.of("health").warn("#/loops", advice, "An event loop does not answer")
	}
	if c.streams.Overdue {
		c.of("health").warn("#/loops", advice, "JetStream does not answer")
	}
	if c.server.Reload.Failed {
		c.of("reload").warn("", "The server keeps its former configuration. The log has the reason. Fix the file, and reload again.",
			"The last reload of the configuration has failed")
	}
}

// offline returns the servers that JetStream counts as down.
func (c *checkup) offline() []survey.Replica {
	if js := c.streams.Value; js != nil && js.Replication != nil {
		return slices.DeleteFunc(slices.Clone(js.Replication.Meta.Replicas), func(r survey.Replica) bool { return !r.Offline })
	}
	return nil
}

// unrouted returns the offline servers that only JetStream knows. Lost is zero if one has not been heard since the start.
func (c *checkup) unrouted() (peers []survey.Peer) {
	for _, r := range c.offline() {
		if r.Name == c.server.Name || slices.ContainsFunc(c.peers, func(p survey.Peer) bool { return p.Name == r.Name }) {
			continue
		}
		p := survey.Peer{Name: sample.Text(r.Name)}
		if r.Active > 0 {
			p.Lost = c.streams.At.Add(-r.Active)
		}
		peers = append(peers, p)
	}
	return peers
}

// removed reports whether a peer has lost its routes, and an operator has removed it from JetStream.
func (c *checkup) removed(p survey.Peer) bool {
	js := c.streams.Value
	if p.Lost.IsZero() || !p.Replicates || js == nil || js.Replication == nil {
		return false
	}
	m := js.Replication.Meta
	listed := p.Name == m.Leader || slices.ContainsFunc(m.Replicas, func(r survey.Replica) bool { return r.Name == p.Name })
	return m.Leader != "" && !listed
}

const linkAdvice = "Check that the other server runs and that the network reaches it."

func (c *checkup) checkMembers() {
	members := c.ofCluster("member")
	offline := c.offline()
	lost := c.unrouted()
	connected := 1
	for _, p := range c.peers {
		if c.removed(p) {
			continue
		}
		if !p.Lost.IsZero() {
			lost = append(lost, p)
			continue
		}
		connected++
		if slices.ContainsFunc(offline, func(r survey.Replica) bool { return r.Name == p.Name }) {
			members.warn("#/cluster", "It has a route, but takes no part in its groups. Check whether it hangs, and read its log.",
				"JetStream of server %s is offline", sample.Text(p.Name))
		}
	}
	for _, p := range first(lost) {
		members.warn("#/cluster", linkAdvice, "Server %s has left the cluster", sample.Text(p.Name))
	}
	if len(lost) == 0 && connected < c.configured {
		members.warn("#/cluster", linkAdvice, "The cluster has %d of the %d servers in its configured routes", connected, c.configured)
	}
}

func (c *checkup) checkLinks() {
	for _, name := range first(c.server.LostGateways) {
		c.of("link").warn("#/cluster", linkAdvice, "The gateway to cluster %s is not connected", sample.Text(name))
	}
	for _, hub := range first(c.server.LostHubs) {
		c.of("link").warn("#/cluster", linkAdvice, "The leaf node remote for %s is not connected", sample.Text(hub))
	}
	// The health check reports the other faults.
	faults := slices.DeleteFunc(slices.Clone(c.server.Network), func(p survey.PeerNetwork) bool { return p.Fault == "" || p.Unhealthy })
	for _, p := range first(faults) {
		c.of("link").warn("#/cluster", "The servers recover when the network does.", "Network fault: %s", sample.Text(p.Fault))
	}
}

func (c *checkup) checkClients() {
	s := c.server
	var slowest *survey.Conn
	for i := range c.open.Value {
		if slowest == nil || c.open.Value[i].Pending > slowest.Pending {
			slowest = &c.open.Value[i]
		}
	}
	if slowest != nil && survey.Share(slowest.Pending, s.PendingMax) >= pendingNoticed {
		c.of("slow_consumer").warn("#/connections?sort=-pending",
			"At max_pending the server closes the connection. Make the client faster, or spread its work over a queue group.",
			"Client %s reads too slowly: its queue is at %s of max_pending", cmp.Or(sample.Text(slowest.Name), fmt.Sprint("#", slowest.ID)),
			percent(survey.Share(slowest.Pending, s.PendingMax)))
	}
	if s.Now.Sub(c.slowAt) < slowShown {
		c.of("slow_consumer").warn("#/closed?q=slow", "A client or link did not read its messages in time, and may have lost some.",
			"There was a slow consumer in the last minutes")
	}
	if s.Now.Sub(c.stalledAt) < stallShown {
		c.of("slow_consumer").warn("#/connections?sort=-pending",
			"A receiver cannot keep up. The connections with the most waiting bytes are the cause.",
			"Publishers are being slowed down")
	}
}

func (c *checkup) checkMQTT() {
	queues := c.server.MQTTQueues
	if queues.Losing != "" {
		c.of("mqtt").warn("", "It is full or unavailable. The log has the reason.", "Acknowledged MQTT messages are missing in %s",
			sample.Text(queues.Losing))
	}
	if q := queues.Dropping; q.Client != "" {
		c.of("mqtt").warn("", "Its queue is at mqtt_max_queued_messages or mqtt_max_queued_bytes. Bring its client back, or make it faster.",
			"MQTT session %s of account %s loses messages", sample.Text(q.Client), sample.Text(q.Account))
	}
	if q := queues.Longest; q.Client != "" && (q.Client != queues.Dropping.Client || q.Account != queues.Dropping.Account) {
		c.of("mqtt").warn("", "Bring its client back, connect with its id and a clean session to remove it, or set mqtt_max_queued_messages.",
			"%d messages wait for MQTT session %s of account %s", q.Messages, sample.Text(q.Client), sample.Text(q.Account))
	}
}

func (c *checkup) checkLimits() {
	s := c.server
	if used := survey.Share(s.Connections, s.ConnectionsMax); used >= 1 {
		c.of("limit").alarm("#/connections", "New clients are refused. Raise max_connections, or find the application that opens too many.",
			"The server has reached max_connections")
	} else if used >= nearLimit {
		c.of("limit").warn("#/connections", "Raise the limit, or find the application that opens too many.",
			"Clients use %s of max_connections", percent(used))
	}
	if used := survey.Share(s.Outbound, s.OutboundLimit); used >= outboundSlowing {
		c.of("limit").warn("#/connections?sort=-pending", "At the limit, the client with the most waiting bytes is closed.",
			"Waiting messages use %s of outbound_limit", percent(used))
	}
	if c.loopUse >= nearLimit {
		c.of("overload").warn("#/loops",
			"If other loops are idle, spread the traffic over more connections. Otherwise the server needs more CPUs.",
			"An event loop is busy %s of the time", percent(min(c.loopUse, 1)))
	}
	if c.shardUse >= nearLimit {
		c.of("overload").warn("#/loops", "One stream runs on one shard. Spread the traffic over more streams, or add CPUs.",
			"A shard of JetStream is busy %s of the time", percent(min(c.shardUse, 1)))
	}
}

func (c *checkup) checkCertificates() {
	check := func(what string, end time.Time, notice time.Duration, advice string) {
		if left := end.Sub(c.server.Now); left <= 0 {
			c.of("certificate").alarm("", advice, "%s has expired", what)
		} else if left < notice {
			c.of("certificate").warn("", advice, "%s expires on %s", what, end.UTC().Format(time.DateOnly))
		}
	}
	const advice = "Replace the certificate and reload the configuration."
	for _, cert := range c.server.Certificates {
		check("The certificate for "+cert.Listener+" connections", cert.NotAfter, expiryNoticed, advice)
	}
	access := &c.server.ClientAccess
	for _, file := range slices.Sorted(maps.Keys(access.AuthorityFiles)) {
		check("A CA certificate in "+file, access.AuthorityFiles[file], expiryNoticed, advice)
	}
	for _, file := range slices.Sorted(maps.Keys(access.CredentialFiles)) {
		check("The user JWT in "+file, access.CredentialFiles[file], credentialsNoticed, "Replace the file. The next connection uses it.")
	}
}
