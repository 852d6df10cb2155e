package replicated

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

const extending = "domain: one, extension_hint: will_extend"

// sharesStreams checks that the first client, which is at the server of one site, and the second one, which is at another
// site, have one JetStream. A stream of the first site serves the second one, and then moves there with a large message.
func (w *world) sharesStreams(home, away *client, from, to string) {
	home.Helper()

	away.name = home.name
	const single = `"num_replicas":1,"allow_direct":true`
	w.wantHome(home, home.create(single), from)
	away.fill(2, "a")
	away.durable("C", "")
	away.equal("[1] 1", away.take("C", 1), away.answers("$JS.API.STREAM.INFO.§", ""))
	away.await("a direct get", func() error {
		_, err := away.nc.RequestMsg(away.call("DIRECT.GET.§", `{"seq":1}`), attempt)
		return err
	})
	large := strings.Repeat("0123456789", 90_000)
	home.publish("a", large)

	away.update(fmt.Sprintf(`%s,"placement":{"cluster":%q}`, single, to))
	away.restsIn(to)
	home.equal("4 [2] true", home.publish("a", "").Seq, home.take("C", 1), string(home.next("C").Data) == large)
	away.holds(extent{messages: 4, first: 1, last: 4})
}

// named gives a single server a cluster name, so that a placement can name its site.
func named(s *site) *site {
	s.config += fmt.Sprintf("\ncluster { name: %s }", s.name)
	return s
}

func (w *world) members(n int) {
	w.t.Helper()
	harness.Poll(w.t, fmt.Sprint(n, " servers in the meta group"), func() bool { return w.meta(w.t, 0).Size == n })
}

// A leaf node extends the domain of its hub over each kind of link, and again after the link was cut.
func TestExtensionOverEachTransport(t *testing.T) {
	t.Parallel()
	for name, link := range map[string][2]string{
		"TLS": {"tls"}, "WebSocket": {"ws"}, "WebSocket with TLS and compression": {"wss", "ws_compression: true"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, named(&site{name: "hub", size: 1, jetStream: extending}),
				named(&site{name: "edge", size: 1, hub: "hub", accounts: "SYS A", jetStream: extending, scheme: link[0], remote: link[1]}))
			defer w.showLogs()
			w.run("hub", "edge")
			w.members(2)
			w.sharesStreams(w.at(t, "edge"), w.at(t, "hub"), "edge", "hub")
			w.uplinks[1].Cut(0)
			w.Servers[1].AwaitCount("Extending JetStream domain", 2)
			w.sharesStreams(w.at(t, "hub"), w.at(t, "edge"), "hub", "edge")
		})
	}
}

// The leaf node of a leaf node extends the same domain, whichever of the three servers starts last.
func TestExtensionInADaisyChain(t *testing.T) {
	t.Parallel()
	for _, last := range []int{0, 1, 2} {
		t.Run(fmt.Sprint("n", last, " starts last"), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, named(&site{name: "hub", size: 1, jetStream: extending}),
				named(&site{name: "middle", size: 1, hub: "hub", accounts: "SYS A", jetStream: extending}),
				named(&site{name: "edge", size: 1, hub: "middle", accounts: "SYS A", jetStream: extending}))
			defer w.showLogs()
			w.Start(w.All(last)...)
			if last != 1 {
				w.Servers[1].Await("Leafnode connection created")
			}
			w.Start(last)
			w.members(3)
			w.AwaitHealth(w.All()...)
			at := func(site string) *client { return w.at(t, site) }
			w.sharesStreams(at("edge"), at("hub"), "edge", "hub")
			w.Kill(1)
			w.Start(1)
			w.AwaitHealth(w.All()...)
			w.sharesStreams(at("hub"), at("edge"), "hub", "edge")
			at("hub").equal("1", w.logged("has founded cluster"))
		})
	}
}

// The leaf node is connected to the only server of the hub without JetStream, and that server starts before the others.
func TestExtensionThroughAServerWithoutJetStream(t *testing.T) {
	t.Parallel()
	w := newWorld(t, &site{name: "hub", size: 3, without: []int{2}, jetStream: "domain: one"},
		named(&site{name: "edge", size: 1, hub: "hub", accounts: "SYS A", jetStream: extending}))
	defer w.showLogs()
	w.Edit = func(i int, config string) string {
		config = w.configure(i, config)
		if i == 2 {
			config += "jetstream { enabled: false, domain: one }\n"
		}
		return config
	}
	w.uplinks[3].Lead(w.hubs[2])
	w.Start(2, 3)
	w.Servers[3].Await("The hub cannot tell yet")
	w.Start(0, 1)
	w.members(3)
	w.AwaitHealth(0, 1, 3)
	at := func(site string) *client { return w.at(t, site) }
	w.sharesStreams(at("hub"), at("edge"), "hub", "edge")
	w.movesOverALeafLink(w.uplinks[3])

	w.Stop(w.All()...)
	w.Start(2, 3)
	w.Servers[3].Await("JetStream is not extended.*the hub runs no JetStream")
	w.Start(0, 1)
	w.AwaitHealth(0, 1, 3)
	w.sharesStreams(at("edge"), connect(t, w.Cluster, 2), "edge", "hub")
}

