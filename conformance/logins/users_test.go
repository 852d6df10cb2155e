package logins

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
	"golang.org/x/crypto/bcrypt"

	"peregrine/conformance/harness"
)

// caller is what a connection presents.
type caller struct {
	name                         string
	user, pass, token, jwt, nkey string
	key, proxy                   *harness.Key // sign the nonce; nil: no signature
	cert                         string       // "" is a valid certificate of no user; noCertificate is none
	cookies                      bool         // the credentials are in cookies
	silent                       bool         // no CONNECT is sent
}

// population is the top level of a configuration, with the callers that try it.
type population struct {
	name    string
	text    string   // without the block authorization
	auth    string   // the inside of that block
	reload  []string // pairs of old and new text
	callers []caller
	service caller // the login of an auth callout service
}

func hashed(secret string) string {
	return string(harness.Value(bcrypt.GenerateFromPassword([]byte(secret), bcrypt.MinCost)))
}

// withPassword returns the callers for a user: only the name, a wrong secret and the right one.
func withPassword(user, pass string) []caller {
	return []caller{
		{name: user + "/name", user: user}, {name: user + "/wrong", user: user, pass: "wrong"},
		{name: user + "/right", user: user, pass: pass},
	}
}

func (k *keys) withKey(name string) []caller {
	key := k.user(name)
	return []caller{
		{name: name + "/name", nkey: key.ID}, {name: name + "/wrong", nkey: key.ID, key: k.user("stranger")},
		{name: name + "/right", nkey: key.ID, key: key},
	}
}

// anyCallers try every population. They include the logins that listeners may have of their own.
func (k *keys) anyCallers() []caller {
	return slices.Concat([]caller{
		{name: "nothing"}, {name: "no CONNECT", silent: true}, {name: "no certificate", cert: noCertificate},
		{name: "unknown", user: "unknown", pass: "secret"}, {name: "password alone", pass: "secret"},
		{name: "token/wrong", token: "wrong"}, {name: "untrusted proxy", proxy: k.user("stranger")},
		{name: "edge/certificate", cert: "edge"}, {name: "edge/certificate and name", cert: "edge", user: "CN=edge"},
		{name: "CN=edge/name", user: "CN=edge"},
	}, withPassword("edge", "edge-secret"), k.withKey("edge-key"))
}

// sharedSecrets returns the populations in which all clients have one secret, or none.
func (k *keys) sharedSecrets() (open, system, token, hashedToken, single, nameOnly, proxied population) {
	callers := slices.Concat(k.anyCallers(), withPassword("auth", "secret"), withPassword("door", "door-secret"), []caller{
		{name: "token/right", token: "secret"}, {name: "token/new", token: "renewed"}, {name: "token/door", token: "door-secret"},
		{name: "token/door with the service's name", token: "door-secret", user: "auth"}, {name: "auth/new", user: "auth", pass: "renewed"},
		{name: "token/cookie", token: "secret", cookies: true}, {name: "token/door's cookie", token: "door-secret", cookies: true},
		{name: "auth/proxy", user: "auth", pass: "secret", proxy: k.user("proxy")}, {name: "sys/right", user: "sys", pass: "secret"},
	})
	of := func(name, auth string, reload ...string) population {
		return population{name: name, auth: auth, reload: reload, callers: callers, service: caller{user: "auth", pass: "secret"}}
	}
	open = of("open", "# no login", "# no login", "token: renewed")
	system = of("system account", "", "password: secret }] }", "password: renewed }] }")
	system.text = "accounts { $SYS { users: [{ user: sys, password: secret }] } }"
	hash := hashed("secret")
	return open, system,
		of("token", "token: secret", "token: secret", "token: renewed"),
		of("hashed token", fmt.Sprintf("token: %q", hash), hash, hashed("renewed")),
		of("single user", "user: auth, password: secret", "password: secret", "password: renewed"),
		of("user without password", "user: auth # nothing", " # nothing", ", password: renewed"),
		of("proxy required", "user: auth, password: secret, proxy_required: true", "password: secret", "password: renewed")
}

