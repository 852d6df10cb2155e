package secure

import (
	"bufio"
	"fmt"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"
	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
	"golang.org/x/crypto/ocsp"

	"peregrine/conformance/harness"
)

// guestKind is a kind of connection to the server A. It subscribes to news.*, and passes the payloads to guest.got.
type guestKind struct {
	name    string
	link    *linkKind // nil for a client
	connect func(g *guest)
}

var guestKinds = []guestKind{
	{"client", nil, func(g *guest) { g.subscribe(g.connect("tls://"+g.a.Addr, g.login("guest"), g.own)) }},
	{"WebSocket", nil, func(g *guest) { g.subscribe(g.connect(g.address(`websocket clients`), g.login("guest"), g.own)) }},
	{"MQTT", nil, (*guest).connectMQTT},
	{"HTTP", nil, (*guest).connectHTTP},
	{"leaf node", &linkKinds[2], func(g *guest) { g.connectServer("nats://" + g.address(`leafnode connections`)) }},
	{"WebSocket leaf node", &linkKinds[2], func(g *guest) { g.connectServer(g.address(`websocket clients`)) }},
	{"route", &linkKinds[0], func(g *guest) { g.connectServer("nats://" + g.address(`route connections`)) }},
	{"gateway", &linkKinds[1], func(g *guest) { g.connectServer("nats://" + g.address(`gateways connections`)) }},
}

// withdrawal takes access from the guest.
type withdrawal struct {
	name     string
	not      string // the kinds to which it does not apply
	operator bool
	narrows  bool           // the guest loses only news.secret
	prepare  func(g *guest) // changes the first configuration; may be nil
	apply    func(g *guest)
}

const (
	withoutUsers = "route, gateway"
	clientKinds  = "client, WebSocket, MQTT, HTTP"
	allButLeaves = clientKinds + ", " + withoutUsers
)

// leafUsers gives leaf nodes users of their own.
func leafUsers(g *guest) {
	g.replace("authorization { timeout: 50 } }", `authorization { timeout: 50, users: [
		{ user: "guest", password: "old", account: A }, { user: bystander, password: p } ] } }`)
}

var withdrawals = []withdrawal{
	{name: "a removed user", apply: func(g *guest) { g.replace("user: guest", "user: successor") }},
	{name: "a changed password", apply: func(g *guest) { g.replace("password: old", "password: new") }},
	{name: "a changed permission", not: "gateway", narrows: true, apply: func(g *guest) { g.replace("unused.a", "news.secret") }},
	{name: "another account", not: withoutUsers, apply: func(g *guest) {
		g.replace("B { users: [] }", "B { jetstream: true, users: [ { user: guest, password: old } ] }",
			"user: guest, password: old,", "user: x,")
	}},
	{name: "a changed ca_file", apply: func(g *guest) { g.trust(g.bundle, g.home) }},
	{name: "a changed ca_file of the server that dials", not: clientKinds, apply: func(g *guest) {
		g.trust(g.peerBundle, g.abroad)
		g.peer.reload(g.peerConfig)
	}},
	{name: "a removed user of leafnodes", not: allButLeaves, prepare: leafUsers, apply: func(g *guest) { g.replace(`"guest"`, "successor") }},
	{name: "a changed password in leafnodes", not: allButLeaves, prepare: leafUsers, apply: func(g *guest) { g.replace(`"old"`, "new") }},
	{name: "another account in leafnodes", not: allButLeaves, prepare: leafUsers, apply: func(g *guest) {
		g.replace("account: A", "account: B")
	}},
	{name: "the first users of leafnodes", not: allButLeaves, apply: func(g *guest) {
		leafUsers(g)
		g.replace(`"guest"`, "successor")
	}},
	{name: "a removed ca_file", apply: func(g *guest) {
		pins := fmt.Sprintf("pinned_certs: [%q]", g.own.pin())
		g.config = regexp.MustCompile(`ca_file: "[^"]*"`).ReplaceAllLiteralString(g.config, pins)
	}},
	{name: "another authority of the same name", apply: func(g *guest) { g.trust(g.bundle, g.home, newAuthority(g.t, "abroad")) }},
	{name: "a revoked certificate", not: withoutUsers, prepare: func(g *guest) { g.replace("verify: true", "verify: true, ocsp_peer: true") },
		apply: func(g *guest) { g.responder.say(g.responder.state(ocsp.Revoked)) }},
	{name: "a revocation", not: withoutUsers, operator: true, apply: func(g *guest) {
		g.reissue(func(c *jwt.AccountClaims) { c.RevokeAt(g.userKey, time.Now().Add(time.Hour)) })
	}},
	{name: "changed default permissions", not: withoutUsers, operator: true, narrows: true, apply: func(g *guest) {
		g.reissue(func(c *jwt.AccountClaims) { c.DefaultPermissions.Sub.Deny.Add("news.secret") })
	}},
}

