package leafnodes

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// attempt connects a leaf node, and returns the account that it belongs to, or why it is refused.
func attempt(t *testing.T, seat harness.Seat, hub *harness.Server, port, remote, top string) string {
	t.Helper()
	leaf := startLeaf(t, seat, "leaf", settings{remote: remote, leaf: top}, port)
	defer leaf.Stop()
	out := ""
	harness.Poll(t, "the leaf node is accepted or refused", func() bool {
		for _, l := range harness.Page(t, hub, "/leafz")["leafs"].([]any) {
			out = "in " + l.(map[string]any)["account"].(string)
		}
		if out == "" && leaf.Log.Count(`Authorization Violation`) > 0 {
			out = fmt.Sprint("refused, leaf nodes: ", harness.Page(t, hub, "/varz")["leafnodes"])
		}
		return out != ""
	})
	return out
}

// Leaf nodes log in like clients, or with users of their own. Their account is that of the user.
func TestLogins(t *testing.T) {
	t.Parallel()
	key, err := nkeys.CreateUser(nkeys.AlgEd25519)
	if err != nil {
		t.Fatal(err)
	}
	public, _ := key.PublicKey()
	seed, _ := key.Seed()
	const accounts = "accounts { A { users: [{user: a, password: x}] }, B { users: [{user: b, password: x}] } }\n"
	for name, hub := range map[string]settings{
		"accounts": {hub: accounts}, "no user": {hub: accounts + "no_auth_user: b"}, "token": {hub: "authorization { token: secret }"},
		"own users":   {hub: accounts, hubLeafNodes: "authorization { users: [{user: l, password: x, account: B}, {user: m, password: x}] }"},
		"own nkey":    {hub: accounts, hubLeafNodes: fmt.Sprintf("authorization { nkey: %s, account: A }", public)},
		"one for all": {hub: accounts, hubLeafNodes: "authorization { user: l, password: x, account: A }"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			want := ""
			for _, of := range seats[:2] { // other tests log in from one kind of server to the other
				server, port := startHub(t, of[0], hub)
				var out strings.Builder
				for _, remote := range []string{
					`url: "nats://HUB"`, `url: "nats://a:x@HUB"`, `url: "nats://a:y@HUB"`, `url: "nats://l:x@HUB"`, `url: "nats://secret@HUB"`,
					fmt.Sprintf("nkey: %s", seed),
				} {
					fmt.Fprintln(&out, strings.ReplaceAll(remote, string(seed), "seed"), attempt(t, of[1], server, port, remote, ""))
					harness.Poll(t, "the leaf node has left", func() bool { return harness.Page(t, server, "/varz")["leafnodes"] == 0.0 })
				}
				server.Stop()
				if want == "" {
					want = out.String()
				}
				if out.String() != want {
					t.Errorf("%v\n%s\ntwo reference servers\n%s", of, out.String(), want)
				}
			}
		})
	}
}

// With operators, a leaf node has a file with credentials, whatever ends its lines. A leaf node whose own account cannot be found tries
// again and again.
func TestCredentials(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	pair := func(create func(nkeys.Alg) (nkeys.KeyPair, error)) (nkeys.KeyPair, string) {
		key, err := create(nkeys.AlgEd25519)
		check(err)
		public, err := key.PublicKey()
		check(err)
		return key, public
	}
	operator, operatorName := pair(nkeys.CreateOperator)
	_, systemName := pair(nkeys.CreateAccount)
	_, accountName := pair(nkeys.CreateAccount)
	signing, signingName := pair(nkeys.CreateAccount)
	_, unknown := pair(nkeys.CreateAccount)
	user, userName := pair(nkeys.CreateUser)
	encode := func(c jwt.Claims, key nkeys.KeyPair) string {
		token, err := c.Encode(key)
		check(err)
		return token
	}
	a := jwt.NewAccountClaims(accountName)
	a.SigningKeys.Add(signingName)
	u := jwt.NewUserClaims(userName)
	u.IssuerAccount = accountName
	seed, err := user.Seed()
	check(err)
	creds, err := jwt.FormatUserConfig(encode(u, signing), seed)
	check(err)
	file := filepath.Join(t.TempDir(), "leaf.creds")
	check(os.WriteFile(file, []byte(strings.ReplaceAll(strings.ReplaceAll(string(creds), "\r", ""), "\n", "\r\n")), 0o600))
	trust := fmt.Sprintf("operator: %s\nsystem_account: %s\nresolver: MEMORY\nresolver_preload { %[2]s: %[3]s, %s: %s }\n",
		encode(jwt.NewOperatorClaims(operatorName), operator), systemName, encode(jwt.NewAccountClaims(systemName), operator), accountName,
		encode(a, operator))
	for _, of := range seats {
		t.Run(of[0].String()+"-"+of[1].String(), func(t *testing.T) {
			t.Parallel()
			hub, port := startHub(t, of[0], settings{hub: trust})
			if got := attempt(t, of[1], hub, port, fmt.Sprintf("credentials: %q", file), ""); got != "in "+accountName {
				t.Error(got)
			}
			lost := startLeaf(t, of[1], "lost", settings{remote: fmt.Sprintf("credentials: %q, account: %s", file, unknown), leaf: trust}, port)
			lost.AwaitCount(`Unable to lookup account "?`+unknown, 2)
		})
	}
}