var connectionTypes = []string{"STANDARD", "WEBSOCKET", "MQTT", "MQTT_WS", "LEAFNODE", "LEAFNODE_WS", "IN_PROCESS"}

// userTable returns a population with all kinds of users in the file.
func (k *keys) userTable() population {
	proxy := k.user("proxy")
	p := population{name: "users", service: caller{nkey: k.user("service").ID, key: k.user("service")}, callers: slices.Concat(
		k.anyCallers(), withPassword("plain", "secret"), withPassword("hashed", "secret"), withPassword("proxied", "secret"),
		withPassword("auth", "secret"), k.withKey("key"), k.withKey("proxied-key"), k.withKey("mqtt-key"), []caller{
			{name: "plain/cookies", user: "plain", pass: "secret", cookies: true}, {name: "plain/token", token: "secret"},
			{name: "proxied/proxy", user: "proxied", pass: "secret", proxy: proxy},
			{name: "proxied/untrusted proxy", user: "proxied", pass: "secret", proxy: k.user("stranger")},
			{name: "proxied-key/proxy", nkey: k.user("proxied-key").ID, key: k.user("proxied-key"), proxy: proxy},
			{name: "key/as a user name", user: k.user("key").ID}, {name: "plain/as a key", nkey: "plain"},
			{name: "guest/name", user: "guest"}, {name: "staff/name", user: "staff"},
			{name: "ann/name", user: "CN=ann"}, {name: "ann/wrong", user: "CN=ann", pass: "wrong"},
			{name: "ann/name in a cookie", user: "CN=ann", cookies: true},
			{name: "ann/name without certificate", user: "CN=ann", cert: noCertificate},
			{name: "ann/certificate", cert: "ann"}, {name: "ann/certificate and another name", cert: "ann", user: "plain"},
			{name: "ann/certificate and another login", cert: "ann", user: "plain", pass: "secret"},
			{name: "ann/certificate without CONNECT", cert: "ann", silent: true},
			{name: "bob/certificate", cert: "bob"},
			{name: "carl/certificate", cert: "carl"}, {name: "carl/password", user: "CN=carl", pass: "secret"},
			{name: "carl/both", cert: "carl", user: "CN=carl", pass: "secret"},
			{name: "dora/certificate", cert: "dora"}, {name: "dora/proxy", cert: "dora", proxy: proxy},
			{name: "changed/old", user: "changed", pass: "old"}, {name: "changed/new", user: "changed", pass: "renewed"},
			{name: "removed", user: "removed", pass: "secret"}, {name: "moved", user: "moved", pass: "secret"},
			{name: "narrowed", user: "narrowed", pass: "secret"}, {name: "later proxied", user: "later", pass: "secret"},
			{name: "issued with proxy_required", user: "unknown", pass: "proxy"}, {name: "issued for MQTT", user: "unknown", pass: "mqtt"},
		})}
	var typed strings.Builder
	for _, kind := range connectionTypes {
		// Whether a certificate can select a user without a password depends on the user's types.
		fmt.Fprintf(&typed, "{ user: only-%[1]s, password: secret, allowed_connection_types: [%[1]s] }\n", kind)
		fmt.Fprintf(&typed, "{ user: bare-%[1]s, allowed_connection_types: [%[1]s, IN_PROCESS, WEBSOCKET] }\n", kind)
		p.callers = append(p.callers, caller{name: "only " + kind, user: "only-" + kind, pass: "secret"},
			caller{name: "bare " + kind, user: "bare-" + kind})
	}
	p.text = fmt.Sprintf(`accounts {
		A { jetstream: on, users: [
			{ user: plain, password: secret }, { user: hashed, password: %q }, { user: staff, password: secret }
			{ user: proxied, password: secret, proxy_required: true }
			{ nkey: %s }, { nkey: %s, proxy_required: true }, { nkey: %s, allowed_connection_types: [MQTT] }
			{ user: "CN=bob" }, { user: "CN=carl", password: secret }, { user: "CN=dora", proxy_required: true }
			{ user: changed, password: old }, { user: removed, password: secret }, { user: moved, password: secret }
			{ user: narrowed, password: secret }, { user: later, password: secret }
			%s
		] }
		B { jetstream: on, users: [ { user: guest }, { user: "CN=ann" } ] }
		APP { jetstream: on }
		AUTH { jetstream: on, users: [ { nkey: %s }, { user: auth, password: secret } ] }
	}`, hashed("secret"), k.user("key").ID, k.user("proxied-key").ID, k.user("mqtt-key").ID, &typed, k.user("service").ID)
	p.reload = []string{
		"password: old", "password: renewed",
		", { user: removed, password: secret }, { user: moved, password: secret }", "",
		`{ user: "CN=ann" }`, `{ user: "CN=ann" }, { user: moved, password: secret }, { user: "bob@example.com" }`,
		"narrowed, password: secret", "narrowed, password: secret, allowed_connection_types: [MQTT, LEAFNODE]",
		"later, password: secret", "later, password: secret, proxy_required: true",
	}
	return p
}