// Each kind of connection outlives a reload that withdraws nothing, and loses its access with each withdrawal.
func TestWithdrawals(t *testing.T) {
	t.Parallel()
	for _, kind := range guestKinds {
		for _, w := range withdrawals {
			if slices.Contains(strings.Split(w.not, ", "), kind.name) {
				continue
			}
			t.Run(kind.name+"/"+w.name, func(t *testing.T) {
				t.Parallel()
				g := newGuest(t, kind, w)
				kind.connect(g)
				g.await("before", "news.secret")
				before := g.connections()
				if len(before) == 0 {
					t.Fatal("the guest is not listed")
				}

				g.trust(g.bundle, g.abroad, newAuthority(t, "further"), g.home)
				if w.operator {
					g.reissue(func(c *jwt.AccountClaims) { c.Name = "renamed" })
				} else {
					g.replace("user: bystander", "user: other")
				}
				g.a.reload(g.config)
				g.await("unchanged", "news.secret")
				if now := g.connections(); slices.ContainsFunc(before, func(id string) bool { return !slices.Contains(now, id) }) {
					t.Fatalf("a reload that withdraws nothing has changed the connections from %v to %v", before, now)
				}

				before = g.connections()
				w.apply(g)
				g.a.reload(g.config)
				if w.narrows {
					check(t, g.publisher.Publish("news.secret", []byte("leak")))
					g.await("narrowed", "news.open")
					return
				}
				harness.Poll(t, "the guest's connections end", func() bool {
					return !slices.ContainsFunc(g.connections(), func(id string) bool { return slices.Contains(before, id) })
				})
			})
		}
	}
}

// guest is a connection to the server A, with all that the test needs for it.
type guest struct {
	t         *testing.T
	kind      guestKind
	a, peer   *seat
	publisher *nats.Conn
	got       chan string

	config, peerConfig string
	bundle, peerBundle string     // the ca_file of each server
	home, abroad       *authority // of the server A, and of the guest
	own                identity
	responder          *responder // of abroad

	// Only in operator mode.
	operator, account harness.Key
	claims            *jwt.AccountClaims
	accountJWT        string
	userKey, userJWT  string
	creds             string
}

func newGuest(t *testing.T, kind guestKind, w withdrawal) *guest {
	g := &guest{
		t: t, kind: kind, got: make(chan string, 10_000), home: newAuthority(t, "home"), abroad: newAuthority(t, "abroad"),
		bundle: t.TempDir() + "/ca.pem", peerBundle: t.TempDir() + "/ca.pem",
	}
	g.responder = newResponder(t, g.abroad)
	g.own = g.abroad.issue(t, "guest", g.responder.ask)
	g.trust(g.bundle, g.home, g.abroad)
	g.trust(g.peerBundle, g.home, g.abroad)
	server := g.home.issue(t, "server", nil)
	secure := block(&authority{file: g.bundle}, server, "verify: true")
	const listen = `listen: "127.0.0.1:-1"` + "\n"
	const linkLogin = "authorization { user: guest, password: old, timeout: 50 }\n"
	g.config = "server_name: A\n" + secure + "websocket {" + listen + secure + "}\n"
	switch kind.name {
	case "MQTT":
		g.config += "jetstream { store_dir: \"<folder>\" }\nmqtt {" + listen + secure + "}\n"
	case "HTTP":
		g.config += "peregrine { http_api {" + listen + secure + "} }\n"
	case "route":
		g.config += "cluster { name: c\n" + listen + secure + linkLogin + `permissions { export { deny: "unused.a" } } }` + "\n"
	case "gateway":
		g.config += "gateway { name: A\n" + listen + secure + linkLogin + "}\n"
	default:
		g.config += "leafnodes {" + listen + secure + "authorization { timeout: 50 } }\n"
	}
	if w.operator {
		g.config += g.operatorMode()
	} else {
		g.config += g.accounts()
	}
	if w.prepare != nil {
		w.prepare(g)
	}
	g.a = start(t, harness.Peregrine, g.config)
	g.publisher = g.connect("tls://"+g.a.Addr, g.login("publisher"), server)
	return g
}

