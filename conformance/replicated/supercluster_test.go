package replicated

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/stall"
)

// TestSupercluster has the small cluster east (n0 to n2), the large cluster west (n3 to n5), the distant server far (n6), and
// the leaf node edge (n7), which extends the domain of east.
func TestSupercluster(t *testing.T) {
	t.Parallel()
	const large = "max_file_store: 1GB, domain: all"
	w := newWorld(t,
		&site{name: "east", size: 3, gateway: true, jetStream: "max_file_store: 100MB, domain: all"},
		&site{name: "west", size: 3, gateway: true, jetStream: large},
		&site{name: "far", size: 1, gateway: true, jetStream: large},
		&site{name: "edge", size: 1, hub: "east", accounts: "SYS A", config: "cluster { name: edge }",
			jetStream: large + ", extension_hint: will_extend"})
	defer w.showLogs()
	w.run("east", "west", "far", "edge")
	admin := w.at(t, "east").as("SYS", 0)
	admin.await("one meta group of all servers", func() error {
		return admin.differs("8 1", w.meta(t, 3).Size, w.logged("has founded cluster"))
	})
	t.Run("together", func(t *testing.T) {
		for name, f := range map[string]func(*world, *testing.T){
			"a create lands in the cluster of its client, or in the one that it names":   (*world).placesByCluster,
			"a stream without room goes to another cluster, unless it names one":         (*world).overflows,
			"pull and push across gateways keep subject, reply and headers":              (*world).consumesAcrossGateways,
			"a subscriber behind a gateway binds a push consumer, plain or in a queue":   (*world).bindsAcrossGateways,
			"an account without JetStream uses the imported API from any server":         (*world).importsAPI,
			"an imported deliver subject shows the stream's subject, and its ack counts": (*world).importsDeliveries,
			"alternates list origin and mirrors, and the local mirror answers gets":      (*world).listsAlternates,
			"a source in another cluster gets each message once":                         (*world).sourcesAcrossGateways,
			"each request has one answer, and lists have the streams of all clusters":    (*world).answersOnce,
			"buckets and consumers work in both directions across an extended link":      (*world).sharesWithLeaf,
			"a replaced or an added replica is in the stream's cluster":                  (*world).replacesWithinCluster,
			"clients neither see nor forge the frames of peers":                          (*world).hidesFrames,
		} {
			t.Run(name, func(t *testing.T) { t.Parallel(); f(w, t) })
		}
	})
	t.Run("a step-down by cluster works from the leaf node, which never leads", w.stepsDownByCluster)
	t.Run("150 ms between clusters cause no election", w.toleratesDistance)
	t.Run("a step-down loses nothing of a publisher that is 150 ms away", w.stepsDownAtADistance)
	t.Run("a stream moves behind a gateway of 150 ms under load, and it and its mirror lose nothing", w.movesUnderLoad)
	t.Run("a stream moves behind a gateway of 600 ms, and refuses no publish and no pull", w.movesFarAway)
	t.Run("the streams of a dead cluster are offline, and can be deleted", w.losesCluster)
	t.Run("the leaf node removes a server of the domain, and is removed itself", w.removesLeaf)
}

func (w *world) placesByCluster(t *testing.T) {
	for _, from := range []string{"east", "west", "edge"} {
		c := w.at(t, from)
		w.wantHome(c, c.create(fmt.Sprintf(`"num_replicas":%d`, w.site(from).size)), from)
		for _, to := range []string{"far", "edge", "west"} {
			other := c.sibling(to)
			w.wantHome(other, other.create(fmt.Sprintf(`"num_replicas":1,"placement":{"cluster":%q}`, to)), to)
		}
	}
	c := w.at(t, "edge")
	c.expect(10005, c.stream("CREATE", "")) // a leaf node does not overflow to its hub
	c.expect(10005, c.stream("CREATE", `"placement":{"cluster":"nowhere"}`))
}

