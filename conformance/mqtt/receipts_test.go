package mqtt

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

const receiptAccounts = `
	authorization { ` + slowLogin + ` }, no_auth_user: a, accounts {
		A { jetstream: enabled, users: [{user: a, password: p}], mappings: {"alias.>": "mapped.>"}
			exports: [{stream: "news.>"}, {stream: "mapped.>"}, {stream: "signed.>"}, {stream: "own.>"}]
			imports: [{service: {account: B, subject: "job.>"}, to: "ask.>"}, {service: {account: B, subject: "chain.>"}}] }
		B { jetstream: enabled, users: [{user: b, password: p}], mappings: {"job.>": "work.>"}
			exports: [{service: "job.>"}, {service: "chain.>"}]
			imports: [{stream: {account: A, subject: "news.>"}}, {stream: {account: A, subject: "mapped.>"}, to: "renamed.>"}
				{stream: {account: A, subject: "signed.>"}}, {service: {account: C, subject: "chain.>"}}] }
		C { jetstream: enabled, users: [{user: c, password: p}], exports: [{service: "chain.>"}]
			imports: [{stream: {account: A, subject: "own.>"}}] }
		WithoutJetStream { imports: [{stream: {account: A, subject: "own.>"}}] }
	}
	peregrine { no_leader_balancing: true, sender_info: [{account: B, subjects: ["signed.>"]}] }`

// receiptPath is a way from the publisher in account A to receivers. Both topics are first levels.
type receiptPath struct{ name, published, user, received string }

var receiptPaths = []receiptPath{
	{"own account", "own", "a", "own"},
	{"stream import with the exporter's filters", "own", "c", "own"},
	{"stream import", "news", "b", "news"},
	{"mapping and renaming import", "alias", "b", "renamed"},
	{"stream import with sender_info", "signed", "b", "signed"},
	{"service import and mapping", "ask", "b", "work"},
	{"two service imports", "chain", "c", "chain"},
}

// These servers of a cluster have roles. A single server has all of them.
const (
	homeServer      = 0 // owns the sessions and leads the capturing streams
	bystander       = 1
	publisherServer = 2
)

// receiptEvent is something that happens before the second half of the messages, or while it is in flight.
type receiptEvent struct {
	name           string
	size           int // of the cluster; a fourth server has the publisher, and no JetStream
	old            []int
	before, during func(*receiptRun)
	crashes        bool // the publisher's server, which clean sessions do not survive
}

var receiptEvents = []receiptEvent{
	{name: "single server", size: 1},
	{name: "single server crashes", size: 1, crashes: true, during: func(r *receiptRun) {
		r.single.Kill()
		r.single = r.single.again(r.t)
	}},
	{name: "home stops", size: 3, before: func(r *receiptRun) { r.cluster.Stop(homeServer) }},
	{name: "home crashes", size: 3, during: func(r *receiptRun) { r.cluster.Kill(homeServer) }},
	{name: "home hangs", size: 3, before: func(r *receiptRun) { r.cluster.Pause(homeServer) },
		during: func(r *receiptRun) { r.cluster.Kill(homeServer) }},
	{name: "leader transfer", size: 3, during: func(r *receiptRun) { r.lead(bystander) }},
	{name: "publisher's server crashes", size: 3, crashes: true, during: func(r *receiptRun) {
		r.cluster.Kill(publisherServer)
		r.entry = bystander
	}},
	{name: "publisher's server restarts", size: 3, crashes: true, during: func(r *receiptRun) {
		r.cluster.Kill(publisherServer)
		r.cluster.Start(publisherServer)
	}},
	{name: "publisher's server lacks JetStream", size: 4, before: func(r *receiptRun) { r.cluster.Stop(homeServer) }},
	{name: "home has the previous release", size: 3, old: []int{homeServer}},
	{name: "publisher's server has the previous release", size: 3, old: []int{publisherServer}},
}

