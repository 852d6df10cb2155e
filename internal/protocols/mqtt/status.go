package mqtt

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/internal/protocols/mqtt/topic"
	"peregrine/loop"
	"peregrine/sublist"
)

// The topics below $SYS/broker describe the client's account on this server. They are no messages of the account: each
// connection sends them to its own client, so no other server and no stream gets them.

// statusInterval is the time between two looks for values that have changed.
const statusInterval = 10 * time.Second

// status has the sources of the values.
type status struct {
	broker.Status
	version                                  string
	uptime                                   time.Duration
	received, sent, receivedBytes, sentBytes int64
}

func count[N int | int64](n N) string { return strconv.FormatInt(int64(n), 10) }

// statusTopics has the subject of each topic. An empty value is unknown.
var statusTopics = [...]struct {
	subject string
	value   func(*status) string
}{
	{"$SYS.broker.version", func(s *status) string { return s.version }},
	{"$SYS.broker.uptime", func(s *status) string { return count(int64(s.uptime/time.Second)) + " seconds" }},
	{"$SYS.broker.clients.connected", func(s *status) string { return count(s.Connections) }},
	{"$SYS.broker.clients.disconnected", func(s *status) string { return count(max(s.Sessions-s.Connections, 0)) }},
	{"$SYS.broker.clients.total", func(s *status) string { return count(max(s.Sessions, s.Connections)) }},
	{"$SYS.broker.messages.received", func(s *status) string { return count(s.received) }},
	{"$SYS.broker.messages.sent", func(s *status) string { return count(s.sent) }},
	{"$SYS.broker.bytes.received", func(s *status) string { return count(s.receivedBytes) }},
	{"$SYS.broker.bytes.sent", func(s *status) string { return count(s.sentBytes) }},
	{"$SYS.broker.retained/20messages.count", func(s *status) string {
		if s.Retained < 0 {
			return ""
		}
		return count(s.Retained)
	}},
}

// statusFeed is the state of a connection with filters for these topics.
type statusFeed struct {
	filters map[string]statusFilter // by their text
	last    [len(statusTopics)]string
	greets  bool // a filter is new
	asking  bool // the broker has a question
	timer   loop.Timer
}

type statusFilter struct {
	topics uint16 // a bit for each matching one
	fresh  bool   // it gets all values, as retained messages
}

// watchStatus follows a granted filter. retained says whether it gets the present values.
func (c *Conn) watchStatus(text string, retained bool) {
	if !strings.HasPrefix(text, "$SYS/") {
		return
	}
	parsed, _ := topic.ParseFilter(text)
	f := statusFilter{fresh: retained}
	for i := range statusTopics {
		if slices.ContainsFunc(parsed.Subjects(), func(s string) bool { return sublist.SubsetMatch(statusTopics[i].subject, s) }) {
			f.topics |= 1 << i
		}
	}
	if f.topics == 0 {
		return
	}
	if c.status == nil {
		c.status = &statusFeed{filters: map[string]statusFilter{}}
	}
	f.fresh = f.fresh || c.status.filters[text].fresh
	c.status.filters[text] = f
	c.status.greets = true
}

// greetStatus serves the filters that are new. The broker has their SUBSCRIBE already.
func (c *Conn) greetStatus() {
	if feed := c.status; feed != nil && feed.greets && !c.deaf {
		feed.greets = false
		c.askStatus()
	}
}

func (c *Conn) askStatus() {
	if c.status.asking {
		return
	}
	c.status.asking = true
	c.runner.run(func(b *broker.Broker) {
		b.Status(func(s broker.Status) { (*peer)(c).onLoop(func() { c.sendStatus(s) }) })
	})
}

// sendStatus sends all values to new filters, and the changed ones to the others.
func (c *Conn) sendStatus(from broker.Status) {
	feed := c.status
	feed.asking = false
	if c.deaf || len(feed.filters) == 0 {
		return
	}
	totals := c.client.Account.Totals()
	s := status{from, c.service.Version, time.Since(c.service.started), totals.InMsgs, totals.OutMsgs, totals.InBytes, totals.OutBytes}
	before := feed.last
	for i := range statusTopics {
		feed.last[i] = statusTopics[i].value(&s)
	}
	for _, text := range slices.Sorted(maps.Keys(feed.filters)) {
		f := feed.filters[text]
		for i, value := range feed.last {
			if !c.deaf && f.topics&(1<<i) != 0 && value != "" && (f.fresh || (before[i] != "" && value != before[i])) {
				c.sendValue(text, statusTopics[i].subject, value, f.fresh)
			}
		}
		feed.filters[text] = statusFilter{topics: f.topics}
	}
	if !c.deaf {
		c.loop().AfterFunc(&feed.timer, statusInterval, c.askStatus)
	}
}

// sendValue sends one topic with QoS 0, if the permissions let it pass the filter.
func (c *Conn) sendValue(filter, subject, value string, retained bool) {
	m := message.Message{Subject: []byte(subject), Payload: []byte(value)}
	options := c.filterOf(filter).options.Load()
	if rules := c.client.Rules(); rules != nil && !(rules.MaySubscribe(subject, "") && rules.MayReceive(m.Subject, "")) {
		return
	}
	head := c.scratch().encoder.Head(&m, &message.Delivery{
		Version: c.version, SubscriptionID: options.ID, PacketMax: c.packetMax, Retain: retained || options.RetainAsPublished,
	})
	if head != nil {
		c.send(append(append(c.scratch().out, head...), value...))
	}
}
