package replicated

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// TestDomains has three domains: a hub, a cluster of Peregrine (n0 to n2) as its leaf node, and a single leaf node. One of the
// two others is a nats-server.
func TestDomains(t *testing.T) {
	t.Parallel()
	for name, hub := range map[string]*site{"a hub of Peregrine": {size: 2}, "a hub of nats-server": {size: 1, reference: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			hub.name, hub.jetStream, hub.lends = "hub", "domain: hub", true
			w := newWorld(t, &site{name: "shop", size: 3, hub: "hub", accounts: "SYS A C", jetStream: "domain: shop",
				remote: "jetstream_cluster_migrate: true", config: "default_js_domain { C: hub }"},
				hub, &site{name: "till", size: 1, hub: "hub", accounts: "SYS A", jetStream: "domain: till", reference: !hub.reference})
			defer w.showLogs()
			w.run("hub", "shop", "till")
			t.Run("together", func(t *testing.T) {
				for name, f := range map[string]func(*world, *testing.T){
					"the API of a domain answers once from anywhere, and the plain API is the own side": (*world).addressesDomains,
					"an account without JetStream on the leaf node uses that of the hub":                (*world).lendsJetStream,
					"buckets of one name do not mix":                                                    (*world).separatesBuckets,
					"mirrors and sources copy between domains, also over the hub":                       (*world).copiesBetweenDomains,
					"a pull, a push and a get from outside deliver each message once":                   (*world).consumesFromOutside,
					"system requests act on the addressed domain, and placement stays in it":            (*world).administersDomains,
				} {
					t.Run(name, func(t *testing.T) { t.Parallel(); f(w, t) })
				}
			})
			if !hub.reference {
				t.Run("leaders leave a server that has lost its hub", w.migratesLeaders)
			}
		})
	}
}

// replicas returns the setting for a stream on all servers of a site.
func (w *world) replicas(name string) string {
	return fmt.Sprintf(`"num_replicas":%d`, w.site(name).size)
}

// sameName returns clients in all sites that use one name of a stream.
func (w *world) sameName(t *testing.T) map[string]*client {
	first, all := w.at(t, "hub"), map[string]*client{}
	for _, s := range w.sites {
		all[s.name] = first.via(s.servers[s.size-1])
	}
	return all
}

func (w *world) addressesDomains(t *testing.T) {
	clients := w.sameName(t)
	for name, c := range clients {
		c.create(w.replicas(name) + fmt.Sprintf(`,"subjects":["§.%s"],"description":%[1]q`, name))
	}
	for from, c := range clients {
		c.equal(from, c.info().Config["description"])
		for to := range clients {
			subject := "$JS." + to + ".API.STREAM.INFO.§"
			c.equal(to, c.expect(0, c.message(subject, "")).Config["description"])
			c.equal("1", c.answers(subject, ""))
		}
	}
}

func (w *world) separatesBuckets(t *testing.T) {
	clients := w.sameName(t)
	for name, c := range clients {
		c.await("a bucket", func() error {
			_, err := c.js().CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: c.name, Replicas: w.site(name).size})
			return err
		})
	}
	for from, c := range clients {
		for to := range clients {
			c.expect(0, c.message("$JS."+to+".API.$KV.§."+from, to, "Nats-Msg-Id: "+from))
			js, err := jetstream.NewWithDomain(c.nc, to, jetstream.WithDefaultTimeout(attempt))
			c.must(err)
			c.await("the value in "+to, func() error {
				kv, err := js.KeyValue(t.Context(), c.name)
				if err != nil {
					return err
				}
				entry, err := kv.Get(t.Context(), from)
				if err != nil {
					return err
				}
				return c.differs(to, string(entry.Value()))
			})
		}
	}
	for _, c := range clients {
		c.equal("3", c.api("STREAM.INFO.KV_§", "").State.LastSeq)
	}
}

