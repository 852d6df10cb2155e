package dashboard

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

// finding is something that an operator should look at.
type finding struct {
	Critical bool   `json:"critical"` // clients are refused or lose service now
	Title    string `json:"title"`
	Advice   string `json:"advice"`
	Link     string `json:"link"` // the page with the details, as the fragment of a URL; may be empty
}

// Thresholds of findings.
const (
	nearLimit       = 0.9  // of any limit, and of the time of a loop or shard
	outboundSlowing = 0.75 // of outbound_limit; from here on publishers are slowed down
	pendingNoticed  = 0.25 // of max_pending
	expiryNoticed   = 14 * 24 * time.Hour
	slowShown       = 5 * time.Minute
	stallShown      = 10 * time.Second
	keyStuck        = 5 * time.Second
	listedMax       = 5 // findings of one kind
)

// checkup turns figures into findings.
type checkup struct {
	server                      *survey.Server
	conns                       []survey.Conn
	jetStream                   *jetStream // may be nil
	loopsOverdue, shardsOverdue bool
	changes

	findings []finding
}

func (c *checkup) run() []finding {
	c.findings = []finding{}
	c.checkHealth()
	c.checkLinks()
	if c.jetStream != nil {
		c.checkReplicas()
		c.checkSpace()
		c.checkConsumers()
		c.checkQueues()
		c.checkBackup()
	}
	c.checkClients()
	c.checkIssuers()
	c.checkSlowed()
	c.checkMQTT()
	c.checkLimits()
	rank := map[bool]int{true: 0, false: 1}
	slices.SortStableFunc(c.findings, func(a, b finding) int { return rank[a.Critical] - rank[b.Critical] })
	return c.findings
}

func (c *checkup) warn(link, advice, format string, args ...any) {
	c.findings = append(c.findings, finding{Title: fmt.Sprintf(format, args...), Advice: advice, Link: link})
}

func (c *checkup) alarm(link, advice, title string) {
	c.findings = append(c.findings, finding{Critical: true, Title: title, Advice: advice, Link: link})
}

// first returns the first listedMax elements.
func first[T any](list []T) []T { return list[:min(len(list), listedMax)] }

func percent(share float64) string { return fmt.Sprintf("%.0f %%", 100*share) }

func (c *checkup) checkHealth() {
	for _, text := range first(c.server.Health.Errors) {
		c.alarm("", "The health check /healthz fails for this reason. The log of the server has the details.", sample.Text(text))
	}
	const advice = "The tables show the last known figures. If this lasts, look for stacks in the log, and check the CPU and the disk."
	if c.loopsOverdue {
		c.warn("#/loops", advice, "An event loop does not answer")
	}
	if c.shardsOverdue {
		c.warn("#/loops", advice, "JetStream does not answer")
	}
}

func (c *checkup) checkLinks() {
	const advice = "Check that the other server runs and that the network reaches it."
	lost := slices.DeleteFunc(slices.Clone(c.peers), func(p peer) bool { return p.Routes > 0 })
	for _, p := range first(lost) {
		c.warn("#/cluster", advice, "Server %s has left the cluster", p.Name)
	}
	// One of the configured routes may lead to this server.
	if connected := len(c.peers) - len(lost); len(lost) == 0 && connected < c.server.RouteURLs-1 {
		c.warn("#/cluster", advice, "The cluster has %d of the %d servers in its configured routes", connected+1, c.server.RouteURLs)
	}
	for _, name := range first(c.server.LostGateways) {
		c.warn("#/cluster", advice, "The gateway to cluster %s is not connected", sample.Text(name))
	}
	for _, hub := range first(c.server.LostHubs) {
		c.warn("#/cluster", advice, "The leaf node remote for %s is not connected", sample.Text(hub))
	}
}