func (w *world) overflows(t *testing.T) {
	c := w.at(t, "east")
	const size = `"max_bytes":200000000`
	if a := c.expect(10005, c.stream("CREATE", size+`,"placement":{"cluster":"east"}`)); !strings.Contains(a.Error.Description,
		"insufficient storage") {
		t.Errorf("the refusal is %q", a.Error.Description)
	}
	streams, answers, errs := []*client{c, c.sibling("b")}, [2]answer{}, make(chan error)
	for i, s := range streams {
		m := s.stream("CREATE", size)
		go func() { var err error; answers[i], err = s.request(m); errs <- err }()
	}
	c.must(errors.Join(<-errs, <-errs))
	for _, a := range answers {
		c.equal("0", a.Error.Code)
		w.wantHome(c, a, "west") // far has too few servers
	}
}

// wantDelivery checks a message that was published to a subject with the header "Colour: red".
func (c *client) wantDelivery(m *nats.Msg, subject string) {
	c.Helper()
	c.equal(subject+" hello red 2", m.Subject, string(m.Data), m.Header.Get("Colour"), len(m.Header))
	if !strings.HasPrefix(m.Reply, "$JS.ACK.") || strings.Contains(m.Reply, "@") {
		c.Errorf("the reply subject is %q", m.Reply)
	}
}

func (w *world) consumesAcrossGateways(t *testing.T) {
	home := w.at(t, "east")
	home.create("")
	c := home.via(4)
	c.publish("a", "hello", "Colour: red")
	c.durable("pull", "")
	d := c.next("pull")
	c.wantDelivery(d.Msg, "§.a")
	c.settle(d, "+ACK")
	c.stands("pull", position{delivered: 1, ackFloor: 1, unacked: 0, pending: 0})
	for name, group := range map[string]string{"plain": "", "queue": "workers"} {
		sub := harness.Subscribe(t, c.nc, c.expand("to.§.")+name, group)
		c.durable(name, fmt.Sprintf(`"deliver_subject":%q,"deliver_group":%q,"ack_wait":1000000000`, sub.Subject, group))
		m := c.receive(sub)
		c.wantDelivery(m, "§.a")
		c.settle(delivery{Msg: m}, "+ACK")
		c.stands(name, position{delivered: 1, ackFloor: 1, unacked: 0, pending: 0})
		c.equal("true", c.about(name).PushBound)
	}
}

func (w *world) bindsAcrossGateways(t *testing.T) {
	c := w.at(t, "east")
	c.create("")
	far := c.via(4)
	bound := func(name, want string) {
		c.Helper()
		c.await("push_bound of "+name, func() error { return c.differs(want, c.about(name).PushBound) })
	}
	for name, group := range map[string]string{"plain": "", "queue": "workers"} {
		subject := c.expand("to.§.") + name
		config := fmt.Sprintf(`"deliver_subject":%q,"deliver_group":%q,"filter_subject":"§.%s","ack_wait":1000000000`, subject, group, name)
		c.equal("false", c.durable(name, config).PushBound)
		c.publish(name, "waits")
		stays, leaves := harness.Subscribe(t, far.nc, subject, group), harness.Subscribe(t, c.via(6).nc, subject, group)
		bound(name, "true")
		c.must(leaves.Unsubscribe()) // a delivery to it fails
		m := c.receive(stays)
		c.equal("waits", string(m.Data))
		far.settle(delivery{Msg: m}, "+ACK")
		c.lead(theStream, (c.leader(theStream)+1)%3)
		bound(name, "true")
		c.must(stays.Unsubscribe())
		bound(name, "false")
	}
}

func (w *world) importsAPI(t *testing.T) {
	for _, server := range []int{1, 4, 6} {
		c := w.at(t, "east").as("B", server)
		c.create(`"subjects":["lent.§"],"placement":{"cluster":"west"}`)
		c.durable("C", "")
		for range 2 {
			c.expect(0, c.message("lent.§", "hello", "Colour: red", fmt.Sprint("Nats-Msg-Id: ", numbers.Add(1))))
		}
		d := c.next("C")
		c.wantDelivery(d.Msg, "lent.§")
		next, err := c.nc.Request(d.Reply, []byte("+NXT"), *patience)
		c.must(err)
		c.wantDelivery(next, "lent.§")
		c.settle(delivery{Msg: next}, "+ACK")
		c.stands("C", position{delivered: 2, ackFloor: 2, unacked: 0, pending: 0})
	}
}

