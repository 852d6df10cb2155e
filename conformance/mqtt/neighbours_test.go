package mqtt

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// These tests check that no client harms the others.

func (s *server) page(t *testing.T, path string) string {
	t.Helper()
	r := harness.Value(http.Get("http://" + s.Await(`Starting http monitor on (\S+)$`)[1] + path))
	defer r.Body.Close()
	return string(harness.Value(io.ReadAll(r.Body)))
}

func (s *server) awaitPage(t *testing.T, path, text string) {
	t.Helper()
	harness.Poll(t, path+" says "+text, func() bool { return strings.Contains(s.page(t, path), text) })
}

// fillStore publishes ever smaller messages of QoS 2 until none fits. It returns the number of those that are stored.
func (x *stage) fillStore() (n int) {
	for _, size := range []int{20_000, 500, 1} {
		for p := x.insist(login{}); ; n++ {
			p.send(p.publishPacket(msg{topic: "sensor", qos: 2, id: 1, payload: strings.Repeat("x", size)}), pubRel(1))
			if p.read().text != "PUBREC 1" {
				break
			}
			p.expect("PUBCOMP 1")
		}
	}
	return n
}

// resumeWithFullStore lets an absent session fill the store through one server, and empty it through another.
func resumeWithFullStore(from, at *stage) {
	from.insist(login{id: "collector", keep: true}).sub("sensor", 2).disconnect()
	bystander := from.kept("bystander")
	for i := range 100 { // its next record is a change
		bystander.sub(fmt.Sprint("commands/for/the/bystander/", i), 1)
	}
	bystander.disconnect()
	n := from.fillStore()
	at.try(device("bystander", true), "CONNACK 00 present")
	c := at.resume("collector")
	for left := n; left > 0; {
		switch m := c.read(); {
		case m.qos == 2:
			c.send(pubRec(m.id))
		case strings.HasPrefix(m.text, "PUBREL"):
			c.send(pubComp(m.id))
			left--
		default:
			at.t.Fatalf("got %.100q with %d of %d messages left", m.text, left, n)
		}
	}
	harness.Poll(at.t, "publishers have room again", func() bool {
		p := from.insist(login{})
		p.send(p.publishPacket(msg{topic: "sensor", qos: 1, id: 1, payload: strings.Repeat("x", 20_000)}))
		return p.read().text == "PUBACK 1"
	})
}

func TestSessionsResumeWithAFullStore(t *testing.T) {
	t.Parallel()
	t.Run("limit of the server", func(t *testing.T) {
		t.Parallel()
		x := run(t, harness.Peregrine, strings.Replace(configuration("", ""), "STORE", "STORE, max_file_store: 1MB", 1)).plain(t, 4)
		resumeWithFullStore(x, x)
	})
	t.Run("limit of an account in a cluster", func(t *testing.T) {
		t.Parallel()
		c := startCluster(t, harness.ClusterOptions{Size: 3,
			Config: `no_auth_user: a, accounts { A { jetstream { max_file: 1MB }, users: [{user: a}] } }`}, ", stream_replicas: 3")
		resumeWithFullStore(c.server(0).plain(t, 5), c.server(1).plain(t, 5))
	})
}

func TestSessionsResumeWithAFullDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	volume := harness.NewVolume(t, dir, 32<<20)
	path := harness.File(t, "server", strings.Replace(configuration("", ""), "STORE", dir, 1))
	s := harness.Run(t, harness.Peregrine, append(volume.Enter(), harness.Binary(t, harness.Peregrine), "-c", path)...)
	x := (&server{Server: s, mqtt: s.Await(`Listening for MQTT clients on \w+://(\S+)$`)[1]}).plain(t, 5)
	x.kept("collector").sub("a", 1).disconnect()
	p := x.clean("p")
	p.retain("a", 1, "queued")
	api(t, x.nats(), "STREAM.CREATE.S", `{"name":"S","subjects":["captured"]}`)
	volume.Fill()
	harness.Poll(t, "the disk refuses messages", func() bool {
		p.send(p.publishPacket(msg{topic: "b", qos: 1, id: 1, payload: "m", retain: true}))
		return p.read().text == "PUBACK 1 97"
	})
	p.send(p.publishPacket(msg{topic: "captured", qos: 1, id: 1, payload: "m"}))
	p.expect("PUBACK 1 97")
	c := x.try(device("collector", true), "CONNACK 00 present")
	c.receive("a q1: queued")
	c.sub("a", 1)
}