func (w *world) copiesBetweenDomains(t *testing.T) {
	clients := w.sameName(t)
	for name, c := range clients {
		c.create(w.replicas(name) + fmt.Sprintf(`,"subjects":["§.%s"]`, name))
		c.fill(5, name)
	}
	var mirrors, targets []*client
	for name, c := range clients {
		var sources []string
		for from, other := range clients {
			if from == name {
				continue
			}
			c.expect(0, c.message("$JS."+from+".API.INFO", ""))
			other.hears(c)
			origin := fmt.Sprintf(`{"name":%q,"external":{"api":"$JS.%s.API"}}`, c.name, from)
			mirror := c.sibling(from)
			mirror.create(w.replicas(name) + `,"subjects":null,"mirror":` + origin)
			mirrors, sources = append(mirrors, mirror), append(sources, origin)
		}
		target := c.sibling("all")
		target.create(w.replicas(name) + `,"subjects":null,"sources":[` + strings.Join(sources, ",") + "]")
		targets = append(targets, target)
	}
	for name, c := range clients {
		c.fill(5, name)
	}
	for _, mirror := range mirrors {
		mirror.holds(extent{messages: 10, first: 1, last: 10})
	}
	for _, target := range targets {
		target.holds(extent{messages: 20, first: 1, last: 20})
	}
}

func (w *world) consumesFromOutside(t *testing.T) {
	c := w.at(t, "shop")
	c.create(`"allow_direct":true`)
	c.fill(4, "a")
	c.current()
	for _, name := range []string{"hub", "till"} {
		other := c.via(w.site(name).servers[0])
		c.durable(name, "")
		w.pullsOnce(other, name, 1, 2)

		sub := harness.Subscribe(t, other.nc, c.expand("to.§.")+name, "")
		c.durable(name+"push", fmt.Sprintf(`"deliver_subject":%q`, sub.Subject))
		for i := range 4 {
			m := c.receive(sub)
			c.equal(fmt.Sprint("§.a ", i), m.Subject, string(m.Data))
			other.settle(delivery{Msg: m}, "+ACK")
		}
		c.stands(name+"push", position{delivered: 4, ackFloor: 4, unacked: 0, pending: 0})

		c.await("a get", func() error {
			_, err := other.nc.RequestMsg(c.message("$JS.shop.API.DIRECT.GET.§", `{"seq":1}`), attempt)
			return err
		})
		c.publish("b", `{}`)
		c.equal("1", other.answers("$JS.shop.API.DIRECT.GET.§.§.b", ""))
		c.api("STREAM.PURGE.§", `{"filter":"§.b"}`)
	}
}

// pullsOnce pulls single messages from a consumer in the domain shop. A request that arrives twice would skip a message.
func (w *world) pullsOnce(c *client, consumer string, seqs ...uint64) {
	c.Helper()
	for _, seq := range seqs {
		var m *nats.Msg
		c.await("a message", func() (err error) {
			if m, err = c.nc.RequestMsg(c.message("$JS.shop.API.CONSUMER.MSG.NEXT.§."+consumer, `{"batch":1,"expires":500000000}`),
				attempt); err == nil && m.Reply == "" {
				err = fmt.Errorf("status %v", m.Header)
			}
			return err
		})
		c.settle(delivery{Msg: m}, "+ACK")
		a := c.expect(0, c.message("$JS.shop.API.CONSUMER.INFO.§."+consumer, ""))
		c.equal(fmt.Sprint(seq, seq), a.Delivered.Stream, a.AckFloor.Stream)
	}
}

func (w *world) administersDomains(t *testing.T) {
	c := w.at(t, "shop")
	c.expect(10005, c.stream("CREATE", `"num_replicas":1,"placement":{"cluster":"hub"}`))
	admin := c.as("SYS", w.site("hub").servers[0])
	stepDowns := func(server int) int { return w.Servers[server].Log.Count("no longer the metadata leader") }
	leader := w.leadMeta(admin, "shop")
	before := stepDowns(leader)
	admin.expect(0, c.message("$JS.shop.API.META.LEADER.STEPDOWN", ""))
	c.await("another meta leader", func() error { return c.differs("true", stepDowns(leader) > before) })
	// The server n3 is in the domain hub.
	admin.expect(10005, c.message("$JS.shop.API.META.LEADER.STEPDOWN", `{"placement":{"preferred":"n3"}}`))
	c.as("SYS", 1).expect(10005, c.call("META.LEADER.STEPDOWN", `{"placement":{"preferred":"n3"}}`))
	admin.expect(10044, c.message("$JS.shop.API.SERVER.REMOVE", peer("n3")))
	c.as("SYS", 1).expect(10044, c.call("SERVER.REMOVE", peer("n3")))
	if !w.site("hub").reference {
		admin.expect(10044, c.call("SERVER.REMOVE", peer("n1")))
	}
}