func (g *guest) accounts() string {
	return fmt.Sprintf(`authorization { timeout: 50 }
		accounts {
			A { jetstream: %v, users: [ { user: publisher, password: p }, { user: bystander, password: p }
				{ user: guest, password: old, permissions { subscribe { deny: "unused.a" } } } ] }
			B { users: [] }
		}`, g.kind.name == "MQTT")
}

func (g *guest) operatorMode() string {
	g.operator = harness.NewKey(g.t, nkeys.PrefixByteOperator)
	g.account = harness.NewKey(g.t, nkeys.PrefixByteAccount)
	system, user := harness.NewKey(g.t, nkeys.PrefixByteAccount), harness.NewKey(g.t, nkeys.PrefixByteUser)
	g.claims = jwt.NewAccountClaims(g.account.ID)
	g.claims.Limits.DiskStorage = -1
	g.accountJWT = g.operator.Issue(g.claims)
	bearer := jwt.NewUserClaims(user.ID)
	bearer.BearerToken = true
	g.userKey = user.ID
	g.userJWT = g.account.Issue(bearer)
	seed, err := user.Seed()
	check(g.t, err)
	creds, err := jwt.FormatUserConfig(g.userJWT, seed)
	check(g.t, err)
	g.creds = harness.File(g.t, "guest.creds", string(creds))
	return fmt.Sprintf("authorization { timeout: 50 }\noperator: %q\nsystem_account: %s\nresolver: MEMORY\n"+
		"resolver_preload { %[2]s: %q, %s: %q }\n",
		g.operator.Issue(jwt.NewOperatorClaims(g.operator.ID)), system.ID, g.operator.Issue(jwt.NewAccountClaims(system.ID)),
		g.account.ID, g.accountJWT)
}

// replace changes the configuration for the next reload. Each pair of texts is a replacement.
func (g *guest) replace(pairs ...string) { g.config = strings.NewReplacer(pairs...).Replace(g.config) }

func (g *guest) reissue(change func(*jwt.AccountClaims)) {
	change(g.claims)
	token := g.operator.Issue(g.claims)
	g.replace(g.accountJWT, token)
	g.accountJWT = token
}

func (g *guest) trust(file string, all ...*authority) {
	var blocks [][]byte
	for _, a := range all {
		blocks = append(blocks, a.cert.Raw)
	}
	writePEM(g.t, file, "CERTIFICATE", blocks...)
}

func (g *guest) address(of string) string { return g.a.Await(`Listening for ` + of + ` on (\S+)`)[1] }

func (g *guest) login(user string) nats.Option {
	switch {
	case g.creds == "":
		return nats.UserInfo(user, map[string]string{"guest": "old", "publisher": "p"}[user])
	case user == "guest":
		return nats.UserCredentials(g.creds)
	}
	return g.account.NewUser()
}

