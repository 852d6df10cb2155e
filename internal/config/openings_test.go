package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nkeys"

	"peregrine/account"
)

func TestAdviceAboutOpenings(t *testing.T) {
	files := map[string]string{}
	for _, name := range []string{"ca.pem", "cert.pem", "key.pem"} {
		files[name] = readTestdata(t, name)
	}
	env := memoryFiles(files)
	const pair = `tls { cert_file: cert.pem, key_file: key.pem`
	const users = `authorization { users: [{user: u, password: p}], `
	const shop = `accounts { SHOP { users: [{user: s, password: p}] } }, `
	const oidc = `oidc: { issuer: "https://a.example", audience: a, rules: { claims { sub: a } } }`
	for _, c := range []struct{ text, want string }{
		{``, ""},
		{`authorization { timeout: 5 }`, ""},
		{`authorization { token: "t" }`, ""},
		{`authorization { user: u, password: p }`, ""},
		{`authorization { user: u }`, `user "u" has no password`},
		{`authorization { users: [{user: u}, {user: v, password: x}] }`, `user "u" has no password`},
		{`authorization { users: [{nkey: UCBSBJIZO7MMHDFIUSJHYZYN6WBB4REXMGKF4FPJ56ZGUFIJ2IYOUTOH}] }`, ""},
		{`authorization { }`, ""},
		{`accounts { A { users: [] } }`, "n.conf:1:0: no account has a user, so everybody may connect"},
		{`accounts: ""`, "no account has a user"},
		{`accounts { $SYS { users: [{user: admin, password: x}] } }`, ""},
		{`tls {}`, "n.conf:1:0: tls has no certificate"},
		{`tls { cert_file: "", key_file: "" }`, "tls has no certificate"},
		{pair + `}`, ""},
		{pair + `, verify: true, ca_file: ca.pem }`, ""},
		{pair + `, verify: true, pinned_certs: ["` + strings.Repeat("a1", 32) + `"] }`, ""},
		{`proxy_protocol: false`, ""},
		{`authorization { user: u, password: p, permissions { publish: ">", subscribe { deny: [] } } }`, ""},
		{`authorization { default_permissions { publish: a } }, peregrine { ` + oidc + ` }`, ""},
		{shop + `authorization { users: [], default_permissions { publish: a } }`, ""},
		{shop + users + `}, peregrine { sender_info: { subjects: a } }`, ""},
		{shop + `peregrine { sender_info: { subjects: a }, ` + oidc + ` }`, ""},
		{shop + `peregrine { sender_info: { subjects: a, account: "$G" } }`, ""},
		{`accounts { $SYS { users: [{user: admin, password: x}] } }, peregrine { rate_limits: { msgs: 1 } }`, ""},
		{users + `default_permissions { publish: [], allow_responses: true } }`, ""},
		{users + `default_permissions { publish { allow: [], deny: ">" }, subscribe { deny: [a, ">"], allow: [] } } }`, ""},
		{users + `default_permissions { publish { allow: a, deny: [] }, subscribe {} } }`, ""},
		{`websocket { port: -1, no_tls: true, same_origin: true, allowed_origins: [] }`, ""},
		{`authorization { users: [{user: u, password: ""}] }, no_auth_user: u`, `user "u" has no password`},
		{`websocket { port: -1, no_tls: true, no_auth_user: u }, accounts { A { users: [{password: "", user: u}] } }`, "has no password"},
		{`proxy_protocol: true, peregrine { proxy_addresses: ["10.0.0.0/8"] }`, ""},
	} {
		o, _, err := Parse(c.text, "n.conf", env)
		if err == nil {
			err = o.Complete()
		}
		if err != nil {
			t.Errorf("%s: %v", c.text, err)
			continue
		}
		var got []string
		for _, a := range o.Advice {
			got = append(got, a.String())
		}
		if all := strings.Join(got, "\n"); (c.want == "" && all != "") || !strings.Contains(all, c.want) || len(got) > 1 {
			t.Errorf("%s: advice %q, want %q", c.text, all, c.want)
		}
	}
}