func (w *world) importsDeliveries(t *testing.T) {
	c := w.at(t, "east")
	c.create(`"num_replicas":1`)
	c.publish("a", "hello", "Colour: red")
	for way, server := range map[string]int{"route": (c.leader(theStream) + 1) % 3, "gateway": 5, "leaf": 7} {
		other := c.as("B", server)
		sub := harness.Subscribe(t, other.nc, c.expand("shown.§.")+way, "")
		c.durable(way, fmt.Sprintf(`"deliver_subject":%q,"ack_wait":1000000000`, sub.Subject))
		m := c.receive(sub)
		c.wantDelivery(m, "§.a")
		other.settle(delivery{Msg: m}, "+ACK")
		c.stands(way, position{delivered: 1, ackFloor: 1, unacked: 0, pending: 0})
	}
}

func (w *world) listsAlternates(t *testing.T) {
	c := w.at(t, "east")
	c.create(`"allow_direct":true`)
	c.fill(3, "a")
	for _, name := range []string{"west", "far"} {
		mirror := c.sibling(name)
		mirror.create(
			fmt.Sprintf(`"subjects":null,"num_replicas":1,"mirror":{"name":%q},"mirror_direct":true,"allow_direct":true,"placement":{"cluster":%q}`,
				c.name, name))
		mirror.holds(extent{messages: 3, first: 1, last: 3})
	}
	for site, stream := range map[string]string{"east": c.name, "west": c.name + "west", "far": c.name + "far"} {
		near := c.via(w.site(site).servers[0])
		var info struct {
			Alternates []struct{ Name, Domain, Cluster string }
		}
		near.ask("$JS.API.STREAM.INFO.§", "", &info, func() error { return c.differs("3", len(info.Alternates)) })
		c.equal(fmt.Sprintf("{%s all %s}", stream, site), info.Alternates[0])
		near.await("a get from "+stream, func() error {
			m, err := near.nc.RequestMsg(c.call("DIRECT.GET.§", `{"seq":2}`), attempt)
			if err != nil {
				return err
			}
			return c.differs(stream+" 1", m.Header.Get("Nats-Stream"), string(m.Data))
		})
	}
	c.sibling("west").deletes("STREAM.DELETE.§", "")
	c.sibling("far").deletes("STREAM.DELETE.§", "")
	var info map[string]any
	c.ask("$JS.API.STREAM.INFO.§", "", &info, func() error { return c.differs("<nil> <nil>", info["error"], info["alternates"]) })
}

func (w *world) sourcesAcrossGateways(t *testing.T) {
	origin, target := w.at(t, "east"), w.at(t, "west")
	origin.create("")
	target.create(fmt.Sprintf(`"subjects":null,"sources":[{"name":%q}]`, origin.name))
	origin.fill(20, "a")
	target.holds(extent{messages: 20, first: 1, last: 20})
	origin.lead(theStream, (origin.leader(theStream)+1)%3)
	target.lead(theStream, 3+(target.leader(theStream)+1)%3)
	origin.fill(20, "b")
	target.holds(extent{messages: 40, first: 1, last: 40})
}

func (w *world) answersOnce(t *testing.T) {
	c := w.at(t, "east")
	for _, name := range []string{"west", "east", "far", "edge"} {
		c.sibling(name).create(fmt.Sprintf(`"num_replicas":1,"subjects":["%s.%s"],"placement":{"cluster":%[2]q}`, c.name, name))
	}
	for _, server := range []int{2, 6, 7} {
		other := c.via(server)
		for _, subject := range []string{"$JS.API.INFO", "$JS.all.API.STREAM.INFO.§west", "$JS.API.STREAM.LIST"} {
			c.equal("1", other.answers(subject, ""))
		}
		const update = `{"name":"§west","subjects":["§.west"],"num_replicas":%d,"placement":{"cluster":"west"}}`
		c.equal("1 1 1", other.answers("$JS.API.STREAM.UPDATE.§west", fmt.Sprintf(update, 1)),
			other.answersWith(10005, "$JS.API.STREAM.UPDATE.§west", fmt.Sprintf(update, 5)),
			other.answersWith(10059, "$JS.API.STREAM.INFO.§nowhere", ""))
		var list struct{ Streams []answer }
		other.ask("$JS.API.STREAM.LIST", `{"subject":"§.*"}`, &list, func() error {
			var homes []string
			for _, a := range list.Streams {
				homes = append(homes, a.Cluster.Name)
			}
			return c.differs("[east edge far west]", homes)
		})
	}
}