// newest expects the messages from one number to another, as flood has published them with a filler.
func (c *client) newest(from, to int, filler string) {
	c.t.Helper()
	for i := from; i < to; i++ {
		c.receive(fmt.Sprint("a q1: ", i, filler))
	}
	c.ping()
}

func TestQueueLimit(t *testing.T) {
	t.Parallel()
	const n, dropped = 1000, "peregrine_mqtt_dropped_messages_total"
	filler := strings.Repeat("x", 1000)
	fill := func(p *client, from, to int) {
		p.flood(to-from, func(i int) msg { return msg{topic: "a", payload: fmt.Sprint(from+i, filler)} })
	}
	count := func(t *testing.T, servers ...*server) (sum float64) {
		for _, s := range servers {
			for line := range strings.Lines(s.page(t, "/metrics")) {
				var value float64
				fields := strings.Fields(line)
				if strings.HasPrefix(line, dropped) {
					harness.Value(fmt.Sscan(fields[len(fields)-1], &value))
				}
				sum += value
			}
		}
		return sum
	}
	// A message in memory has no filter, so more of them fit into the bytes.
	for key, fit := range map[string][2]int{"mqtt_max_queued_messages: 100": {100, 100}, "mqtt_max_queued_bytes: 52600": {50, 51}} {
		t.Run(key, func(t *testing.T) {
			t.Parallel()
			x := start(t, harness.Peregrine, "", "peregrine { "+key+" }").plain(t, 5)
			x.kept("absent").sub("a", 1).disconnect()
			slow := x.connect(login{id: "slow", props: props{pReceiveMax, 1}}).sub("a", 1)
			fill(x.clean("p"), 0, n)
			left, inMemory := fit[0], fit[1]
			harness.Poll(t, "the drops are counted", func() bool { return int(count(t, x.server)) == n-left+n-1-inMemory })
			x.Await(`\[WRN\] MQTT in account "\$G": the queue of client "\w+" is full`)
			x.awaitPage(t, "/dashboard/api/status", "of account $G loses messages")
			slow.receive("a q1: 0" + filler)
			slow.newest(n-inMemory, n, filler)
			x.resume("absent").newest(n-left, n, filler)
		})
	}
	t.Run("two servers fill one queue", func(t *testing.T) {
		t.Parallel()
		c := startCluster(t, harness.ClusterOptions{Size: 3, Config: "peregrine { mqtt_max_queued_messages: 100 }"}, ", stream_replicas: 3")
		c.server(0).plain(t, 5).insist(login{id: "absent", keep: true}).sub("a", 1).disconnect()
		for i := range 10 {
			fill(c.server(1+i%2).plain(t, 5).clean(""), i*n/10, (i+1)*n/10)
		}
		nc := harness.Connect(t, c.Servers[0])
		harness.Poll(t, "the queue has its limit", func() bool { return stored(t, nc, "$MQTT_msgs") == 100+1 }) // with the claim
		harness.Poll(t, "the drops are counted", func() bool { return count(t, c.server(0), c.server(1), c.server(2)) > 0 })
		c.server(0).plain(t, 5).resume("absent").newest(n-100, n, filler)
	})
	t.Run("retained messages fit", func(t *testing.T) {
		t.Parallel()
		x := start(t, harness.Peregrine, "", "peregrine { mqtt_max_queued_messages: 10 }").plain(t, 5)
		x.clean("p").flood(200, func(i int) msg { return msg{topic: fmt.Sprint("a/", i), payload: fmt.Sprint(i), retain: true} })
		for _, keep := range []bool{false, true} {
			c := x.connect(login{id: fmt.Sprint(keep), keep: keep, props: props{pReceiveMax, 1}}).sub("a/+", 1)
			c.drain(200, func(i int, p packet) bool { return p.payload == fmt.Sprint(i) })
		}
	})
	t.Run("without a limit", func(t *testing.T) {
		t.Parallel()
		x := start(t, harness.Peregrine, "", "").plain(t, 5)
		x.kept("absent").sub("a", 1).disconnect()
		fill(x.clean("p"), 0, 2*n)
		x.awaitPage(t, "/dashboard/api/status", "2000 messages wait for MQTT session absent of account $G")
		x.resume("absent").newest(0, 2*n, filler)
		if got := count(t, x.server); got != 0 {
			t.Errorf("%v messages are dropped", got)
		}
	})
}