func (w *world) migratesLeaders(t *testing.T) {
	c := w.at(t, "shop")
	c.create("")
	c.durable("C", "")
	c.fill(4, "a")
	outside := c.via(3)
	leaves := func(server int) {
		c.Helper()
		c.await("another leader", func() error { return c.differs("false", c.leader(theStream) == server) })
	}
	cut := func(servers ...int) {
		for _, i := range servers {
			w.uplinks[i].Move("")
		}
	}

	remotes := func() string { return fmt.Sprint(harness.Page(t, w.Servers[0], "/varz")["leaf"]) }
	before := remotes()
	c.lead(theStream, 0)
	cut(0)
	leaves(0)
	w.pullsOnce(outside, "C", 1)
	c.expect(10005, c.call("STREAM.LEADER.STEPDOWN.§", `{"placement":{"preferred":"n0"}}`))
	for range 3 {
		c.api("STREAM.LEADER.STEPDOWN.§", "")
		leaves(0)
	}
	w.uplinks[0].Lead(w.hubs[3])
	c.lead(theStream, 0)
	w.pullsOnce(outside, "C", 2)
	c.equal(before, remotes()) // a new link adds no rule

	// Without any link, the stream still has a leader for the clients of its own cluster.
	cut(0, 1, 2)
	c.fill(3, "a")
	w.uplinks[2].Lead(w.hubs[3])
	c.await("the only server with a link as the leader", func() error { return c.differs("2", c.leader(theStream)) })
	w.pullsOnce(outside, "C", 3)

	// A reload removes the remotes of one server, and gives those of another one a delay.
	shop := w.site("shop")
	w.Stop(1)
	shop.remote = `jetstream_cluster_migrate { leader_migrate_delay: "1h" }`
	w.Start(1)
	c.lead(theStream, 1)
	c.fill(3, "a")
	c.equal("1", c.leader(theStream))
	harness.Reload(t, w.Servers[0], "account: A, first", "disabled: true, account: A, first")
	c.lead(theStream, 0)

	w.uplinks[1].Lead(w.hubs[4])
	c.lead(theStream, 1)
	c.via(1).hears(outside)
	w.pullsOnce(outside, "C", 4)

	// After a delay that is short, the leader leaves.
	w.Stop(1)
	shop.remote = `jetstream_cluster_migrate { leader_migrate_delay: "300ms" }`
	w.Start(1)
	c.lead(theStream, 1)
	cut(1)
	leaves(1)
}

// A cluster of leaf nodes with the domain of its hub has no JetStream until the link is up.
func TestLeafClusterExtendsItsHub(t *testing.T) {
	t.Parallel()
	w := newWorld(t, &site{name: "hub", size: 2}, &site{name: "shop", size: 3, hub: "hub", accounts: "SYS A"})
	defer w.showLogs()
	for _, i := range w.site("shop").servers {
		w.uplinks[i].Lead("")
	}
	w.Start(w.site("shop").servers...)
	w.run("hub")
	hub, shop := w.at(t, "hub"), w.at(t, "shop")
	w.wantHome(hub, hub.create(`"num_replicas":2`), "hub")
	hub.expect(10005, shop.stream("CREATE", `"placement":{"cluster":"shop"}`))
	w.Servers[2].Await("JetStream waits for the hub")
	if a, err := shop.once(shop.stream("CREATE", ""), 2*attempt); err == nil {
		t.Fatalf("a leaf node without its hub answers %+v", a)
	}

	for k, i := range w.site("shop").servers {
		w.uplinks[i].Lead(w.hubs[k%2])
	}
	w.AwaitHealth(w.All()...)
	hub.await("all servers in the meta group", func() error { return hub.differs("5 1", w.meta(t, 0).Size, w.logged("has founded cluster")) })
	w.wantHome(shop, shop.create(""), "shop")
	shop.via(0).publish("a", "")
	hub.via(4).publish("a", "")

	// The three leaf nodes are a majority of the servers, and still elect no meta leader. Their stream goes on.
	w.Kill(0, 1)
	shop.await("no meta leader", func() error { return shop.differs("", w.meta(t, 2).Leader) })
	shop.publish("a", "")
	w.Kill(2)
	shop.via(3).publish("a", "")
	w.Start(0, 1, 2)
	w.AwaitHealth(w.All()...)
	shop.via(1).holds(extent{messages: 3, first: 1, last: 3})
	for _, i := range w.site("shop").servers {
		shop.equal("0", w.Servers[i].Log.Count("Self is new JetStream cluster metadata leader"))
	}
}