// A leaf node learns the other servers of its hub, and goes there when the first one ends, but not to a server with another password, and
// not if it may not use what it has learned. No log has the password.
func TestHubServerLost(t *testing.T) {
	t.Parallel()
	compareMixes(t, func(t *testing.T, seat mix) string {
		guard := func(password string) string { return fmt.Sprintf("authorization { user: u, password: %s }", password) }
		a := open(t, seat(0), "a", plan{cluster: "H", gateway: true, leaf: guard("hidden")})
		open(t, seat(1), "far", plan{cluster: "F", gateway: true, to: []*site{a}, leaf: guard("hidden")})
		b := open(t, seat(0), "b", plan{cluster: "H", gateway: true, to: []*site{a}, leaf: guard("hidden")})
		c := open(t, seat(1), "c", plan{cluster: "H", gateway: true, to: []*site{a}, leaf: guard("other")})
		clients := clientsAt(t, []*site{a, b, c})
		settled(t, clients)
		follows := open(t, seat(2), "follows", plan{hubs: []string{a.remote("u:hidden@")}, top: "debug: true, trace: true"})
		waits := open(t, seat(2), "waits", plan{hubs: []string{a.remote("u:hidden@, ignore_discovered_servers: true")}})
		at := harness.Connect(t, follows.Server)
		harness.Heard(t, at, clients[1])
		harness.Heard(t, harness.Connect(t, waits.Server), clients[1])
		a.Stop()
		leafOf := func(s *site) (all []string) {
			for _, l := range harness.Page(t, s.Server, "/leafz")["leafs"].([]any) {
				all = append(all, l.(map[string]any)["name"].(string))
			}
			return all
		}
		harness.Poll(t, "the leaf node has moved", func() bool { return fmt.Sprint(leafOf(b)) == "[follows]" })
		harness.Heard(t, at, clients[2])
		harness.Poll(t, "the other leaf node tries in vain", func() bool { return waits.Log.Count(`Error trying to connect as leafnode`) > 0 })
		out := fmt.Sprintln(leafOf(b), leafOf(c))
		b.Stop()
		follows.Await(`Authorization Violation`)
		// The first server comes back at its port.
		text, err := os.ReadFile(a.ConfigFile())
		if err != nil {
			t.Fatal(err)
		}
		again := regexp.MustCompile(`leafnodes \{ listen: "[^"]*"`).ReplaceAllString(string(text), fmt.Sprintf("leafnodes { listen: %q", a.leaf))
		back := harness.Start(t, a.Seat, "-c", harness.File(t, "back", again))
		harness.Poll(t, "both leaf nodes are back", func() bool { return harness.Page(t, back, "/varz")["leafnodes"] == 2.0 })
		for _, s := range []*site{follows, waits} {
			if n := s.Log.Count(`hidden`); n > 0 {
				t.Errorf("%s logs the password: %s", s.name, s.Log.Tail(100))
			}
		}
		return out
	})
}