func TestOpeningsAreRefused(t *testing.T) {
	files := map[string]string{}
	for _, name := range []string{"ca.pem", "cert.pem", "key.pem"} {
		files[name] = readTestdata(t, name)
	}
	env := memoryFiles(files)
	env.LookupEnv = func(string) (string, bool) { return "", true }
	refused := func(text, want string, flags ...Flag) {
		t.Helper()
		o, _, err := Parse(text, "n.conf", env)
		if err == nil {
			err = o.ApplyFlags(flags, env)
		}
		if err == nil {
			err = o.Complete()
		}
		if err == nil || !strings.Contains(err.Error(), want) || (flags == nil && !strings.Contains(err.Error(), "n.conf:1:")) {
			t.Errorf("%s %v: got %v, want %q with its position", text, flags, err, want)
		}
	}
	const pair = `tls { cert_file: cert.pem, key_file: key.pem`
	clients := []string{"%s", "leafnodes { port: -1, %s }", "websocket { port: -1, no_tls: true, %s }", "jetstream {}, mqtt { port: -1, %s }"}
	links := []string{"cluster { port: -1, %s }", "gateway { name: g, port: -1, %s }"}
	for _, block := range append(links, clients...) {
		refused(fmt.Sprintf(block, `authorization { user: "", password: p }`), "user is empty")
		refused(fmt.Sprintf(block, `authorization { user: u, password: "" }`), "password is empty")
		refused(fmt.Sprintf(block, `authorization { user: u, pass: $SECRET }`), "set the environment variable SECRET")
		refused(fmt.Sprintf(block, `authorization { password: p }`), "has no user")
		refused(fmt.Sprintf(block, pair+`, verify: true, ca_file: ca.pem, pinned_certs: [] }`), "pinned_certs is empty")
	}
	for _, block := range append(clients, "peregrine { http_api { port: -1, %s } }") {
		for _, verify := range []string{"verify: true", `verify: true, ca_file: ""`, "verify_and_map: true", "verify: optional"} {
			refused(fmt.Sprintf(block, pair+", "+verify+" }"), "without a ca_file")
		}
	}
	refused(`authorization { token: "" }`, "token is empty")
	refused(`websocket { port: -1, no_tls: true, authorization { token: $SECRET } }`, "token is empty")
	refused(`accounts { A { users: [{user: u, password: ""}] } }`, "password is empty")
	refused(`leafnodes { port: -1, authorization { users: [{user: u, password: ""}] } }`, "password is empty")
	refused(`no_auth_user: v, authorization { users: [{user: u, password: ""}, {user: v}] }`, "password is empty")
	for _, place := range []string{
		"authorization { users: [{user: u, password: p, permissions { %s }}] }", "authorization { default_permissions { %s } }",
		"accounts { A { default_permissions { %s } } }", "cluster { port: -1, permissions { %s } }",
		"cluster { port: -1, authorization { permissions { %s } } }",
		`peregrine { oidc: { issuer: "https://a.example", audience: a, rules: { permissions { %s } } } }`,
	} {
		for _, list := range []string{
			"publish: []", "export: []", "import { allow: [] }", "subscribe { allow: [], deny: a }", "subscribe: [], allow_responses: true",
		} {
			refused(fmt.Sprintf(place, list), "allow list is empty")
		}
	}
	refused(`authorization { users: [{user: u, password: p, allowed_connection_types: []}] }`, "allowed_connection_types is empty")
	refused(`websocket { port: -1, no_tls: true, origins: [] }`, "allowed_origins is empty")
	refused(`accounts { A { exports: [{stream: a, accounts: []}] } }`, "accounts is empty")
	refused(`resolver_pinned_accounts: []`, "resolver_pinned_accounts is empty")
	const shop = `accounts { SHOP { users: [{user: s, password: p}] } }, `
	for _, place := range []string{
		"authorization { %s }", "authorization { user: u, password: p, %s }", "authorization { token: t, %s }", shop + "authorization { %s }",
		"gateway { name: g, port: -1, authorization { user: u, password: p, %s } }",
	} {
		for _, rule := range []string{"publish: a", "subscribe { deny: a }", "allow_responses: true"} {
			refused(fmt.Sprintf(place, "permissions { "+rule+" }"), "would restrict nobody")
		}
	}
	refused(shop+`peregrine { sender_info: { subjects: a } }`, "has no account")
	refused(shop+`peregrine { rate_limits: { user: s, msgs: 1 } }`, "has no account")
	refused(`peregrine { oidc: { issuer: "https://a.example", audience: a, rules: { claims {} } } }`, "claims is empty")
	refused(`jetstream {}, peregrine { backup { to: "/backup", key_file: $SECRET } }`, "key_file is empty")
	refused(`authorization { users: [] }`, "has no user")
	refused(`leafnodes { port: -1, authorization { users: [] } }`, "list of users is empty")
	refused(`operator: []`, "list of issuers is empty")
	refused(`trusted_keys: []`, "list of issuers is empty")
	refused(`peregrine { oidc: [] }`, "list of issuers is empty")
	refused(`jetstream { key: $SECRET }`, "key is empty")
	refused(`proxy_protocol: true`, "any address")
	refused("", "cluster password", Flag{"cluster", "nats://u:@127.0.0.1:-1"})
	refused("", "cluster user", Flag{"cluster", "nats://:p@127.0.0.1:-1"})
}