// pairOfSingles returns a single hub (n0) and a single leaf node (n1) with the system account bound.
func pairOfSingles(t *testing.T, hub, leaf string) *world {
	return newWorld(t, &site{name: "hub", size: 1, jetStream: hub},
		&site{name: "edge", size: 1, hub: "hub", accounts: "SYS A", jetStream: leaf})
}

func TestSingleLeafExtendsSingleHub(t *testing.T) {
	t.Parallel()
	w := pairOfSingles(t, "domain: one", "domain: one")
	defer w.showLogs()
	w.Start(0, 1)
	w.Servers[1].Await("JetStream has joined cluster")
	hub, edge := w.at(t, "hub"), w.at(t, "edge")
	hub.name, edge.name = "A", "B"
	for i, c := range []*client{hub, edge} {
		c.equal(fmt.Sprint("n", i), c.create(`"num_replicas":1`).Cluster.Leader)
		c.via(1-i).publish("a", "")
	}
	w.Stop(0, 1)
	w.run("edge", "hub")
	for _, c := range []*client{hub, edge} {
		c.names("$JS.one.API", "[A B]")
		c.holds(extent{messages: 1, first: 1, last: 1})
	}
	hub.equal("0", w.logged("JetStream restarts"))
}

// An extension restarts the JetStream of a single server.
func TestExtensionWaitsForMessagesInMemory(t *testing.T) {
	t.Parallel()
	for i, name := range []string{"hub", "edge"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := pairOfSingles(t, extending, extending)
			defer w.showLogs()
			w.site("edge").accounts = ""
			w.run("hub", "edge")
			c := w.at(t, name)
			w.at(t, "edge").sibling("file").create(`"num_replicas":1`) // without a stream, the leaf node would wait for its hub
			w.Stop(1)
			w.site("edge").accounts = "SYS A"
			w.uplinks[1].Lead("")
			w.Start(1)
			c = c.via(i)
			c.storage = "memory"
			c.create(`"num_replicas":1`)
			c.fill(3, "a")
			w.uplinks[1].Lead(w.hubs[0])
			w.Servers[i].Await("has messages in memory streams")
			c.holds(extent{messages: 3, first: 1, last: 3})

			c.deletes("STREAM.DELETE.§", "")
			w.Stop(1)
			w.Start(1)
			w.members(2)
		})
	}
}