// operatorMode returns a population whose users are JWTs. With callout, the account AUTH has a service, which needs a sentinel.
func (k *keys) operatorMode(sentinel, callout bool) population {
	operator := k.key(nkeys.PrefixByteOperator, "operator")
	p := population{name: "operator", callers: k.anyCallers()}
	define := func(name string, change func(c *jwt.AccountClaims)) string {
		c := jwt.NewAccountClaims(k.account(name).ID)
		c.Name = name
		if name != "SYS" {
			c.Limits.JetStreamLimits = jwt.JetStreamLimits{MemoryStorage: -1, DiskStorage: -1, Streams: -1, Consumer: -1}
		}
		change(c)
		return operator.Issue(c)
	}
	issue := func(user, signer string, change func(c *jwt.UserClaims)) string {
		c := jwt.NewUserClaims(k.user(user).ID)
		change(c)
		return k.account(signer).Issue(c)
	}
	bearer := func(name, signer string, change func(c *jwt.UserClaims)) string {
		token := issue(name, signer, func(c *jwt.UserClaims) { c.BearerToken = true; change(c) })
		p.callers = append(p.callers, caller{name: name, jwt: token})
		return token
	}
	same := func(*jwt.UserClaims) {}
	signed, cookie := issue("signed", "A", same), bearer("bearer", "A", same)
	p.callers = append(p.callers, caller{name: "signed/name", jwt: signed},
		caller{name: "signed/wrong", jwt: signed, key: k.user("stranger")},
		caller{name: "signed/right", jwt: signed, key: k.user("signed")}, caller{name: "bearer/cookie", jwt: cookie, cookies: true},
		caller{name: "signed/other nkey", jwt: signed, nkey: k.user("stranger").ID, key: k.user("stranger")},
		caller{name: "bearer/forged", jwt: cookie[:strings.LastIndex(cookie, ".")] + signed[strings.LastIndex(signed, "."):]},
		caller{name: "proxied/proxy", proxy: k.user("proxy"),
			jwt: bearer("proxied", "A", func(c *jwt.UserClaims) { c.ProxyRequired = true })})
	bearer("expired", "A", func(c *jwt.UserClaims) { c.Expires = 1 })
	bearer("not yet valid", "A", func(c *jwt.UserClaims) { c.NotBefore = 1 << 32 })
	bearer("other network", "A", func(c *jwt.UserClaims) { c.Src.Add("192.0.2.0/24") })
	bearer("unknown account", "unknown", same)
	bearer("unknown signer", "unknown", func(c *jwt.UserClaims) { c.IssuerAccount = k.account("A").ID })
	bearer("revoked", "A", same)
	bearer("later revoked", "A", same)
	bearer("later without bearers", "B", same)
	bearer("signing key", "signer", func(c *jwt.UserClaims) { c.IssuerAccount = k.account("A").ID })
	for _, kind := range append(connectionTypes, "OTHER") {
		bearer("only "+kind, "A", func(c *jwt.UserClaims) { c.AllowedConnectionTypes.Add(kind) })
	}
	p.callers = append(p.callers, caller{name: "scoped", jwt: issue("scoped", "scope", func(c *jwt.UserClaims) {
		c.SetScoped(true)
		c.IssuerAccount = k.account("A").ID
	})})
	scope := jwt.NewUserScope()
	scope.Key, scope.Template.BearerToken = k.account("scope").ID, true
	scope.Template.AllowedConnectionTypes = []string{"WEBSOCKET", "MQTT"}
	a := func(reloaded bool) string {
		return define("A", func(c *jwt.AccountClaims) {
			c.SigningKeys.AddScopedSigner(scope)
			c.Revocations = (jwt.RevocationList{k.user("revoked").ID: 1 << 32})
			if reloaded {
				c.Revocations[k.user("later revoked").ID] = 1 << 32
			} else {
				c.SigningKeys.Add(k.account("signer").ID)
			}
		})
	}
	plain := func(*jwt.AccountClaims) {}
	tokens := map[string]string{"A": a(false), "B": define("B", plain), "APP": define("APP", plain), "SYS": define("SYS", plain)}
	p.reload = []string{tokens["A"], a(true), tokens["B"], define("B", func(c *jwt.AccountClaims) { c.Limits.DisallowBearer = true })}
	tokens["AUTH"] = define("AUTH", func(c *jwt.AccountClaims) {
		if callout {
			c.Authorization.AuthUsers.Add(k.user("service").ID)
			c.Authorization.AllowedAccounts.Add(k.account("APP").ID)
		}
	})
	p.service = caller{jwt: issue("service", "AUTH", same), key: k.user("service")}
	guest := bearer("sentinel", "AUTH", same)
	p.callers = append(p.callers, caller{name: "sentinel/wrong", jwt: guest, user: "unknown", pass: "wrong"},
		caller{name: "issued with proxy_required", jwt: guest, user: "unknown", pass: "proxy"},
		caller{name: "issued for MQTT", jwt: guest, user: "unknown", pass: "mqtt"})
	p.text = fmt.Sprintf("operator: %s\nsystem_account: %s\nresolver: MEMORY\nresolver_preload {\n",
		operator.Issue(jwt.NewOperatorClaims(operator.ID)), k.account("SYS").ID)
	for name, token := range tokens {
		p.text += fmt.Sprintf("%s: %s\n", k.account(name).ID, token)
	}
	p.text += "}\n"
	if sentinel {
		p.name, p.text = p.name+" with sentinel", p.text+"default_sentinel: "+guest
	}
	return p
}

// otherServers returns the callers for routes and gateways. Clients have another login.
func (k *keys) otherServers() population {
	peer := withPassword("peer", "link-secret")
	return population{name: "servers", auth: "user: client, password: secret", callers: slices.Concat(peer, []caller{
		{name: "nothing"}, {name: "password alone", pass: "link-secret"}, {name: "token", token: "link-secret"},
		{name: "other name", user: "unknown", pass: "link-secret"}, {name: "login of clients", user: "client", pass: "secret"},
		{name: "peer/new", user: "peer", pass: "renewed"}, {name: "no certificate", cert: noCertificate, user: "peer", pass: "link-secret"},
		{name: "peer/certificate", cert: "peer"}, {name: "other certificate", cert: "ann"},
		{name: "name of the certificate", user: "CN=peer"},
	})}
}