func TestAccountsOfOperatorsAreNamedByKey(t *testing.T) {
	newKey := func(kind nkeys.PrefixByte) (public, id string) {
		pair, err := nkeys.CreatePair(kind, nkeys.AlgMLDSA44)
		if err == nil {
			public, err = pair.PublicKey()
		}
		if err != nil {
			t.Fatal(err)
		}
		return public, account.KeyID(public)
	}
	operator, _ := newKey(nkeyOperator)
	shop, shopID := newKey(nkeyAccount)
	user, userID := newKey(nkeyUser)
	parse := func(format string, args ...any) (*Options, error) {
		return parseComplete("trusted_keys: " + operator + "\nperegrine { " + fmt.Sprintf(format, args...) + " }")
	}
	o, err := parse("sender_info: { account: %s, subjects: a }, rate_limits: { account: %[1]s, user: %s, msgs: 1 }", shop, user)
	if err != nil {
		t.Fatal(err)
	}
	if s, l := o.Peregrine.SenderInfo[0], o.Peregrine.RateLimits[0]; s.Account != shopID || l.Account != shopID || l.User != userID {
		t.Errorf("the entries name %.60s, %.60s and %.60s, not the ids", s.Account, l.Account, l.User)
	}
	if _, err := parse("rate_limits: [{ account: %s, msgs: 1 }, { account: %s, msgs: 2 }]", shop, shopID); err == nil {
		t.Error("an account has two entries")
	}
	for _, entry := range []string{"sender_info: { subjects: a, %s }", "rate_limits: { msgs: 1, %s }"} {
		for _, name := range []string{"", "account: SHOP", "account: " + userID} {
			if _, err := parse(entry, name); err == nil || !strings.Contains(err.Error(), "set account to a public key") {
				t.Errorf("%s with %q: %v", entry, name, err)
			}
		}
	}
}

func TestProxyAddresses(t *testing.T) {
	o, _, err := Parse(`peregrine { proxy_addresses: ["10.1.2.3", "2001:db8::/32"] }`, "n.conf", Env{})
	if err != nil {
		t.Fatal(err)
	}
	if got := o.Peregrine.ProxyAddresses; len(got) != 2 || got[0].String() != "10.1.2.3/32" || got[1].String() != "2001:db8::/32" {
		t.Errorf("read as %v", got)
	}
	for _, wrong := range []string{`["balancer"]`, `1`, `"10.0.0.0/33"`} {
		if _, _, err := Parse(`peregrine { proxy_addresses: `+wrong+` }`, "n.conf", Env{}); err == nil ||
			!strings.Contains(err.Error(), "n.conf:1:") {
			t.Errorf("%s: %v", wrong, err)
		}
	}
}

func TestReloadThatRemovesAUser(t *testing.T) {
	reload := func(before, after string) error {
		t.Helper()
		old, err := parseComplete(before)
		next, nextErr := parseComplete(after)
		if err != nil || nextErr != nil {
			t.Fatal(err, nextErr)
		}
		_, err = Diff(old, next)
		return err
	}
	const leafUsers = "leafnodes { port: 1, authorization { users: [{ user: l, password: p }] } }"
	const a, b = "{ user: a, password: p }\n", "{ user: b, password: p }\n"
	users := func(list string) string { return "accounts { A { users: [" + list + "] } }\n" + leafUsers }
	if err := reload(users(a+b), users(a)); err != nil {
		t.Errorf("above the users of leaf nodes: %v", err)
	}
	if err := reload(users(a), users("")); err == nil || !strings.Contains(err.Error(), "admit everybody") {
		t.Errorf("the last one: %v", err)
	}
}