// Servers that had streams of their own keep them, also under one name. Their logs say how to extend the domain.
func TestSingleServersWithStreamsStayApart(t *testing.T) {
	t.Parallel()
	const hint = ", extension_hint: will_extend"
	for name, c := range map[string]struct {
		hub, leaf string
		with      []int // the servers with a stream
		warning   string
	}{
		"one domain":             {"domain: one", "domain: one", []int{0, 1}, "set extension_hint: will_extend on both"},
		"an unknown hint":        {"domain: one, extension_hint: maybe", "domain: one" + hint, nil, "extension_hint: no_extend"},
		"no domain":              {"", "", nil, "set extension_hint: will_extend on both"},
		"a hint on the leaf":     {"domain: one", "domain: one" + hint, []int{0, 1}, "Set extension_hint: will_extend on the hub"},
		"a new leaf with a hint": {"domain: one", "domain: one" + hint, []int{0}, "Set extension_hint: will_extend on the hub"},
		"no_extend":              {"domain: one", "domain: one, extension_hint: NO_EXTEND", nil, "Give each server a domain of its own"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := pairOfSingles(t, "", "")
			defer w.showLogs()
			w.site("edge").accounts = ""
			w.run("hub", "edge")
			first := w.at(t, "hub")
			fill := func(i int) {
				own := first.via(i)
				own.create(fmt.Sprintf(`"num_replicas":1,"subjects":["§.%d"]`, i))
				own.fill(1+i, fmt.Sprint(i))
			}
			for _, i := range c.with {
				fill(i)
			}
			w.Stop(0, 1)
			w.site("hub").jetStream, w.site("edge").jetStream, w.site("edge").accounts = c.hub, c.leaf, "SYS A"
			w.Start(0, 1)
			for i, server := range w.Servers {
				server.Await("JetStream is not extended.*" + c.warning)
				if !slices.Contains(c.with, i) {
					fill(i)
				}
				first.via(i).holds(extent{messages: 1 + i, first: 1, last: 1 + i})
			}
			first.equal("0", w.logged("has founded cluster"))
		})
	}
}

// With the hint on both sides, two single servers bring their streams and consumers into one domain.
func TestSingleServersExtendWithTheirStreams(t *testing.T) {
	t.Parallel()
	w := pairOfSingles(t, "domain: one", "domain: one")
	defer w.showLogs()
	w.Start(0)
	w.uplinks[1].Lead("")
	w.Start(1)
	clients := []*client{w.at(t, "hub"), w.at(t, "edge")}
	for _, c := range clients {
		c.create(`"num_replicas":1`)
		c.fill(3, "a")
		c.durable("C", "")
		c.take("C", 1)
	}
	w.Stop(0, 1)
	for _, s := range w.sites {
		s.jetStream += ", extension_hint: will_extend"
	}
	w.uplinks[1].Lead(w.hubs[0])
	w.Start(0, 1)
	w.Servers[1].Await("JetStream has joined cluster")
	w.AwaitHealth(0, 1)
	for i, c := range clients {
		other := c.via(1 - i)
		other.holds(extent{messages: 3, first: 1, last: 3})
		other.equal(fmt.Sprint("[2] ", i), other.take("C", 1), other.leader(theStream))
	}
}

// An account without JetStream on one side uses the other side through default_js_domain.
func TestDefaultDomainOfAClusterWithoutJetStream(t *testing.T) {
	t.Parallel()
	w := newWorld(t, &site{name: "hub", size: 1, without: []int{0}},
		&site{name: "shop", size: 2, hub: "hub", accounts: "SYS A", jetStream: "domain: shop"})
	defer w.showLogs()
	plain := func(i int, config string) string {
		config = w.configure(i, config)
		if i == 0 {
			config = strings.Replace(config, "jetstream: enabled,", "", 1)
		}
		return config
	}
	w.Edit = plain
	w.run("hub", "shop")
	c := w.at(t, "hub")
	c.expect(0, c.message("$JS.shop.API.INFO", ""))
	if _, err := c.nc.Request("$JS.API.STREAM.NAMES", nil, attempt); err != nats.ErrNoResponders {
		t.Errorf("without a default domain: %v", err)
	}
	w.Stop(0)
	w.site("hub").config = "default_js_domain { A: shop }"
	w.Start(0)
	c.equal("shop", c.create(`"num_replicas":2`).Cluster.Name)
	c.publish("a", "")
	c.durable("C", "")
	c.equal("[1] 1", c.take("C", 1), c.answers("$JS.API.STREAM.NAMES", ""))
}

func (w *world) lendsJetStream(t *testing.T) {
	c := w.at(t, "shop").as("C", 1)
	c.await("the JetStream of the hub", func() error {
		var info struct{ Domain string }
		c.ask("$JS.API.INFO", "", &info, func() error { return nil })
		return c.differs("hub", info.Domain)
	})
	c.create(`"num_replicas":1`)
	c.publish("a", "")
	c.durable("C", "")
	c.equal("[1]", c.take("C", 1))
	c.as("C", w.site("hub").servers[0]).holds(extent{messages: 1, first: 1, last: 1})
}

