package httpauth

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

const twoAccounts = `accounts {
	A { jetstream: true, exports: [ { stream: "open.shared" } ], users: [
		{ user: admin, password: p }
		{ user: narrow, password: p, permissions: { publish: "open.*", subscribe: "open.*" } }
		{ user: wide, password: p, permissions: { publish: { deny: "*.secret" }, subscribe: { deny: "*.secret" } } }
		{ user: leaf, password: p, allowed_connection_types: [LEAFNODE] }
	] }
	B { jetstream: true, imports: [ { stream: { account: A, subject: "open.shared" } } ], users: [ { user: other, password: p } ] }
}
`

func as(user string) login { return login{user: user, password: "p"} }

// until returns the data up to "open.end", with blanks between them.
func until(t *testing.T, got <-chan string) string {
	t.Helper()
	var all []string
	for {
		select {
		case data, open := <-got:
			if !open || data == "open.end" {
				return strings.Join(all, " ")
			}
			all = append(all, data)
		case <-time.After(harness.Patience):
			t.Fatalf("no end after %q", all)
		}
	}
}

func TestWhoMayDoWhat(t *testing.T) {
	t.Parallel()
	start(t, onlyAPI+otherListeners+twoAccounts).eachProtocol(func(s *site, d protocol) {
		t := s.t
		admin, other := s.connect(nats.UserInfo("admin", "p")), s.connect(nats.UserInfo("other", "p"))
		seen := subscribe(t, admin, "*.*")
		for _, c := range []struct {
			who     login
			subject string
			err     error
			arrives bool
		}{
			{as("narrow"), "open.a", nil, true},
			{as("narrow"), "private.a", nil, false},
			{as("wide"), "open.secret", nil, false},
			{as("other"), "open.a", nil, false},
			{as("leaf"), "open.a", errLogin, false},
			{login{user: "admin", password: "wrong"}, "open.a", errLogin, false},
			{login{token: "p"}, "open.a", errLogin, false},
			{as("wide"), "private.a", nil, true},
		} {
			what := fmt.Sprint(c.who, " publishes ", c.subject)
			same(t, what, d.publish(s, c.who, c.subject, what), c.err)
			if c.arrives {
				same(t, "the next message", string(next(t, seen).Data), what)
			}
		}
		for _, c := range []struct {
			who, filter string
			err         error
			gets        string
		}{
			{"narrow", "open.*", nil, "open.a open.secret open.shared"},
			{"narrow", "private.a", errDenied, ""},
			{"narrow", "*.*", errDenied, ""},
			{"wide", "open.secret", errDenied, ""},
			{"wide", "*.*", nil, "open.a private.a open.shared"},
			{"other", "*.*", nil, "open.shared"},
			{"leaf", "open.*", errLogin, ""},
		} {
			got, err := d.subscribe(s, as(c.who), c.filter)
			same(t, c.who+" subscribes to "+c.filter, err, c.err)
			if err != nil {
				continue
			}
			for _, subject := range []string{"open.a", "open.secret", "private.a", "open.shared"} {
				harness.Must(t, admin.Publish(subject, []byte(subject)))
			}
			harness.Must(t, admin.Publish("open.shared", []byte("open.end")))
			same(t, c.who+" gets on "+c.filter, until(t, got), c.gets)
		}
		other.Close()
	})
}

// subscribeAll subscribes through each protocol.
func (s *site) subscribeAll(l login, filter string) map[string]<-chan string {
	s.t.Helper()
	all := make(map[string]<-chan string)
	for name, d := range protocols {
		got, err := d.subscribe(s, l, filter)
		all[name] = got
		if err != nil {
			s.t.Fatalf("%s: %v", name, err)
		}
	}
	return all
}

// awaitEnds waits until the server has closed the connections, and checks that the login works no more.
func (s *site) awaitEnds(l login, all map[string]<-chan string) {
	s.t.Helper()
	for name, got := range all {
		same(s.t, name+" gets", until(s.t, got), "")
		same(s.t, name+" publishes", protocols[name].publish(s, l, "open.a", ""), errLogin)
	}
}

func TestReloadReachesOpenSubscriptions(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+otherListeners+twoAccounts)
	admin := s.connect(nats.UserInfo("admin", "p"))
	removed, narrowed := s.subscribeAll(as("narrow"), "open.x"), s.subscribeAll(as("wide"), "open.*")
	s.want(204, "PUT "+subjects+"open.early", "open.end", as("narrow").header()) // leaves a shared session
	for _, got := range narrowed {
		until(t, got)
	}

	harness.Reload(t, s.Server, "user: narrow, password: p", "user: narrow, password: q")
	s.awaitEnds(as("narrow"), removed)
	harness.Reload(t, s.Server, `subscribe: { deny: "*.secret" }`, `subscribe: { deny: "open.a" }`)
	for _, subject := range []string{"open.a", "open.b", "open.end"} {
		harness.Must(t, admin.Publish(subject, []byte(subject)))
	}
	for name, got := range narrowed {
		same(t, name, until(t, got), "open.b")
	}
}

func TestEventsOfARemovedUserGetAnEnd(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+twoAccounts)
	e := s.listen(subjects+"open.a", as("narrow").header())
	harness.Reload(t, s.Server, "user: narrow,", "user: renamed,")
	last := e.next()
	contains(t, last.name+last.data, "end", `"code":401`)
}