func (g *guest) connect(url string, login nats.Option, id identity) *nats.Conn {
	nc, err := nats.Connect(url, login, nats.Secure(g.home.client(id)), nats.NoReconnect(), nats.Timeout(harness.Patience),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	check(g.t, err)
	g.t.Cleanup(nc.Close)
	return nc
}

func (g *guest) subscribe(nc *nats.Conn) {
	_, err := nc.Subscribe("news.*", func(m *nats.Msg) { g.got <- string(m.Data) })
	check(g.t, err)
}

func (g *guest) connectMQTT() {
	o := paho.NewClientOptions().AddBroker(g.address(`MQTT clients`)).SetProtocolVersion(4).SetAutoReconnect(false)
	o.SetTLSConfig(g.home.client(g.own)).SetUsername("guest").SetPassword("old").SetConnectTimeout(harness.Patience)
	if g.userJWT != "" {
		o.SetPassword(g.userJWT)
	}
	c := paho.NewClient(o)
	connected := c.Connect()
	connected.Wait()
	check(g.t, connected.Error())
	g.t.Cleanup(func() { c.Disconnect(0) })
	c.Subscribe("news/+", 0, func(_ paho.Client, m paho.Message) { g.got <- string(m.Payload()) })
}

func (g *guest) connectHTTP() {
	r, err := http.NewRequestWithContext(g.t.Context(), "GET", g.address(`HTTP requests`)+"/v1/nats/subjects/news.*?format=text", nil)
	check(g.t, err)
	r.SetBasicAuth("guest", "old")
	if g.userJWT != "" {
		r.Header.Set("Authorization", "Bearer "+g.userJWT)
	}
	response, err := (&http.Transport{TLSClientConfig: g.home.client(g.own), DisableKeepAlives: true}).RoundTrip(r)
	check(g.t, err)
	go func() {
		defer response.Body.Close()
		for lines := bufio.NewScanner(response.Body); lines.Scan(); {
			if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
				g.got <- data
			}
		}
	}()
}

// connectServer starts a server that dials A, and subscribes there.
func (g *guest) connectServer(url string) {
	more := block(&authority{file: g.peerBundle}, g.own)
	if g.creds == "" {
		url = strings.Replace(url, "://", "://guest:old@", 1)
	} else {
		more += fmt.Sprintf("credentials: %q", g.creds)
	}
	var login []nats.Option
	if g.kind.link.name == "leafnode" {
		more += "\nfirst_info_timeout: \"20s\""
	} else {
		g.peerConfig = g.accounts() + "\n"
		login = append(login, g.login("publisher"))
	}
	g.peerConfig += strings.Replace(fmt.Sprintf(g.kind.link.dial, "B", more, "URL"), "nats://URL", url, 1)
	g.peer = start(g.t, harness.Peregrine, g.peerConfig)
	g.subscribe(harness.Connect(g.t, g.peer.Server, login...))
}

// await publishes a payload until the guest has it. It fails if the guest gets the payload "leak".
func (g *guest) await(payload, subject string) {
	g.t.Helper()
	harness.Poll(g.t, "the guest gets "+payload, func() bool {
		check(g.t, g.publisher.Publish(subject, []byte(payload)))
		for len(g.got) > 0 {
			switch <-g.got {
			case payload:
				return true
			case "leak":
				g.t.Fatal("the guest has got a denied message")
			}
		}
		return false
	})
}

// connections returns the ids of the guest's connections at the server A, in both directions.
func (g *guest) connections() (ids []string) {
	if link := g.kind.link; link != nil {
		page := g.a.get(link.page)
		outbound, _ := page["outbound_gateways"].(map[string]any)
		if out, ok := outbound["B"].(map[string]any); ok {
			ids = append(ids, fmt.Sprint(out["connection"].(map[string]any)["cid"]))
		}
		return append(ids, strings.Fields(link.links(page)["B"])...)
	}
	for _, c := range g.a.connections("") {
		if user := c["authorized_user"]; user == "guest" || user == g.userKey {
			ids = append(ids, fmt.Sprint(c["cid"]))
		}
	}
	return ids
}

// A reload that turns on verify closes the clients without a certificate.
func TestReloadDemandsCertificates(t *testing.T) {
	t.Parallel()
	a := newAuthority(t, "authority")
	server := a.issue(t, "server", nil)
	s := start(t, harness.Peregrine, block(a, server))
	nobody := s.try("nobody", a.client(), "")
	s.reload(block(a, server, "verify: true"))
	if got := nobody.ping(); got != "closed" {
		t.Errorf("the client hears %s", got)
	}
}

