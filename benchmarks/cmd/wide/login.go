package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
	"golang.org/x/crypto/bcrypt"
)

var loginWorkloads = []workload{
	{"start", 1, startUp, "the start of a server until its first client, without and with JetStream"},
	{"connect", 300, connectPlain, "n clients connect and subscribe; others come and go; all leave"},
	{"connect-tls", 30, connectTLS, "n logins with TLS"},
	{"connect-nkey", 500, connectNkey, "logins among n users with nkeys"},
	{"connect-bcrypt", 20, connectBcrypt, "logins of n users with bcrypt passwords of cost 4"},
	{"connect-callout", 30, connectCallout, "n logins through an auth callout"},
	{"operator", 100, operator, "n accounts with JWTs import one service: logins, a new JWT of the exporter"},
	{"reload", 500, reload, "reloads with n users, n/10 accounts and n/5 connections"},
}

func startUp(r *run) {
	for _, c := range [][2]string{{"core", ""}, {"jetstream", fmt.Sprintf("jetstream { store_dir: %q }", r.root)}} {
		var s *server
		r.build(c[0], func() int {
			s = r.launch(c[1])
			r.connect(s)
			return 1
		})
		s.stop(syscall.SIGKILL)
	}
}

// churn measures logins that subscribe once and leave.
func (r *run) churn(phase string, n int, options func(i int) []nats.Option) {
	r.measure(phase, func() int {
		return r.parallel(n, 8, func(i int) {
			nc := r.dial(r.servers[0].url(), options(i)...)
			defer nc.Close()
			must(nc.SubscribeSync(nc.NewInbox() + ".*"))
			flush(nc)
		})
	})
}

func (r *run) sameLogin(int) []nats.Option { return r.login }

// crowd connects n clients, each with subscriptions of its own and a common one.
func (r *run) crowd(n, subscriptions int, k *sink, options func(i int) []nats.Option) []*nats.Conn {
	conns := make([]*nats.Conn, n)
	expect("clients", r.parallel(n, 8, func(i int) {
		conns[i] = r.connect(r.servers[0], options(i)...)
		k.subscribe(conns[i], "all", "")
		for j := range subscriptions {
			k.subscribe(conns[i], fmt.Sprintf("own.%d.%d.*", i, j), "")
		}
		flush(conns[i])
	}), n)
	return conns
}

func connectPlain(r *run) {
	s, k := r.single(""), r.sink()
	var conns []*nats.Conn
	r.build("join", func() int { conns = r.crowd(r.n, 10, k, r.sameLogin); return r.n })
	r.churn("churn", 500, r.sameLogin)
	r.measure("broadcast", func() int { return r.n * r.flow(r.nc, k, 100_000/r.n, r.n, fixed("all", 128)) })
	r.pages(s, "/varz", "/connz", "/connz?sort=msgs_to&subs=1", "/connz?limit=1&sort=idle", "/connz?state=closed",
		"/subsz", "/subsz?subs=1", "/subsz?subs=1&test=all")
	r.measure("leave", func() int {
		for _, nc := range conns {
			nc.Close()
		}
		r.awaitSlowly("the clients to leave", func() bool { return s.number("/varz", "connections") < 5 })
		return r.n
	})
}

// pages measures monitoring pages, after a first request for each.
func (r *run) pages(s *server, paths ...string) {
	for _, path := range paths {
		s.get(path)
		r.measure(strings.NewReplacer("/", "", "?", "-", "&", "-", "=", "-").Replace(path), func() int {
			return r.each(3, func(int) { expect("an empty page", s.get(path) == "", false) })
		})
	}
}