func (c *checkup) checkReplicas() {
	js := c.jetStream
	andMore := func(n int) string {
		if n == 1 {
			return ""
		}
		return fmt.Sprintf(", and %d more", n-1)
	}
	if n := len(js.leaderless); n > 0 {
		c.alarm("#/cluster", "A stream takes no messages until a majority of its replicas is connected. Start the servers that are down.",
			"Stream "+sample.Text(js.leaderless[0])+" has no leader"+andMore(n))
	}
	if n := len(js.degraded); n > 0 {
		c.warn("#/streams?is.replicas=degraded", "Stop no further server until all replicas are current.",
			"Stream %s has a replica that is not current%s", js.degraded[0].Name, andMore(n))
	}
}

func (c *checkup) checkSpace() {
	js := c.jetStream
	cause := ""
	if js.largest != nil {
		cause = " The largest stream is " + js.largest.Name + "."
	}
	if d := js.Disk; d != nil && !d.Full && share(d.Size-d.Free, d.Size) >= nearLimit {
		c.warn("#/streams", "Enlarge the disk, or give streams lower limits."+cause, "The disk is %s full", percent(share(d.Size-d.Free, d.Size)))
	}
	if used := share(js.Storage, js.StorageMax); used >= nearLimit {
		c.warn("#/streams", "At the limit, publishes are refused. Raise the limit, or give streams lower limits."+cause,
			"Streams use %s of max_file_store", percent(used))
	}
	if used := share(js.Memory, js.MemoryMax); used >= nearLimit {
		c.warn("#/streams?is.storage=memory", "At the limit, publishes are refused. Raise the limit, or give streams lower limits.",
			"Streams use %s of max_memory_store", percent(used))
	}
}

func (c *checkup) checkConsumers() {
	js := c.jetStream
	if js.Stalled > 0 {
		others := ""
		if js.Stalled > 1 {
			others = fmt.Sprintf(", and %d more", js.Stalled-1)
		}
		advice := "Check that its application runs and fetches messages."
		if js.worst.AckPending > 0 {
			advice = "Its application has received messages and does not acknowledge them."
		}
		c.warn("#/consumers?is.state=stalled", fmt.Sprintf("%d messages wait, and there was no progress for at least %v. %s", js.worst.Lag(),
			js.worst.stalled.Truncate(time.Second), advice),
			"Consumer %s of stream %s is stalled%s", js.worst.Name, js.worst.stream.Name, others)
	}
	if n := len(js.failing); n > 0 {
		r := js.failing[0]
		others := ""
		if n > 1 {
			others = fmt.Sprintf(", and %d more sources have an error", n-1)
		}
		c.warn("#/sources?sort=-error", "The error is: "+sample.Text(r.Error)+".", "Stream %s copies nothing from %s%s", r.stream.Name,
			sample.Text(strings.TrimSpace(r.place()+" "+r.Name)), others)
	}
	if s := js.silent; s != nil {
		c.warn("#/sources?"+url.Values{"is.stream": {s.Name}}.Encode(), "Check that the origin exists and that its server is connected.",
			"Stream %s hears nothing from its origin", s.Name)
	}
}

func (c *checkup) checkQueues() {
	link := func(r consumerRow) string { return "#/consumers?" + url.Values{"is.name": {r.Name}}.Encode() }
	if r := c.jetStream.stuck; r.stalled >= keyStuck {
		advice := fmt.Sprintf("Its message %d is not acknowledged. Look at the worker, or set max_deliver and dead letters.", r.Queue.StuckSeq)
		if r.Queue.StuckOnLetter {
			advice = fmt.Sprintf("Its message %d waits to become a dead letter. Look at the target.", r.Queue.StuckSeq)
		}
		c.warn(link(r), fmt.Sprintf("It has not moved for %v, and the consumer defers %d messages. %s", r.stalled.Truncate(time.Second),
			r.Queue.Deferred, advice),
			"Key %s is stuck in consumer %s of stream %s", sample.Text(r.Queue.StuckKey), r.Name, r.stream.Name)
	}
	for _, r := range first(c.jetStream.refused) {
		c.warn(link(r), "The consumer stops at max_ack_pending. The reason: "+sample.Text(r.Queue.Refusal),
			"%d dead letters wait in consumer %s of stream %s", r.Queue.LettersWaiting, r.Name, r.stream.Name)
	}
}

