package logins

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

const clusterName = "C"

// setting is a configuration.
type setting struct {
	population
	sampled bool // it also runs without SOAK
	ways    []way
	tls     map[string]string // by listener: verify or verify_and_map. The HTTP API has that of WebSocket
	inside  map[string]string // further text in the blocks of listeners; that of "client" is at the top level
	logins  map[string]string // the inside of their blocks authorization
	callout string            // the inside of the block auth_callout
	served  bool              // an auth callout service runs
}

// option is a named change of a setting.
type option struct {
	name  string
	apply func(s *setting)
}

func newSetting(p population, options ...option) *setting {
	s := &setting{population: p, ways: userWays, tls: map[string]string{}, inside: map[string]string{}, logins: map[string]string{}}
	for _, o := range options {
		if o.apply != nil {
			s.name += ", " + o.name
			o.apply(s)
		}
	}
	return s
}

func (s *setting) secure(w way) bool {
	if w == byHTTP {
		w = byWebSocket
	}
	return s.tls[w.listener] != ""
}

func mapping(listeners ...string) option {
	return option{"mapping at " + strings.Join(listeners, "+"), func(s *setting) {
		for _, l := range listeners {
			s.tls[l] = "verify_and_map"
		}
	}}
}

func verifying(listener string) option {
	return option{"verify at " + listener, func(s *setting) { s.tls[listener] = "verify" }}
}

func inside(name string, texts map[string]string) option {
	return option{name, func(s *setting) { maps.Copy(s.inside, texts) }}
}

func logins(name string, texts map[string]string) option {
	return option{name, func(s *setting) { maps.Copy(s.logins, texts) }}
}

// settings returns the table's configurations.
func (k *keys) settings() (all []*setting) {
	add := func(p population, options ...option) { all = append(all, newSetting(p, options...)) }
	callout := func(name, more string) option {
		return option{name, func(s *setting) {
			s.served = true
			s.callout = fmt.Sprintf("issuer: %s, auth_users: [auth, %s], %s", k.account("AUTH").ID, k.user("service").ID, more)
		}}
	}
	var none option
	asked, users := callout("callout", "account: AUTH"), k.userTable()
	staff := inside("no_auth_user", map[string]string{"client": "no_auth_user: staff"})
	guests := inside("guests at the doors", map[string]string{"websocket": "no_auth_user: guest", "mqtt": "no_auth_user: guest"})
	leafUser := logins("one leaf user", map[string]string{"leafnodes": "user: edge, password: edge-secret, account: B"})
	leafName := logins("one leaf name", map[string]string{"leafnodes": `user: "CN=edge", account: B`})
	leafKey := logins("one leaf key", map[string]string{"leafnodes": "account: B, nkey: " + k.user("edge-key").ID})
	leafList := logins("leaf users", map[string]string{
		"leafnodes": `users: [{ user: edge, password: edge-secret, account: B }, { user: "CN=edge", account: A }]`,
	})
	for _, service := range []option{none, asked} {
		for _, certificates := range [][]option{
			nil, {mapping("client")}, {mapping("websocket")}, {mapping("mqtt")}, {mapping("leafnodes")},
			{mapping("mqtt", "leafnodes"), verifying("websocket")}, {mapping("client", "websocket", "mqtt", "leafnodes")},
		} {
			add(users, append(certificates, service)...)
			add(users, append(certificates, staff, guests, service)...)
		}
		add(users, staff, service)
		add(users, guests, service)
		add(users, inside("nkey as no_auth_user", map[string]string{"client": "no_auth_user: " + k.user("key").ID}), service)
		optional := inside("optional TLS", map[string]string{"client": "allow_non_tls: true\nno_auth_user: guest"})
		add(users, mapping("client"), optional, service)
		for _, own := range []option{leafUser, leafKey, leafList} {
			add(users, own, staff, guests, service)
		}
		for _, own := range []option{leafName, leafList} {
			add(users, own, mapping("leafnodes"), verifying("websocket"), service)
		}
	}
	add(users, callout("callout for B", "account: AUTH, allowed_accounts: [B]"), staff, guests)
	add(users, callout("callout for A", "account: AUTH, allowed_accounts: [A]"), mapping("websocket"))
	add(users, leafList, mapping("client"))

	const doorToken, doorUser, edge = "token: door-secret", "user: door, password: door-secret", "user: edge, password: edge-secret"
	doors := []option{
		none,
		logins("token for websocket", map[string]string{"websocket": doorToken, "mqtt": doorUser}),
		logins("token for mqtt", map[string]string{"websocket": doorUser, "mqtt": doorToken, "leafnodes": edge}),
	}
	open, system, token, hashedToken, single, nameOnly, proxied := k.sharedSecrets()
	for _, door := range doors {
		for _, p := range []population{open, token, single, proxied} {
			add(p, door)
		}
		add(single, door, callout("callout", ""))
	}
	add(hashedToken)
	add(nameOnly, mapping("client"))
	add(system)
	add(system, logins("one leaf user", map[string]string{"leafnodes": edge}))
	add(system, inside("guests at the doors", map[string]string{"websocket": "no_auth_user: sys"}))

	cookie := inside("cookie", map[string]string{"websocket": "jwt_cookie: j"})
	add(k.operatorMode(false, false), cookie)
	add(k.operatorMode(true, false), mapping("websocket", "leafnodes"))
	add(k.operatorMode(false, false), logins("one leaf user", map[string]string{"leafnodes": edge + ", account: " + k.account("APP").ID}))
	add(k.operatorMode(false, false), doors[2])
	for _, sentinel := range []bool{false, true} {
		add(k.operatorMode(sentinel, true), cookie, option{"callout", func(s *setting) { s.served = true }})
	}

	links := func(name, login string, reload ...string) option {
		return option{name, func(s *setting) {
			s.ways, s.reload, s.logins["cluster"], s.logins["gateway"] = serverWays, reload, login, login
		}}
	}
	renew := func(old string) []string { // only routes can change their login
		return []string{old + " } } # cluster", "renewed } } # cluster"}
	}
	hash := fmt.Sprintf("%q", hashed("link-secret"))
	add(k.otherServers(), links("open", "", "password: secret", "password: renewed"))
	add(k.otherServers(), links("password", "user: peer, password: link-secret", renew("link-secret")...))
	add(k.otherServers(), links("hash", "user: peer, password: "+hash, renew(hash)...), verifying("gateway"))
	add(k.otherServers(), links("certificate", `user: "CN=peer"`, `"CN=peer" } } # cluster`, `"CN=ann" } } # cluster`),
		mapping("cluster", "gateway"))
	add(k.otherServers(), links("name", `user: "CN=peer"`, "password: secret", "password: renewed"), mapping("cluster"))

	for _, s := range all {
		s.sampled = slices.Contains(sample, s.name)
	}
	return all
}

