package leafnodes

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// underOperator returns the keys of a configuration with an operator and one account, but no system account.
func underOperator(t *testing.T) (top string, app harness.Key) {
	operator, app := harness.NewKey(t, nkeys.PrefixByteOperator), harness.NewKey(t, nkeys.PrefixByteAccount)
	return fmt.Sprintf("operator: %s\nresolver: MEMORY\nresolver_preload { %s: %s }\n",
		operator.Issue(jwt.NewOperatorClaims(operator.ID)), app.ID, operator.Issue(jwt.NewAccountClaims(app.ID))), app
}

// A remote connects although no client has used its account yet.
func TestRemoteFetchesItsAccount(t *testing.T) {
	t.Parallel()
	top, app := underOperator(t)
	compare(t, settings{leaf: top, remote: "account: " + app.ID}, func(t *testing.T, p *pair) string {
		harness.Poll(t, "the link is there", func() bool { return harness.Page(t, p.leaf, "/varz")["leafnodes"] == 1.0 })
		return ""
	})
}

// Without a system account, the servers have a route for $SYS, but no services.
// An account that no client has used yet gets its own route, too.
func TestRoutesOfAccountsUnderAnOperator(t *testing.T) {
	t.Parallel()
	top, app := underOperator(t)
	compareMixes(t, func(t *testing.T, seat mix) string {
		start := func(i int, routes string) *harness.Server {
			return harness.Start(t, seat(i), "-c", harness.File(t, "server", fmt.Sprintf(
				"%shttp: \"127.0.0.1:-1\"\ncluster { name: C, listen: \"127.0.0.1:-1\", accounts: [%s], routes: [%s] }",
				top, app.ID, routes)))
		}
		one := start(0, "")
		two := start(1, fmt.Sprintf("%q", "nats://"+one.Await(`Listening for route connections on (\S+)$`)[1]))
		for _, s := range []*harness.Server{one, two} {
			harness.Poll(t, "a pool of three routes, and two more", func() bool { return harness.Page(t, s, "/varz")["routes"] == 5.0 })
		}
		_, err := harness.Connect(t, one, app.NewUser()).Request("$SYS.REQ.USER.INFO", nil, harness.Patience)
		return fmt.Sprint(harness.Page(t, one, "/varz")["system_account"], err)
	})
}

// Only its own server tells a client who it is. An account that imports the request about all accounts gets answers.
func TestImportsOfTheSystemAccountInACluster(t *testing.T) {
	t.Parallel()
	const top = `system_account: SYS
accounts {
  APP { users: [{user: app, password: x}], imports: [{service: {account: SYS, subject: "$SYS.REQ.ACCOUNT.PING.STATZ"}, to: all}] }
  SYS { users: [{user: sys, password: x}], exports: [{service: "$SYS.REQ.ACCOUNT.*.STATZ", response: stream}] }
}`
	compareMixes(t, func(t *testing.T, seat mix) string {
		one := open(t, seat(0), "one", plan{cluster: "C", top: top})
		sites := []*site{one, open(t, seat(1), "two", plan{cluster: "C", top: top, to: []*site{one}})}
		admins := clientsAt(t, sites, nats.UserInfo("sys", "x"))
		settled(t, admins)
		nc := harness.Connect(t, one.Server, nats.UserInfo("app", "x"))
		for range 50 { // the first answer counts
			m, err := nc.Request("$SYS.REQ.USER.INFO", nil, harness.Patience)
			var answer struct{ Data struct{ User string } }
			if err != nil || json.Unmarshal(m.Data, &answer) != nil || answer.Data.User != "app" {
				t.Fatalf("user %q: %v", answer.Data.User, err)
			}
		}
		answers := harness.Subscribe(t, admins[0], "answers", "")
		settled(t, admins)
		if err := admins[0].PublishRequest("$SYS.REQ.USER.APP.INFO", "answers", nil); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			settled(t, admins)
		}
		if n, _, _ := answers.Pending(); n > 1 {
			t.Errorf("%d servers have answered", n)
		}
		_, err := nc.Request("all", nil, harness.Patience)
		return fmt.Sprint(err)
	})
}