// A nats-server takes a hub with its domain and system account for one that it extends. Both go on with their own streams.
func TestLeafOfNATSServerInTheSameDomain(t *testing.T) {
	t.Parallel()
	w := newWorld(t, &site{name: "hub", size: 1, jetStream: "domain: one"},
		&site{name: "edge", size: 1, hub: "hub", accounts: "SYS A", jetStream: "domain: one", reference: true})
	defer w.showLogs()
	w.run("hub", "edge")
	w.Servers[0].Await("JetStream is not extended.*Give each server a domain of its own")
	hub, edge := w.at(t, "hub"), w.at(t, "edge")
	hub.as("SYS", 0).hears(edge.as("SYS", 1))
	for _, c := range []*client{hub, edge} {
		c.create(`"num_replicas":1`)
		c.names("$JS.API", "[§]")
		c.equal("1", c.answers("$JS.API.STREAM.INFO.§", ""))
	}
}

// A leaf node that has waited for its hub in vain is a single server again, and answers the gets of the hub's clients.
func TestDeclinedLeafAnswersGets(t *testing.T) {
	t.Parallel()
	w := pairOfSingles(t, "domain: hub", "domain: edge, extension_hint: will_extend")
	defer w.showLogs()
	w.Start(0, 1)
	w.Servers[1].Await("JetStream restarts as a single server")
	c := w.at(t, "edge")
	c.create(`"num_replicas":1,"allow_direct":true`)
	c.publish("a", "")
	hub := c.via(0)
	c.await("a get", func() error {
		_, err := hub.nc.RequestMsg(c.message("$JS.edge.API.DIRECT.GET.§", `{"seq":1}`), attempt)
		return err
	})
}

// A hub stays a single server if it refuses the leaf node that wants to extend it.
func TestRefusedLeafLeavesItsHubSingle(t *testing.T) {
	t.Parallel()
	const both = "domain: one, extension_hint: will_extend"
	w := pairOfSingles(t, both, both)
	defer w.showLogs()
	w.Edit = func(i int, config string) string {
		config = w.configure(i, config)
		if i == 0 {
			config = strings.Replace(config, "leafnodes {", `leafnodes { min_version: "99.0.0",`, 1)
		}
		return config
	}
	w.site("edge").accounts = "SYS"
	w.Start(0, 1)
	w.Servers[1].Await("minimum version required")
	w.at(t, "hub").equal("0", w.Servers[0].Log.Count("JetStream restarts"))
}

// A cluster without JetStream that names the domain of its hub passes the requests for that domain to the hub.
func TestLeafClusterWithoutJetStreamReachesItsDomain(t *testing.T) {
	t.Parallel()
	w := newWorld(t, &site{name: "hub", size: 1, jetStream: "domain: hub"},
		&site{name: "shop", size: 2, hub: "hub", accounts: "A", without: []int{0, 1}, config: "jetstream { enabled: false, domain: hub }"})
	defer w.showLogs()
	w.Start(w.All()...)
	c := w.at(t, "shop")
	c.expect(0, c.message("$JS.hub.API.INFO", ""))
}

// A leaf node needs the permission for the subjects of raft to extend a domain.
func TestDeniedLeafDoesNotExtend(t *testing.T) {
	t.Parallel()
	w := pairOfSingles(t, "domain: one", "domain: one, extension_hint: will_extend")
	defer w.showLogs()
	w.Edit = func(i int, config string) string {
		return strings.Replace(w.configure(i, config), "user: SYS,", `permissions: {publish: {deny: "$NRG.>"}}, user: SYS,`, 1)
	}
	w.Start(0, 1)
	w.Servers[1].Await("JetStream is not extended.*lacks the permissions")
	c := w.at(t, "edge")
	c.create(`"num_replicas":1`)
	c.via(0).names("$JS.API", "[]")
	c.equal("0", w.logged("has founded cluster"))
}