func (w *world) sharesWithLeaf(t *testing.T) {
	for _, way := range [][2]string{{"edge", "west"}, {"east", "edge"}} {
		home := w.at(t, way[0])
		home.name = "KV_" + home.name
		bucket := home.name[3:]
		home.create(fmt.Sprintf(`"num_replicas":1,"subjects":["$KV.%s.>"],"allow_direct":true,"max_msgs_per_subject":1`, bucket))
		c := home.via(w.site(way[1]).servers[0])
		c.expect(0, c.message("$KV."+bucket+".key", "value", "Nats-Msg-Id: 1"))
		c.await("the value", func() error {
			kv, err := c.js().KeyValue(t.Context(), bucket)
			if err != nil {
				return err
			}
			entry, err := kv.Get(t.Context(), "key")
			if err != nil {
				return err
			}
			return c.differs("value", string(entry.Value()))
		})
		c.durable("C", "")
		c.equal("[1]", c.take("C", 1))
	}
}

func (w *world) hidesFrames(t *testing.T) {
	c := w.at(t, "west")
	spy, forger := c.as("SYS", 4), c.as("SYS", 1)
	sub := harness.Subscribe(t, spy.nc, ">", "")
	spy.hears(forger)
	const packet = "\r\n#\x01\x00\x00\x00\x01" // a server would close the link for it
	for _, subject := range []string{"$NRG.peer", "#", "end"} {
		c.must(forger.nc.Publish(subject, []byte(packet)))
	}
	for m := c.receive(sub); m.Subject != "end"; m = c.receive(sub) {
		if string(m.Data) != packet && !slices.Contains([]string{"$SYS", "$JS", "_INBOX", "probe"}, strings.Split(m.Subject, ".")[0]) &&
			len(m.Data) > 0 {
			t.Errorf("the system account sees %q: %q", m.Subject, m.Data)
		}
	}
	c.equal("0", w.logged("packet of JetStream"))
}

func (w *world) stepsDownByCluster(t *testing.T) {
	admin := w.at(t, "edge").as("SYS", 7)
	w.leadMeta(admin, "east")
	elected := harness.Subscribe(t, admin.nc, "$JS.EVENT.ADVISORY.DOMAIN.LEADER_ELECTED", "")
	admin.hears(admin.as("SYS", 6))
	w.leadMeta(admin, "far")
	admin.await("the advisory", func() error {
		var e struct{ Cluster, Domain string }
		return errors.Join(json.Unmarshal(admin.receive(elected).Data, &e), admin.differs("{far all}", e))
	})
	for _, wish := range []string{`"cluster":"edge"`, `"preferred":"n7"`, `"cluster":"nowhere"`} {
		admin.expect(10005, admin.call("META.LEADER.STEPDOWN", `{"placement":{`+wish+`}}`))
	}
	admin.equal("0", w.Servers[7].Log.Count("Self is new JetStream cluster metadata leader"))
}

func (w *world) delayGateways(d time.Duration) {
	for _, wire := range w.inbound {
		wire.Delay.Store(int64(d))
	}
}

func (w *world) toleratesDistance(t *testing.T) {
	w.delayGateways(75 * time.Millisecond)
	defer w.delayGateways(0)
	c := w.at(t, "west")
	c.create(`"placement":{"cluster":"east"}`)
	c.must(stall.Retry(t, harness.ElectionMargin, func(int) error {
		before := w.logged("metadata leader")
		for begun := time.Now(); time.Since(begun) < 2*time.Second; {
			c.update(fmt.Sprintf(`"placement":{"cluster":"east"},"description":"%d"`, numbers.Add(1)))
			c.publish("a", "")
		}
		return c.differs("0", w.logged("metadata leader")-before)
	}))
}