// receiptReceivers create a receiver, and return a function that reads its payloads. That is nil if the run promises nothing for it.
var receiptReceivers = map[string]func(*receiptRun, receiptPath) func(*testing.T) []string{
	"stream": (*receiptRun).stream,
	"session": func(r *receiptRun, p receiptPath) func(*testing.T) []string {
		return r.session(p, "plain", "")
	},
	"shared subscription": func(r *receiptRun, p receiptPath) func(*testing.T) []string {
		if slices.Contains(r.old, publisherServer) { // it joins the groups of two accounts
			return r.session(p, "shared", "$share/"+p.user+"/")
		}
		return r.session(p, "shared", "$share/g/")
	},
	"shared subscription with a clean member": func(r *receiptRun, p receiptPath) func(*testing.T) []string {
		if r.crashes {
			return nil
		}
		share := "$share/mixed" + p.user + "/"
		stored := r.session(p, "mixed", share)
		clean := r.on(r.t, bystander).insist(login{user: p.user, password: "p"}).sub(share+p.received+"/data", 2).sub(p.received+"/end", 1)
		return func(t *testing.T) []string {
			return slices.Sorted(slices.Values(append(stored(t), payloadsUntilEnd(t, clean)...))) // two members have no common order
		}
	},
}

// receiptMessages is the number of messages for each topic and QoS.
const receiptMessages = 60

// TestReceipts checks that each durable receiver has every acknowledged message, in order, and those of QoS 2 once.
func TestReceipts(t *testing.T) {
	t.Parallel()
	for _, event := range slices.Concat(receiptEvents[:2], harness.Sample(t, receiptEvents[2:], 4)) {
		t.Run(event.name, func(t *testing.T) {
			r := startReceiptRun(t, event)
			cells := map[string]func(*testing.T) []string{}
			for _, path := range receiptPaths {
				for name, create := range receiptReceivers {
					if read := create(r, path); read != nil {
						cells[path.name+"/"+name] = read
					}
				}
			}
			r.lead(homeServer)
			r.publish(0, receiptMessages/2, nil)
			if r.before != nil {
				r.before(r)
			}
			r.publish(receiptMessages/2, receiptMessages, r.during)
			for _, path := range receiptPaths {
				r.device.pub(path.published+"/end", 1, "end")
			}
			for _, name := range slices.Sorted(maps.Keys(cells)) {
				t.Run(name, func(t *testing.T) { checkReceived(t, cells[name](t)) })
			}
		})
	}
}

func receiptPayload(qos, n int) string { return fmt.Sprintf("q%d-%03d", qos, n) }

func checkReceived(t *testing.T, payloads []string) {
	for qos := 1; qos <= 2; qos++ {
		var got, want []string
		for n := range receiptMessages {
			want = append(want, receiptPayload(qos, n))
		}
		for _, payload := range payloads {
			if slices.Contains(want, payload) && (qos == 2 || !slices.Contains(got, payload)) {
				got = append(got, payload)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("QoS %d: %d messages were acknowledged, and these %d have arrived: %v", qos, len(want), len(got), got)
		}
	}
}

type receiptRun struct {
	receiptEvent
	t       *testing.T
	single  *server
	cluster *cluster
	entry   int // the publisher's server
	device  *client
	streams []receiptPath
}

func startReceiptRun(t *testing.T, event receiptEvent) *receiptRun {
	r := &receiptRun{receiptEvent: event, t: t, entry: event.size - 1}
	if event.size == 1 {
		r.single = start(t, harness.Peregrine, `js_api_timeout: "2m"`, receiptAccounts)
		return r
	}
	r.cluster = &cluster{harness.StartCluster(t, harness.ClusterOptions{
		Size: event.size, Seat: harness.Peregrine, Without: []int{3},
		Config: `mqtt { listen: "127.0.0.1:-1", js_api_timeout: "20s", ack_wait: "1h", stream_replicas: 3 }` + receiptAccounts,
		Command: func(i int) []string {
			if !slices.Contains(event.old, i) {
				return []string{harness.Binary(t, harness.Peregrine)}
			}
			previous, ok := harness.PreviousBinary(t)
			if !ok {
				t.Fatal("this checkout has no history with the last release: name its binary in PREVIOUS_BIN")
			}
			return []string{previous}
		},
	}), t}
	return r
}

func (r *receiptRun) on(t *testing.T, i int) *stage {
	if r.single != nil {
		return r.single.plain(t, 5)
	}
	return r.cluster.server(i).plain(t, 5)
}

func (r *receiptRun) admin(t *testing.T, p receiptPath) *nats.Conn {
	return r.on(t, bystander).nats(nats.UserInfo(p.user, "p"))
}

func (r *receiptRun) stream(p receiptPath) func(*testing.T) []string {
	if r.size == 4 {
		return nil
	}
	r.streams = append(r.streams, p)
	api(r.t, r.admin(r.t, p), "STREAM.CREATE."+p.received,
		fmt.Sprintf(`{"name":%q,"subjects":["%s.data"],"num_replicas":%d}`, p.received, p.received, r.size))
	return func(t *testing.T) (payloads []string) {
		js := harness.Value(r.admin(t, p).JetStream())
		var info *nats.StreamInfo
		harness.Poll(t, "the stream answers", func() bool {
			info, _ = js.StreamInfo(p.received)
			return info != nil
		})
		for seq := range info.State.LastSeq {
			payloads = append(payloads, string(harness.Value(js.GetMsg(p.received, seq+1)).Data))
		}
		return payloads
	}
}

// lead moves the leaders of the capturing streams to a server.
func (r *receiptRun) lead(i int) {
	if r.single != nil {
		return
	}
	name := fmt.Sprint("n", i)
	for _, p := range r.streams {
		nc := r.admin(r.t, p)
		harness.Poll(r.t, name+" leads "+p.received, func() bool {
			if describe(r.t, nc, p.received).Cluster.Leader == name {
				return true
			}
			harness.Value(nc.Request("$JS.API.STREAM.LEADER.STEPDOWN."+p.received, fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, name),
				patience))
			return false
		})
	}
}