// overlappingShares has two services with one share name. Each gets all messages of its filter, once.
func overlappingShares(x []*stage) {
	const n = 60
	at := func(i int) *stage { return x[i%len(x)] }
	for qos := range 2 {
		name := fmt.Sprint("~/", qos)
		archive, alarm := at(0).kept(fmt.Sprint("archive", qos)), at(1).clean(fmt.Sprint("alarm", qos))
		archive.sub("$share/~/"+name+"/#", qos)
		alarm.sub("$share/~/"+name+"/+/alarm", qos)
		at(2).clean("").flood(n, func(i int) msg { return msg{topic: name + "/1/alarm", payload: fmt.Sprint(i)} })
		for _, c := range []*client{archive, alarm} {
			for i := range n {
				c.receive(fmt.Sprint(name, "/1/alarm q", qos, ": ", i))
			}
		}
	}
}

var _ = add(script{name: "one share name with two filters", notNATS: "has no shared subscriptions",
	play: func(x *stage) { overlappingShares([]*stage{x}) }})

func TestPermissionsSeeTheShareName(t *testing.T) {
	ours(t, "", `no_auth_user: a, authorization { users: [{user: a, permissions: {subscribe: {allow: ["jobs.* g", "$MQTT.sub.>"], `+
		`deny: ["jobs.secret g"]}}}] }`, func(t *testing.T, x *stage) {
		c, p := x.clean("c"), x.clean("p")
		c.subscribe(c.by("SUBACK 00 80", "SUBACK 00 87"), "$share/g/jobs/+", 0, "$share/other/jobs/+", 0)
		p.pub("jobs/secret", 0, "m")
		p.pub("jobs/open", 0, "m")
		c.receive("jobs/open q0: m")
	})
}

// TestAnnouncedPacketSize fills the Maximum Packet Size with properties that grow as headers. A leaf node link, which has a limit,
// passes them.
func TestAnnouncedPacketSize(t *testing.T) {
	t.Parallel()
	hub := run(t, harness.Peregrine, "max_payload: 16KB\n"+hubBlock+fmt.Sprintf(mqttBlock, ""))
	leaf := run(t, harness.Peregrine, "max_payload: 16KB\nserver_name: leaf\n"+remote(leafPort(hub)))
	nc := harness.Connect(t, leaf.Server)
	far := harness.Subscribe(t, nc, "a", "")
	harness.Flush(t, nc)
	heard(t, hub, leaf)
	x := hub.plain(t, 5)
	c, p := x.kept("c").sub("a", 2), x.clean("p")
	size := p.connAck.get(pPacketMax).(int)
	for i, ps := range []props{nil, {pCorrelation, strings.Repeat("c", 6000)}, {pUser, "ü=" + strings.Repeat("ü", 5000)}} {
		m := msg{topic: "a", qos: 1 + i%2, retain: true, props: ps, payload: strings.Repeat("x", 200)}
		m.payload += strings.Repeat("x", size-len(p.publishPacket(m)))
		p.publish(m)
		x.sameProps(c.receive(fmt.Sprint("a q", m.qos, ": ", m.payload)).props, ps)
		if got := next(t, far); string(got.Data) != m.payload || hub.Log.Count("Leafnode connection closed") > 0 {
			t.Errorf("the leaf node gets %.20q, and its hub logs:\n%s", got.Data, hub.Log.Tail(10))
		}
	}
}