func (c *checkup) checkClients() {
	s := c.server
	var slowest *survey.Conn
	for i := range c.conns {
		if slowest == nil || c.conns[i].Pending > slowest.Pending {
			slowest = &c.conns[i]
		}
	}
	if slowest != nil && share(slowest.Pending, s.PendingMax) >= pendingNoticed {
		c.warn("#/connections?sort=-pending",
			"At max_pending the server closes the connection. Make the client faster, or spread its work over a queue group.",
			"Client %s reads too slowly: its queue is at %s of max_pending", cmp.Or(sample.Text(slowest.Name), fmt.Sprint("#", slowest.ID)),
			percent(share(slowest.Pending, s.PendingMax)))
	}
	if s.Now.Sub(c.slowAt) < slowShown {
		c.warn("#/closed?q=slow", "A client or link did not read its messages in time, and may have lost some.",
			"There was a slow consumer in the last minutes")
	}
	if s.Now.Sub(c.stalledAt) < stallShown {
		c.warn("#/connections?sort=-pending", "A receiver cannot keep up. The connections with the most waiting bytes are the cause.",
			"Publishers are being slowed down")
	}
}

func (c *checkup) checkMQTT() {
	queues := c.server.MQTTQueues
	if queues.Losing != "" {
		c.warn("", "It is full or unavailable. The log has the reason.", "Acknowledged MQTT messages are missing in %s",
			sample.Text(queues.Losing))
	}
	if q := queues.Dropping; q.Client != "" {
		c.warn("", "Its queue is at mqtt_max_queued_messages or mqtt_max_queued_bytes. Bring its client back, or make it faster.",
			"MQTT session %s of account %s loses messages", sample.Text(q.Client), sample.Text(q.Account))
	}
	if q := queues.Longest; q.Client != "" && (q.Client != queues.Dropping.Client || q.Account != queues.Dropping.Account) {
		c.warn("", "Bring its client back, connect with its id and a clean session to remove it, or set mqtt_max_queued_messages.",
			"%d messages wait for MQTT session %s of account %s", q.Messages, sample.Text(q.Client), sample.Text(q.Account))
	}
}

func (c *checkup) checkLimits() {
	s := c.server
	if used := share(s.Connections, s.ConnectionsMax); used >= 1 {
		c.alarm("#/connections", "New clients are refused. Raise max_connections, or find the application that opens too many.",
			"The server has reached max_connections")
	} else if used >= nearLimit {
		c.warn("#/connections", "Raise the limit, or find the application that opens too many.", "Clients use %s of max_connections",
			percent(used))
	}
	if used := share(s.Outbound, s.OutboundLimit); used >= outboundSlowing {
		c.warn("#/connections?sort=-pending", "At the limit, the client with the most waiting bytes is closed.",
			"Waiting messages use %s of outbound_limit", percent(used))
	}
	if c.loopUse >= nearLimit {
		c.warn("#/loops", "If other loops are idle, spread the traffic over more connections. Otherwise the server needs more CPUs.",
			"An event loop is busy %s of the time", percent(min(c.loopUse, 1)))
	}
	if c.shardUse >= nearLimit {
		c.warn("#/loops", "One stream runs on one shard. Spread the traffic over more streams, or add CPUs.",
			"A shard of JetStream is busy %s of the time", percent(min(c.shardUse, 1)))
	}
	for _, cert := range s.Certificates {
		const advice = "Replace the certificate and reload the configuration."
		if left := cert.NotAfter.Sub(s.Now); left <= 0 {
			c.alarm("", advice, "The certificate for "+cert.Listener+" connections has expired")
		} else if left < expiryNoticed {
			c.warn("", advice, "The certificate for %s connections expires on %s", cert.Listener, cert.NotAfter.UTC().Format(time.DateOnly))
		}
	}
}