// A certificate stays valid if ca_file has its root in place of its intermediate authority.
func TestReloadKeepsAnotherPathOfTrust(t *testing.T) {
	t.Parallel()
	root := newAuthority(t, "root")
	middle := root.under(t, "middle")
	server := root.issue(t, "server", nil)
	s := start(t, harness.Peregrine, block(middle, server, "verify: true"))
	ann := s.try("ann", root.client(middle.issue(t, "ann", nil).behind(t, middle)), "")
	s.reload(block(root, server, "verify: true"))
	if got := ann.ping(); got != "PONG" {
		t.Errorf("the client hears %s", got)
	}
}

// The servers of a cluster change the password of their routes one after the other. The seed has announced C to B, so B has dialled
// it. C is cut off until it has the new password, too.
func TestRollingChangeOfRoutePassword(t *testing.T) {
	t.Parallel()
	const login = "authorization { user: r, password: one, timeout: 50 }"
	kind := linkKinds[0]
	seed := start(t, harness.Peregrine, fmt.Sprintf(kind.listen, login))
	servers := map[string]*seat{"A": seed}
	expect := func(server string, others ...string) {
		t.Helper()
		(&parts{t: t, kind: kind, a: servers[server]}).await(others...)
	}
	change := func(server string) {
		text, err := os.ReadFile(servers[server].file)
		check(t, err)
		servers[server].reload(regexp.MustCompile(`\bone\b`).ReplaceAllString(string(text), "two"))
	}
	for _, name := range []string{"B", "C"} {
		others := slices.Collect(maps.Keys(servers))
		servers[name] = start(t, harness.Peregrine, fmt.Sprintf(kind.dial, name, login, "r:one@"+seed.Await(kind.listening)[1]))
		expect(name, others...)
	}
	change("B")
	change("A")
	expect("B", "A")
	expect("C")
	change("C")
	expect("A", "B", "C")
	expect("B", "A", "C")
}

// The servers A1 and A2 have discovered the cluster B, whose only server has dialled A1. After a change of their password, neither
// has a link to B, until B has logged in with that password.
func TestChangeOfGatewayPasswordInCluster(t *testing.T) {
	t.Parallel()
	const login = "authorization { user: g, password: one, timeout: 50 }"
	const member = "server_name: %s\ngateway { name: A, listen: \"127.0.0.1:-1\"\n" + login + "}\ncluster { listen: \"127.0.0.1:-1\"\n%s }"
	first := start(t, harness.Peregrine, fmt.Sprintf(member, "A1", ""))
	// B stays with A1, because A2 announces the address of A1.
	second := start(t, harness.Peregrine, strings.Replace(
		fmt.Sprintf(member, "A2", `routes: ["nats://`+first.Await(linkKinds[0].listening)[1]+`"]`),
		"name: A,", fmt.Sprintf("name: A, advertise: %q,", first.Await(linkKinds[1].listening)[1]), 1))
	b := start(t, harness.Peregrine, fmt.Sprintf(linkKinds[1].dial, "B", login, first.Await(linkKinds[1].listening)[1]))
	expect := func(linked bool) {
		t.Helper()
		for _, s := range []*seat{first, second} {
			harness.Poll(t, fmt.Sprint("a link to B: ", linked), func() bool {
				outbound, _ := s.get("/gatewayz")["outbound_gateways"].(map[string]any)
				return (outbound["B"] != nil) == linked
			})
		}
	}
	expect(true)
	harness.Reload(t, first.Server, "password: one", "password: two")
	harness.Reload(t, second.Server, "password: one", "password: two")
	expect(false)
	harness.Reload(t, b.Server, "password: one", "password: two")
	expect(true)
}

// A reload that would admit every leaf node is rejected.
func TestReloadKeepsLastLeafUser(t *testing.T) {
	t.Parallel()
	for _, more := range []string{"", "\nsystem_account: SYS, accounts { SYS { users: [{user: admin, password: p}] } }"} {
		for _, c := range []struct{ before, after string }{
			{"authorization { user: u, password: p }", ""},
			{"authorization { users: [{user: u, password: p}] }", ""},
			{"authorization { users: [{user: u, password: p}] }", "authorization { timeout: 2 }"},
		} {
			s := start(t, harness.Peregrine, fmt.Sprintf(linkKinds[2].listen, c.before)+more)
			s.reload(fmt.Sprintf(linkKinds[2].listen, c.after) + more)
			s.Await("without its last user")
		}
	}
}