func (w *world) losesCluster(t *testing.T) {
	c := w.at(t, "east")
	c.create(`"placement":{"cluster":"west"}`)
	c.durable("C", "")
	w.leadMeta(c.as("SYS", 0), "west")
	w.Kill(w.site("west").servers...)
	for subject, code := range map[string]int{"STREAM.INFO.§": 10118, "CONSUMER.INFO.§.C": 10119} {
		var a answer
		c.ask("$JS.API."+subject, "", &a, func() error { return c.differs(fmt.Sprint(code), a.Error.Code) })
	}
	var list struct{ Missing []string }
	c.ask("$JS.API.STREAM.LIST", `{"subject":"§.a"}`, &list, func() error { return c.differs("[§]", list.Missing) })
	c.await("offline servers in /jsz", func() error {
		var offline []string
		for _, r := range w.meta(t, 0).Replicas {
			if r.Offline {
				offline = append(offline, r.Name)
			}
		}
		return c.differs("[n3 n4 n5]", offline)
	})
	c.deletes("STREAM.DELETE.§", "")
	w.wantHome(c, c.create(""), "east")
	c.publish("a", "")
	w.run("west")
	c.via(5).holds(extent{messages: 1, first: 1, last: 1})
}

// A first start waits for the other cluster, so that the two never found a JetStream each. A server without JetStream passes
// the frames on, and a cluster without JetStream is not waited for.
func TestFoundingAcrossGateways(t *testing.T) {
	t.Parallel()
	w := newWorld(t, &site{name: "east", size: 3, gateway: true, without: []int{2}}, &site{name: "west", size: 1, gateway: true},
		&site{name: "plain", size: 1, gateway: true, without: []int{0}, reference: true})
	defer w.showLogs()
	w.inbound[0].Lead(w.gateways[2])
	w.inbound[1].Lead(w.gateways[2])
	w.Start(0, 1, 2, 4)
	w.Servers[0].Await(`JetStream waits for other servers: connected are .*none in "west"`)
	c := w.at(t, "plain")
	c.equal("0", w.logged("has founded cluster"))
	w.Start(3)
	w.AwaitHealth(0, 1, 3)
	c.equal("1", w.logged("has founded cluster"))
	w.wantHome(c, c.create(`"num_replicas":2`), "east")
	c.sibling("b").consumesFromAfar("west")
}

func TestGatewayToOtherJetStreamIsRefused(t *testing.T) {
	t.Parallel()
	w := newWorld(t, &site{name: "ours", size: 1, gateway: true}, &site{name: "theirs", size: 2, gateway: true, reference: true})
	defer w.showLogs()
	w.Start(0, 1, 2)
	const refusal = `Rejecting gateway, cluster "theirs" runs the JetStream of nats-server.*connect them as leaf nodes`
	w.Servers[0].Await(refusal)
	w.Servers[1].Await(refusal)
	c := w.at(t, "ours")
	c.create(`"num_replicas":1`)
	other := c.via(1)
	_, err := other.nc.Request(c.expand("§.a"), nil, attempt)
	if err == nil {
		t.Error("a message has crossed a refused gateway")
	}

	// The gateway works as soon as the operator has followed the advice.
	w.Stop(1, 2)
	w.site("theirs").without = []int{0, 1}
	w.Start(1)
	c.via(1).publish("a", "")
	c.holds(extent{messages: 1, first: 1, last: 1})
}

func TestGatewayToOtherDomainIsRefused(t *testing.T) {
	t.Parallel()
	w := newWorld(t, &site{name: "east", size: 1, gateway: true, jetStream: "domain: e"},
		&site{name: "west", size: 1, gateway: true, jetStream: "domain: w"})
	w.Start(0, 1)
	w.Servers[0].Await(`Rejecting gateway, server "n1" has the JetStream domain "w".*give both clusters the same domain`)
}