// counting lets the account APP ask for its number of subscribers.
const counting = `system_account: SYS
accounts {
  APP { users: [{user: app, password: x}], imports: [{service: {account: SYS, subject: "$SYS.DEBUG.SUBSCRIBERS"}}] }
  SYS { users: [{user: sys, password: x}], exports: [{service: "$SYS.DEBUG.SUBSCRIBERS"}] }
}`

// A leaf node in the system account does not count the subscribers of its hub once more.
func TestSubscribersOfAHubCountOnce(t *testing.T) {
	t.Parallel()
	compare(t, settings{
		hub: counting, leaf: counting, remote: `url: "nats://app:x@HUB", account: APP`, others: `, {url: "nats://sys:x@HUB", account: SYS}`,
	}, func(t *testing.T, p *pair) string {
		hub, leaf := harness.Connect(t, p.hub, nats.UserInfo("app", "x")), harness.Connect(t, p.leaf, nats.UserInfo("app", "x"))
		harness.Subscribe(t, hub, "a.b", "")
		harness.Heard(t, leaf, hub)
		admin := harness.Connect(t, p.leaf, nats.UserInfo("sys", "x"))
		counts := harness.Subscribe(t, admin, "counts", "")
		settled(t, []*nats.Conn{admin, harness.Connect(t, p.hub, nats.UserInfo("sys", "x"))})
		if err := admin.PublishRequest("$SYS.REQ.ACCOUNT.NSUBS", "counts", []byte(`{"acc":"APP","subject":"a.*"}`)); err != nil {
			t.Fatal(err)
		}
		sum := 0
		for range 2 { // both servers answer
			var n int
			if m, err := counts.NextMsg(harness.Patience); err != nil || json.Unmarshal(m.Data, &n) != nil {
				t.Fatal(err)
			}
			sum += n
		}
		return fmt.Sprint(sum)
	})
}

// Only the asker's server adds up the subscribers. Across a link, another one may know fewer servers, and so answer first.
func TestOneServerAddsUpSubscribers(t *testing.T) {
	t.Parallel()
	const subject = "$SYS.DEBUG.SUBSCRIBERS"
	compare(t, settings{
		hub: counting, leaf: counting, remote: `url: "nats://app:x@HUB", account: APP`, others: `, {url: "nats://sys:x@HUB", account: SYS}`,
	}, func(t *testing.T, p *pair) string {
		both := func(user string) []*nats.Conn {
			return []*nats.Conn{harness.Connect(t, p.hub, nats.UserInfo(user, "x")), harness.Connect(t, p.leaf, nats.UserInfo(user, "x"))}
		}
		apps, admins := both("app"), both("sys")
		settle := func() {
			settled(t, apps)
			settled(t, admins)
		}
		for who, nc := range map[string]*nats.Conn{"APP on the hub": apps[0], "SYS on the hub": admins[0], "SYS on the leaf node": admins[1]} {
			answers := harness.Subscribe(t, nc, nats.NewInbox(), "")
			settle()
			if err := nc.PublishRequest(subject, answers.Subject, []byte("a")); err != nil {
				t.Fatal(err)
			}
			if _, err := answers.NextMsg(harness.Patience); err != nil {
				t.Fatalf("%s: %v", who, err)
			}
			settle()
			for _, admin := range admins { // a server answers in order
				if _, err := admin.Request(subject, []byte("a"), harness.Patience); err != nil {
					t.Fatal(err)
				}
			}
			settle()
			if n, _, _ := answers.Pending(); n > 0 {
				t.Errorf("%s has got %d answers", who, 1+n)
			}
		}
		return ""
	})
}

// A server without a connection of the account does not tell its subscribers, so nobody waits half a second for it.
func TestCountOfSubscribersSkipsIdleServers(t *testing.T) {
	t.Parallel()
	one := open(t, harness.Peregrine, "one", plan{cluster: "C", top: counting})
	sites := []*site{one, open(t, harness.Peregrine, "two", plan{cluster: "C", top: counting, to: []*site{one}})}
	settled(t, clientsAt(t, sites, nats.UserInfo("sys", "x")))
	nc := harness.Connect(t, one.Server, nats.UserInfo("app", "x"))
	harness.Poll(t, "one answer comes sooner", func() bool {
		begun := time.Now()
		_, err := nc.Request("$SYS.DEBUG.SUBSCRIBERS", []byte("a"), harness.Patience)
		return err == nil && time.Since(begun) < 500*time.Millisecond
	})
}