// The number of leaf nodes of an account has a limit, and a place that becomes free can be taken. Leaf nodes are connections, too.
func TestLeafLimit(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		hub, port := startHub(t, seat,
			settings{hub: "accounts { A { users: [{user: a, password: x}], limits { max_leafnodes: 2, max_conn: 3 } } }"})
		var leafs []*harness.Server
		for i := range 2 {
			leafs = append(leafs, startLeaf(t, seat, fmt.Sprint("leaf", i), settings{remote: `url: "nats://a:x@HUB"`}, port))
			harness.Poll(t, "the leaf node is there", func() bool { return harness.Page(t, hub, "/varz")["leafnodes"] == float64(i+1) })
		}
		client := harness.Connect(t, hub, nats.UserInfo("a", "x"))
		_, err := nats.Connect(hub.URL(), nats.UserInfo("a", "x"), nats.NoReconnect())
		client.Close()
		third := startLeaf(t, seat, "third", settings{remote: `url: "nats://a:x@HUB"`}, port)
		third.Await(`maximum account active connections exceeded`)
		leafs[0].Stop()
		harness.Heard(t, harness.Connect(t, third), harness.Connect(t, hub, nats.UserInfo("a", "x")))
		return fmt.Sprint(err)
	})
}

// Several remotes connect accounts with each other, each message once. A second server with the same name takes the place of the first.
func TestSeveralRemotes(t *testing.T) {
	t.Parallel()
	compare(t, settings{
		hub:    "accounts { H { users: [{user: h, password: x}] } }",
		remote: `url: "nats://h:x@HUB", account: A`, others: `, {url: "nats://h:x@HUB", account: C}`,
		leaf: "accounts { A { users: [{user: a, password: x}] }, B { users: [{user: b, password: x}] }, C { users: [{user: c, password: x}] } }",
	}, func(t *testing.T, p *pair) string {
		clients := []*nats.Conn{harness.Connect(t, p.hub, nats.UserInfo("h", "x"))}
		for _, user := range []string{"a", "b", "c"} {
			clients = append(clients, harness.Connect(t, p.leaf, nats.UserInfo(user, "x")))
		}
		hub := clients[0]
		crossed := func() { // all messages so far, also those that go over both links
			for _, nc := range []*nats.Conn{clients[1], clients[3]} {
				harness.Heard(t, nc, hub)
			}
			for _, nc := range []*nats.Conn{clients[1], clients[3]} {
				harness.Heard(t, hub, nc)
			}
		}
		var subs []*nats.Subscription
		for _, nc := range clients {
			subs = append(subs, harness.Subscribe(t, nc, "from.*", ""))
			harness.Flush(t, nc)
		}
		crossed()
		for i, from := range clients {
			if err := from.Publish(fmt.Sprint("from.", i), nil); err != nil {
				t.Fatal(err)
			}
			harness.Flush(t, from)
		}
		crossed()
		out := ""
		for _, sub := range subs {
			var got []string
			for n, _, _ := sub.Pending(); n > 0; n-- {
				m, err := sub.NextMsg(harness.Patience)
				if err != nil {
					t.Fatal(err)
				}
				got = append(got, m.Subject)
			}
			slices.Sort(got)
			out += fmt.Sprintln(got)
		}
		text, err := os.ReadFile(p.leaf.ConfigFile())
		if err != nil {
			t.Fatal(err)
		}
		twin := harness.Start(t, p.leaf.Seat, "-c", harness.File(t, "twin", string(text)))
		line := p.hub.Await(`Replacing connection from same server(.*)`)
		if p.hub.Seat == harness.Peregrine && !strings.Contains(line[1], "leaf\"") {
			t.Errorf("the line does not name the leaf node: %s", line[0])
		}
		p.leaf.Await(`Duplicate Remote LeafNode Connection`)
		return out + fmt.Sprint(p.hub.Log.Count(`Loop detected`)+twin.Log.Count(`Loop detected`))
	})
}

// A leaf node that is sent to a port for others says so, whatever the server tells others about its addresses.
func TestWrongPort(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		const text = "server_name: hub\n" + systemAccount + `
cluster { name: H, listen: "127.0.0.1:-1", no_advertise: HIDE }
gateway { name: H, listen: "127.0.0.1:-1" }
leafnodes { listen: "127.0.0.1:-1", no_advertise: HIDE }`
		for _, hide := range []string{"false", "true"} {
			hub := harness.Start(t, seat, "-c", harness.File(t, "hub", strings.ReplaceAll(text, "HIDE", hide)))
			for _, port := range []string{"client", "route", "gateways"} {
				leaf := startLeaf(t, seat, "leaf", settings{}, hub.Await(`Listening for ` + port + ` connections on (\S+)$`)[1])
				leaf.Await(`attempted to connect to wrong port`)
				leaf.Stop()
			}
			hub.Stop()
		}
	})
}