// sample names the settings that always run.
var sample = []string{
	"users, mapping at client, no_auth_user, guests at the doors",
	"users, mapping at mqtt+leafnodes, verify at websocket, callout",
	"single user, token for mqtt, callout",
	"system account, one leaf user",
	"operator, one leaf user",
	"servers, password",
}

// file returns the configuration of a server. withHTTP adds the HTTP API.
func (s *site) file(store string, withHTTP bool) string {
	c := s.setting
	secure := func(listener string) string {
		if mode := c.tls[listener]; mode != "" {
			return fmt.Sprintf("tls { %s, %s: true }\n", s.keys.files, mode)
		} else if listener == "websocket" {
			return "no_tls: true\n"
		}
		return ""
	}
	block := func(listener, more string) string {
		return fmt.Sprintf("%s { listen: %q\n%s%s\n%s\nauthorization { timeout: 60\n%s } } # %[1]s\n",
			listener, s.address[listener], secure(listener), more, c.inside[listener], c.logins[listener])
	}
	text := fmt.Sprintf("server_name: S\nlisten: %q\nhttp: %q\nproxies { trusted: [{ key: %s }] }\n%s%s\n%s\n",
		s.address["client"], s.address["monitor"], s.keys.named["proxy"].ID, secure("client"), c.inside["client"], c.text)
	text += "ping_interval: \"1h\"\nwrite_deadline: \"1h\"\n" // callers that have logged in read nothing
	switch {
	case c.callout != "":
		text += fmt.Sprintf("authorization { timeout: 60\n%s\nauth_callout { %s } }\n", c.auth, c.callout)
	case !strings.Contains(c.text, "$SYS"): // with this block, such a file would close the global account
		text += fmt.Sprintf("authorization { timeout: 60\n%s\n}\n", c.auth)
	}
	if c.ways[0] != byClient {
		return text + block("cluster", "name: "+clusterName+", pool_size: -1") + block("gateway", "name: "+clusterName)
	}
	text += fmt.Sprintf("jetstream { store_dir: %q }\n", store) + block("mqtt", `js_api_timeout: "60s"`) + block("leafnodes", "") +
		block("websocket", "user_cookie: u, pass_cookie: p, token_cookie: t")
	if withHTTP {
		text += fmt.Sprintf("peregrine { http_api { listen: %q\n%s } }\n", s.address["http"], secure("websocket"))
	}
	return text
}