func (r *receiptRun) session(p receiptPath, kind, share string) func(*testing.T) []string {
	l := login{id: kind + p.received, keep: true, user: p.user, password: "p"}
	r.on(r.t, homeServer).insist(l).sub(share+p.received+"/data", 2).sub(p.received+"/end", 1).disconnect()
	return func(t *testing.T) []string { return payloadsUntilEnd(t, r.on(t, bystander).insist(l)) }
}

func payloadsUntilEnd(t *testing.T, c *client) (payloads []string) {
	for p := c.read(); p.payload != "end"; p = c.read() {
		if p.qos == 0 {
			t.Fatalf("got %q after %d messages", p.text, len(payloads))
		}
		payloads = append(payloads, p.payload)
	}
	return payloads
}

// publish sends the messages with these numbers to all topics, and again after a reconnect, until each is acknowledged.
// during runs after the first acknowledgements. It may be nil.
func (r *receiptRun) publish(from, to int, during func(*receiptRun)) {
	open := map[int]msg{}
	released := map[int]bool{}
	for n := from; n < to; n++ {
		for _, path := range receiptPaths[1:] { // the first two have one topic
			for qos := 1; qos <= 2; qos++ {
				id := len(open) + 1
				open[id] = msg{topic: path.published + "/data", qos: qos, id: id, payload: receiptPayload(qos, n)}
			}
		}
	}
	const window = 100
	var unsent []int
	sendNext := func(dup bool) {
		if len(unsent) == 0 {
			return
		}
		m := open[unsent[0]]
		m.dup = dup
		unsent = unsent[1:]
		if released[m.id] {
			r.device.send(pubRel(m.id))
		} else {
			r.device.send(r.device.publishPacket(m))
		}
	}
	eventAt := len(open) - window
	for attempt := 0; len(open) > 0; attempt++ {
		if attempt == 5 {
			r.t.Fatalf("%d messages have no acknowledgement", len(open))
		}
		if r.device == nil {
			r.device = r.on(r.t, r.entry).insist(login{id: "device", keep: true})
		}
		unsent = slices.Sorted(maps.Keys(open))
		for range window {
			sendNext(attempt > 0)
		}
		for len(open) > 0 && r.device != nil {
			p := r.device.read()
			switch strings.Replace(p.text, fmt.Sprint(" ", p.id), "", 1) {
			case "PUBREC":
				released[p.id] = true
				r.device.send(pubRel(p.id))
			case "PUBACK", "PUBCOMP", "PUBCOMP 92": // the last one answers a repeated PUBREL
				delete(open, p.id)
				sendNext(attempt > 0)
				if during != nil && len(open) == eventAt {
					during(r)
				}
			default:
				if !r.crashes || p.id != 0 {
					r.t.Fatalf("the publisher gets %q", p.text)
				}
				r.device = nil
			}
		}
	}
}