func (w *world) stepsDownAtADistance(t *testing.T) {
	defer w.delayGateways(0)
	undisturbed(t, func() bool {
		c := w.at(t, "east")
		c.create("")
		load := startTrafficEvery(10*time.Millisecond, c, 0, 6)
		w.delayGateways(75 * time.Millisecond)
		for range 3 {
			load.flows()
			c.lead(theStream, (c.leader(theStream)+1)%3)
		}
		load.flows()
		return load.verify()
	})
}

// The publishers are in the old cluster, in the new one, and in a third one.
func (w *world) movesUnderLoad(t *testing.T) {
	defer w.delayGateways(0)
	for _, replicas := range []int{3, 1} {
		undisturbed(t, func() bool {
			c := w.at(t, "east")
			size := fmt.Sprintf(`"num_replicas":%d`, replicas)
			c.create(size)
			mirror := c.sibling("copy")
			mirror.create(fmt.Sprintf(`"subjects":null,"num_replicas":1,"mirror":{"name":%q},"placement":{"cluster":"far"}`, c.name))
			load := startTrafficEvery(10*time.Millisecond, c, 0, 4, 6)
			w.delayGateways(75 * time.Millisecond)
			load.flows()
			c.update(size + `,"placement":{"cluster":"west"}`)
			c.rests(replicas)
			w.wantHome(c, c.info(), "west")
			w.delayGateways(0)
			load.flows()
			if !load.verify() {
				return false
			}
			last := c.info().State.LastSeq
			mirror.holds(extent{messages: last, first: 1, last: last})
			return true
		})
	}
}

// Each step of the move stops the stream for longer than a busy stream lets its clients wait.
func (w *world) movesFarAway(t *testing.T) {
	if os.Getenv("SOAK") == "" {
		t.Skip("the delay uses much of the 4 s that clients may wait, so a busy machine could fail a correct server; make soak runs it")
	}
	defer w.delayGateways(0)
	undisturbed(t, func() bool {
		c := w.at(t, "east")
		c.create(`"num_replicas":1`)
		load := startTrafficEvery(20*time.Millisecond, c, 0)
		w.delayGateways(300 * time.Millisecond)
		c.update(`"num_replicas":1,"placement":{"cluster":"west"}`)
		c.rests(1)
		w.wantHome(c, c.info(), "west")
		w.delayGateways(0)
		load.flows()
		return load.verify()
	})
}

func (w *world) replacesWithinCluster(t *testing.T) {
	c := w.at(t, "west")
	c.create(`"num_replicas":2`)
	c.durable("C", "")
	c.fill(3, "a")
	c.via(0).api("STREAM.PEER.REMOVE.§", fmt.Sprintf(`{"peer":%q}`, c.rests(2)[0]))
	c.rests(2)
	w.wantHome(c, c.info(), "west")
	east := c.via(0)
	c.await("the removed server as a third one", func() error { // it is no candidate while it leaves
		a, err := east.once(c.stream("UPDATE", ""), attempt)
		return errors.Join(err, c.differs("0", a.Error.Code))
	})
	c.rests(3)
	w.wantHome(c, c.info(), "west")
	c.holds(extent{messages: 3, first: 1, last: 3})
	for _, asset := range []string{"STREAM.LEADER.STEPDOWN.§", "CONSUMER.LEADER.STEPDOWN.§.C"} {
		c.expect(10005, c.call(asset, `{"placement":{"cluster":"east"}}`))
	}
}

func (w *world) removesLeaf(t *testing.T) {
	admin := w.at(t, "east").as("SYS", 0)
	for i, from := range []*client{admin.as("SYS", 7), admin} {
		w.Stop(6 + i)
		from.order("SERVER.REMOVE", peer(fmt.Sprint("n", 6+i)))
		admin.await("a smaller meta group", func() error { return admin.differs(fmt.Sprint(7-i), w.meta(t, 3).Size) })
	}
}