func TestUsersOfAnOperatorAreRevokedAndExpire(t *testing.T) {
	t.Parallel()
	operator, system, account := harness.NewKey(t, nkeys.PrefixByteOperator), harness.NewKey(t, nkeys.PrefixByteAccount),
		harness.NewKey(t, nkeys.PrefixByteAccount)
	claims := jwt.NewAccountClaims(account.ID)
	claims.Limits.DiskStorage, claims.Limits.MemoryStorage = -1, -1
	accountJWT := operator.Issue(claims)
	s := start(t, onlyAPI+otherListeners+
		fmt.Sprintf("operator: %q\nsystem_account: %s\nresolver: MEMORY\nresolver_preload { %s: %q, %s: %q }\nauthorization { timeout: 50 }",
			operator.Issue(jwt.NewOperatorClaims(operator.ID)), system.ID, system.ID, operator.Issue(jwt.NewAccountClaims(system.ID)), account.ID,
			accountJWT))
	user := func(change func(*jwt.UserClaims)) (login, string) {
		c := jwt.NewUserClaims(harness.NewKey(t, nkeys.PrefixByteUser).ID)
		c.BearerToken = true
		change(c)
		return login{jwt: account.Issue(c)}, c.Subject
	}
	unsigned, _ := user(func(c *jwt.UserClaims) { c.BearerToken = false })
	s.want(401, "PUT "+subjects+"a", "", unsigned.header())
	standard, _ := user(func(c *jwt.UserClaims) { c.AllowedConnectionTypes.Add(jwt.ConnectionTypeStandard) })
	s.want(401, "PUT "+subjects+"a", "", standard.header())
	web, _ := user(func(c *jwt.UserClaims) { c.AllowedConnectionTypes.Add(jwt.ConnectionTypeWebsocket) })
	s.want(204, "PUT "+subjects+"a", "", web.header())

	revoked, id := user(func(*jwt.UserClaims) {})
	open := s.subscribeAll(revoked, "open.*")
	e := s.listen(subjects+"a", revoked.header())
	claims.Revoke(id)
	harness.Reload(t, s.Server, accountJWT, operator.Issue(claims))
	s.awaitEnds(revoked, open)
	last := e.next()
	contains(t, last.name+last.data, "end", `"code":401`)

	end := time.Now().Add(shortLife).Unix()
	expiring, _ := user(func(c *jwt.UserClaims) { c.Expires = end })
	open = s.subscribeAll(expiring, "open.*")
	harness.Poll(t, "the second after the end", func() bool { return time.Now().Unix() > end })
	s.awaitEnds(expiring, open)
}

// shortLife is long enough for four logins on a busy machine.
const shortLife = 12 * time.Second

func TestPathsOfStreamsAndBucketsNeedTheRightsOfTheAPI(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore+`accounts {
		A { jetstream: true, users: [
			{ user: admin, password: p }
			{ user: none, password: p, permissions: { publish: "s.*" } }
			{ user: deaf, password: p, permissions: { subscribe: "mine.>" } }
			{ user: reader, password: p, permissions: { publish: [
				"$JS.API.STREAM.INFO.*", "$JS.API.CONSUMER.CREATE.S.*.s.1", "$JS.API.DIRECT.GET.KV_b.$KV.b.open", "$JS.FC.>" ] } }
			{ user: writer, password: p, permissions: { publish: "$KV.b.open" } }
		] }
		B { jetstream: true, users: [ { user: other, password: p } ] }
	}`)
	js := jetStream(s.connect(nats.UserInfo("admin", "p")))
	harness.Value(js.CreateStream(t.Context(), streamS))
	kv := harness.Value(js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"}))
	harness.Value(kv.PutString(t.Context(), "open", "1"))
	harness.Value(kv.PutString(t.Context(), "secret", "2"))
	users := []string{"admin", "none", "deaf", "reader", "writer", "other"}
	for request, statuses := range map[string][6]int{
		"GET /v1/streams/S/messages":                   {200, 403, 403, 403, 403, 404},
		"GET /v1/streams/S/messages?filter=s.1":        {200, 403, 403, 200, 403, 404},
		"GET /v1/streams/S/messages?filter=s.*":        {200, 403, 403, 403, 403, 404},
		"GET /v1/streams/S/messages?inbox_prefix=mine": {200, 403, 200, 403, 403, 404},
		"GET /v1/kv/b/open":                            {200, 403, 403, 200, 403, 404},
		"GET /v1/kv/b/secret":                          {200, 403, 403, 403, 403, 404},
		"GET /v1/kv/b/secret?inbox_prefix=mine":        {200, 403, 200, 403, 403, 404},
		"PUT /v1/kv/b/open":                            {204, 403, 403, 403, 204, 404},
		"DELETE /v1/kv/b/third":                        {204, 403, 403, 403, 403, 404},
		"GET /v1/kvm/buckets/b/keys":                   {200, 403, 403, 403, 403, 404},
		"GET /v1/kvm/buckets/b/watch":                  {200, 403, 403, 403, 403, 404},
	} {
		for i, user := range users {
			same(t, user+": "+request, s.do(request, "", as(user).header()).StatusCode, statuses[i])
		}
	}
}