// certificate returns a block tls, and the option with which a client trusts it.
func (r *run) certificate() (string, nats.Option) {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der := must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	save := func(name, kind string, der []byte) string {
		file := filepath.Join(r.root, name)
		check(os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
		return file
	}
	roots := x509.NewCertPool()
	roots.AddCert(must(x509.ParseCertificate(der)))
	return fmt.Sprintf("tls { cert_file: %q, key_file: %q, timeout: 30 }\n", save("cert.pem", "CERTIFICATE", der),
		save("key.pem", "PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key)))), nats.Secure(&tls.Config{RootCAs: roots})
}

func (r *run) singleTLS() {
	conf, trust := r.certificate()
	r.login = []nats.Option{trust}
	r.single(conf)
}

func connectTLS(r *run) {
	r.singleTLS()
	r.churn("churn", r.n, r.sameLogin)
}

func public(key nkeys.KeyPair) string { return must(key.PublicKey()) }

func connectNkey(r *run) {
	var keys []nkeys.KeyPair
	var users strings.Builder
	for i := range r.n {
		keys = append(keys, must(nkeys.CreateUser(nkeys.AlgEd25519)))
		fmt.Fprintf(&users, "{nkey: %s}\n", public(keys[i]))
	}
	login := func(i int) []nats.Option {
		key := keys[scatter(i, r.n)]
		return []nats.Option{nats.Nkey(public(key), key.Sign)}
	}
	r.login = login(0)
	r.single("authorization { timeout: 30, users: [\n" + users.String() + "] }")
	r.churn("churn", 400, login)
}

func connectBcrypt(r *run) {
	hash := must(bcrypt.GenerateFromPassword([]byte("p"), bcrypt.MinCost))
	r.login = as("u0")
	r.single("authorization { timeout: 30, users: [\n" + lines(r.n, `{user: u#, password: "`+string(hash)+`"}`) + "] }")
	r.churn("churn", 200, func(i int) []nats.Option { return as(nth("u", i%r.n)) })
}

func as(user string) []nats.Option { return []nats.Option{nats.UserInfo(user, "p")} }

func connectCallout(r *run) {
	issuer := must(nkeys.CreateAccount(nkeys.AlgEd25519))
	r.login = as("auth")
	r.single(fmt.Sprintf(`accounts { AUTH { users: [{user: auth, password: p}] }, APP {} }
		authorization { timeout: 30, auth_callout { issuer: %s, account: AUTH, auth_users: [auth] } }`, public(issuer)))
	must(r.nc.Subscribe("$SYS.REQ.USER.AUTH", func(m *nats.Msg) {
		request := must(jwt.DecodeAuthorizationRequestClaims(string(m.Data)))
		user, response := jwt.NewUserClaims(request.UserNkey), jwt.NewAuthorizationResponseClaims(request.UserNkey)
		user.Audience, response.Audience = "APP", request.Server.ID
		response.Jwt = must(user.Encode(issuer))
		m.Respond([]byte(must(response.Encode(issuer))))
	}))
	flush(r.nc)
	r.churn("churn", r.n, func(i int) []nats.Option { return as(nth("u", i)) })
}

func operator(r *run) {
	boss := must(nkeys.CreateOperator(nkeys.AlgEd25519))
	var preload strings.Builder
	account := func(change func(*jwt.AccountClaims)) (*jwt.AccountClaims, []nats.Option) {
		key, user := must(nkeys.CreateAccount(nkeys.AlgEd25519)), must(nkeys.CreateUser(nkeys.AlgEd25519))
		claims := jwt.NewAccountClaims(public(key))
		change(claims)
		fmt.Fprintf(&preload, "%s: %q\n", claims.Subject, must(claims.Encode(boss)))
		return claims, []nats.Option{nats.UserJWTAndSeed(must(jwt.NewUserClaims(public(user)).Encode(key)), string(must(user.Seed())))}
	}
	system, admin := account(func(*jwt.AccountClaims) {})
	exporter, service := account(func(c *jwt.AccountClaims) { c.Exports.Add(&jwt.Export{Subject: "service.>", Type: jwt.Service}) })
	logins := make([][]nats.Option, r.n)
	var last *jwt.AccountClaims
	for i := range logins {
		last, logins[i] = account(func(c *jwt.AccountClaims) {
			c.Imports.Add(&jwt.Import{Account: exporter.Subject, Subject: "service.>", Type: jwt.Service})
		})
	}
	r.login = admin
	r.build("start", func() int {
		r.single(fmt.Sprintf("operator: %q\nsystem_account: %s\nauthorization { timeout: 30 }\n"+
			"resolver { type: full, dir: %q }\nresolver_preload {\n%s}",
			must(jwt.NewOperatorClaims(public(boss)).Encode(boss)), system.Subject, filepath.Join(r.root, "jwt"), &preload))
		return r.n
	})
	echo(r.connect(r.servers[0], service...), "service.>")
	r.churn("first-login", r.n, func(i int) []nats.Option { return logins[i] })
	r.churn("churn", 300, func(i int) []nats.Option { return logins[i%r.n] })
	for _, c := range []struct {
		phase  string
		claims *jwt.AccountClaims
	}{{"push-exporter", exporter}, {"push-importer", last}} {
		r.measure(c.phase, func() int {
			return r.each(10, func(i int) {
				c.claims.Limits.Subs = int64(1000 + i)
				answer := must(r.nc.Request("$SYS.REQ.CLAIMS.UPDATE", []byte(must(c.claims.Encode(boss))), patience))
				expect(string(answer.Data), strings.Contains(string(answer.Data), `"error"`), false)
			})
		})
	}
}

func reload(r *run) {
	var accounts strings.Builder
	for a := range r.n / 10 {
		fmt.Fprintf(&accounts, "A%d { users: [\n%s] }\n", a,
			lines(10, nth("{user: u", a)+`x#, password: p, permissions: {publish: ["a.>", "b.#"], subscribe: [all, "own.>"]}}`))
	}
	r.login = as("u0x0")
	conf := func(i int) string {
		return fmt.Sprintf("authorization { timeout: 30 }\naccounts {\n%sNEW { users: [{user: new%d, password: p}] }\n}", &accounts, i)
	}
	var s *server
	r.build("start", func() int { s = r.single(conf(0)); return r.n })
	r.crowd(r.n/5, 20, r.sink(), func(i int) []nats.Option { return as(nth("u", i/2) + nth("x", i%2)) })
	r.measure("reload", func() int {
		return r.each(3, func(i int) {
			s.conf = conf(i + 1)
			s.write()
			check(s.cmd.Process.Signal(syscall.SIGHUP))
			r.awaitSlowly("the reload", func() bool { return strings.Count(s.log(), "Reloaded server configuration") > i })
		})
	})
	r.pages(s, "/accountz", "/accstatz?unused=1", "/connz?auth=1", "/varz")
}