// movesOverALeafLink moves a stream from the hub (n0) to the leaf node (n3) and back. Both sides publish, and the link takes 100 ms.
func (w *world) movesOverALeafLink(link *harness.Wire) {
	defer link.Delay.Store(0)
	undisturbed(w.t, func() bool {
		c := w.at(w.t, "hub")
		c.create(`"num_replicas":1`)
		load := startTrafficEvery(10*time.Millisecond, c, 0, 3)
		link.Delay.Store(int64(50 * time.Millisecond))
		for _, to := range []string{"edge", "hub"} {
			load.flows()
			c.update(fmt.Sprintf(`"num_replicas":1,"placement":{"cluster":%q}`, to))
			c.restsIn(to)
		}
		link.Delay.Store(0)
		return load.verify()
	})
}

// restsIn waits until a stream with one replica has moved to a site.
func (c *client) restsIn(site string) {
	c.Helper()
	c.await("the stream in "+site, func() error {
		c.rests(1)
		return c.differs(site, c.info().Cluster.Name)
	})
}

// trust is an operator with a system account and an account with JetStream.
type trust struct {
	config string
	ids    map[string]string // of the accounts SYS and A
	creds  map[string]string // the file of a user in each account
}

func newTrust(t *testing.T) *trust {
	operator := harness.NewKey(t, nkeys.PrefixByteOperator)
	o, preload := &trust{ids: map[string]string{}, creds: map[string]string{}}, ""
	for _, name := range []string{"SYS", "A"} {
		account, user := harness.NewKey(t, nkeys.PrefixByteAccount), harness.NewKey(t, nkeys.PrefixByteUser)
		claims := jwt.NewAccountClaims(account.ID)
		if name == "A" {
			claims.Limits.JetStreamLimits = jwt.JetStreamLimits{DiskStorage: -1, MemoryStorage: -1, Streams: -1, Consumer: -1}
		}
		preload += fmt.Sprintf("%s: %s\n", account.ID, operator.Issue(claims))
		o.ids[name], o.creds[name] = account.ID, filepath.Join(t.TempDir(), name+".creds")
		seed, noSeed := user.Seed()
		creds, noCreds := jwt.FormatUserConfig(account.Issue(jwt.NewUserClaims(user.ID)), seed)
		if err := errors.Join(noSeed, noCreds, os.WriteFile(o.creds[name], creds, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	o.config = fmt.Sprintf("operator: %s\nsystem_account: %s\nresolver_preload { %s }\n", operator.Issue(jwt.NewOperatorClaims(operator.ID)),
		o.ids["SYS"], preload)
	return o
}

var remoteLogin = regexp.MustCompile(`nats://(\w+):x@([^"]+)", account: \w+`)

// Hub and leaf node trust one operator. The remotes log in with credentials, and each server has a resolver of its own.
func TestExtensionInOperatorMode(t *testing.T) {
	t.Parallel()
	w := newWorld(t, &site{name: "hub", size: 2, jetStream: "domain: one"},
		named(&site{name: "edge", size: 1, hub: "hub", accounts: "SYS A", jetStream: extending}))
	defer w.showLogs()
	o := newTrust(t)
	w.Edit = func(i int, config string) string {
		resolver := fmt.Sprintf("resolver { type: full, dir: %q }\n", w.Dir(i)+".jwt")
		config = strings.Replace(w.configure(i, config), siteAccounts, o.config+resolver, 1)
		return remoteLogin.ReplaceAllStringFunc(config, func(login string) string {
			m := remoteLogin.FindStringSubmatch(login)
			return fmt.Sprintf(`nats://%s", account: %s, credentials: %q`, m[2], o.ids[m[1]], o.creds[m[1]])
		})
	}
	w.run("hub", "edge")
	w.members(3)
	at := func(site string) *client {
		return probeWith(t, w.Cluster, nats.UserCredentials(o.creds["A"]), w.site(site).servers[0]).client
	}
	w.sharesStreams(at("edge"), at("hub"), "edge", "hub")
	w.sharesStreams(at("hub"), at("edge"), "hub", "edge")

	w.Stop(2)
	w.run("edge")
	hub, edge := at("hub"), at("edge")
	hub.await("a bucket on the leaf node", func() error {
		kv, err := hub.js().CreateKeyValue(t.Context(),
			jetstream.KeyValueConfig{Bucket: hub.name, Placement: &jetstream.Placement{Cluster: "edge"}})
		if err == nil {
			_, err = kv.PutString(t.Context(), "key", "value")
		}
		return err
	})
	edge.equal("3", edge.api("STREAM.NAMES", "").Total)
}

// Three clusters of three and three leaf nodes of their domain are twelve peers, and fewer when the leaf nodes are removed.
func TestTwelvePeers(t *testing.T) {
	t.Parallel()
	w := newWorld(t, &site{name: "a", size: 3, gateway: true}, &site{name: "b", size: 3, gateway: true},
		&site{name: "c", size: 3, gateway: true},
		&site{name: "shop", size: 3, hub: "b", accounts: "SYS A"})
	defer w.showLogs()
	w.Start(w.All()...)
	w.members(12)
	admin := w.at(t, "c").as("SYS", 6)
	w.Stop(w.site("shop").servers...)
	for k, i := range w.site("shop").servers {
		admin.order("SERVER.REMOVE", peer(fmt.Sprint("n", i)))
		w.members(11 - k)
	}
}