// The streams of a cluster with a new name go on. A placement that names the old one fits no further server.
func TestRenamedCluster(t *testing.T) {
	t.Parallel()
	w := newWorld(t, &site{name: "old", size: 2})
	defer w.showLogs()
	w.run("old")
	c := w.at(t, "old")
	c.create(`"num_replicas":1,"placement":{"cluster":"old"}`)
	c.fill(3, "a")
	w.Stop(0, 1)
	w.site("old").name = "new"
	w.run("new")
	c.holds(extent{messages: 3, first: 1, last: 3})
	c.await("the new name", func() error {
		a, err := c.once(c.sibling("probe").stream("CREATE", `"num_replicas":2,"placement":{"cluster":"new"}`), attempt)
		return errors.Join(err, c.differs("0", a.Error.Code))
	})
	c.expect(10005, c.stream("UPDATE", `"num_replicas":2,"placement":{"cluster":"old"}`))
	c.scale(1, `"placement":{"cluster":"new"}`)
	c.scale(2, `"placement":{"cluster":"new"}`)
	w.wantHome(c, c.info(), "new")
	c.holds(extent{messages: 3, first: 1, last: 3})
}

func TestReloadChangesMaxHAAssets(t *testing.T) {
	t.Parallel()
	w := newWorld(t, &site{name: "east", size: 2, jetStream: "limits { max_ha_assets: 1 }"})
	defer w.showLogs()
	w.run("east")
	c := w.at(t, "east")
	c.create(`"num_replicas":2`)
	second := c.sibling("b").stream("CREATE", `"num_replicas":2`)
	c.expect(10005, second)
	for _, s := range w.Servers {
		harness.Reload(t, s, "max_ha_assets: 1", "max_ha_assets: 2")
	}
	c.await("room for a second stream", func() error {
		a, err := c.once(second, attempt)
		return errors.Join(err, c.differs("0", a.Error.Code))
	})
}

// consumesFromAfar uses a stream with one replica through a server without JetStream.
func (c *client) consumesFromAfar(cluster string) {
	c.Helper()
	c.create(fmt.Sprintf(`"num_replicas":1,"placement":{"cluster":%q}`, cluster))
	c.publish("a", "hello", "Colour: red")
	c.durable("pull", "")
	d := c.next("pull")
	c.wantDelivery(d.Msg, "§.a")
	c.settle(d, "+ACK")
	c.durable("small", `"max_batch":1`)
	for _, pull := range [][3]string{{"pull", `{"no_wait":true}`, "404"}, {"pull", `{"expires":50000000}`, "408"},
		{"small", `{"batch":2}`, "409"}} {
		c.await("status "+pull[2], func() error { // a request can overtake the interest in its answer
			m, err := c.pull(pull[0], pull[1]).NextMsg(attempt)
			if err != nil {
				return err
			}
			return c.differs(pull[2], m.Header.Get("Status"))
		})
	}

	sub := harness.Subscribe(c.T, c.nc, c.expand("to.§"), "")
	c.durable("push", `"deliver_subject":"to.§"`)
	m := c.receive(sub)
	c.wantDelivery(m, "§.a")
	c.settle(delivery{Msg: m}, "+ACK")
	c.stands("push", position{delivered: 1, ackFloor: 1, unacked: 0, pending: 0})

	c.await("an ordered consumer", func() error {
		ordered, err := c.js().OrderedConsumer(c.Context(), c.name, jetstream.OrderedConsumerConfig{})
		if err == nil {
			_, err = ordered.Next(jetstream.FetchMaxWait(attempt))
		}
		return err
	})
}

// Servers of Peregrine without JetStream serve the streams of nats-servers, over a route (n2) and over a gateway (n3).
func TestStreamsOfNATSServerBehindLinks(t *testing.T) {
	t.Parallel()
	w := newWorld(t, &site{name: "theirs", size: 3, gateway: true, without: []int{2}, reference: true},
		&site{name: "ours", size: 1, gateway: true, without: []int{0}})
	defer w.showLogs()
	w.Other = []int{0, 1}
	w.run("theirs", "ours")
	for _, server := range []int{2, 3} {
		connect(t, w.Cluster, server).consumesFromAfar("theirs")
	}
}
