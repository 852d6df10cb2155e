package clients

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// longKey is a key of any algorithm. Tokens name an ML-DSA key by its id.
type longKey struct {
	nkeys.KeyPair
	public, id, seed string
}

func newLongKey(t *testing.T, role nkeys.PrefixByte, algorithm nkeys.Alg) longKey {
	t.Helper()
	pair, public := key(t, func(nkeys.Alg) (nkeys.KeyPair, error) { return nkeys.CreatePair(role, algorithm) })
	id, err := pair.ID()
	if err != nil {
		t.Fatal(err)
	}
	seed, err := pair.Seed()
	if err != nil {
		t.Fatal(err)
	}
	return longKey{pair, public, id, string(seed)}
}

// signer signs nonces in a context, which only ML-DSA has.
func (k longKey) signer(context string) nats.SignatureHandler {
	if !k.Algorithm().IsPostQuantum() {
		return k.Sign
	}
	return func(nonce []byte) ([]byte, error) { return k.SignWithContext(nonce, context) }
}

// longUser is a user with its token.
type longUser struct {
	longKey
	token string
}

// newUser returns a user that k has signed for an account.
func (k longKey) newUser(t *testing.T, account string, algorithm nkeys.Alg, change func(*jwt.UserClaims)) longUser {
	t.Helper()
	user := newLongKey(t, nkeys.PrefixByteUser, algorithm)
	claims := jwt.NewUserClaims(user.public)
	if account != k.id {
		claims.IssuerAccount = account
	}
	if change != nil {
		change(claims)
	}
	return longUser{user, encode(t, claims, k)}
}

func (u longUser) loginIn(context string) nats.Option {
	return nats.UserJWT(func() (string, error) { return u.token, nil }, u.signer(context))
}

func (u longUser) login() nats.Option { return u.loginIn(nkeys.ContextClientAuthNonceV1) }

// longRealm is a realm whose operator and accounts have ML-DSA keys.
type longRealm struct {
	*realm
	operator, shop longKey
	admin          nats.Option
}

func newLongRealm(t *testing.T, algorithm nkeys.Alg) *longRealm {
	operator, system := newLongKey(t, nkeys.PrefixByteOperator, algorithm), newLongKey(t, nkeys.PrefixByteAccount, algorithm)
	shop := newLongKey(t, nkeys.PrefixByteAccount, algorithm)
	r := &realm{t: t, op: operator, sys: system, sysKey: system.id, acc: shop, accKey: shop.id, account: jwt.NewAccountClaims(shop.public)}
	r.opToken = encode(t, jwt.NewOperatorClaims(operator.public), operator)
	r.sysToken = encode(t, jwt.NewAccountClaims(system.public), operator)
	return &longRealm{r, operator, shop, system.newUser(t, system.id, algorithm, nil).login()}
}

func (r *longRealm) full(dir string) string {
	return fmt.Sprintf("resolver { type: full, dir: %q, allow_delete: true, timeout: 100ms }\n%s", dir, r.preload(nil))
}

func awaitClosed(t *testing.T, nc *nats.Conn) {
	t.Helper()
	harness.Poll(t, "the client is closed", nc.IsClosed)
}

// forged returns token with the signature of another one.
func forged(token, other string) string {
	return token[:strings.LastIndex(token, ".")] + other[strings.LastIndex(other, "."):]
}

func TestPostQuantumUsers(t *testing.T) {
	t.Parallel()
	for _, algorithm := range []nkeys.Alg{nkeys.AlgMLDSA44, nkeys.AlgMLDSA65, nkeys.AlgMLDSA87} {
		t.Run(algorithm.String(), func(t *testing.T) {
			r := newLongRealm(t, algorithm)
			account := func() longKey { return newLongKey(t, nkeys.PrefixByteAccount, algorithm) }
			signing, scoped, stranger := account(), account(), account()
			scope := jwt.NewUserScope()
			scope.Key = scoped.public
			scope.Template.Pub.Deny.Add("x.>")
			r.account.SigningKeys.Add(signing.public)
			r.account.SigningKeys.AddScopedSigner(scope)
			user := func(signer longKey, change func(*jwt.UserClaims)) longUser {
				return signer.newUser(t, r.accKey, algorithm, change)
			}
			plain, revoked, other := user(r.shop, nil), user(r.shop, nil), user(r.shop, nil)
			r.account.Revoke(revoked.id)
			bearer := user(r.shop, func(u *jwt.UserClaims) { u.BearerToken = true })
			admitted := map[string]nats.Option{
				"plain": plain.login(), "signing key": user(signing, nil).login(), "bearer": bearer.loginIn("none"),
				"scope":   user(scoped, func(u *jwt.UserClaims) { u.UserPermissionLimits = jwt.UserPermissionLimits{} }).login(),
				"Ed25519": r.user(r.acc, nil),
			}
			refused := map[string]nats.Option{
				"revoked": revoked.login(), "stranger": user(stranger, nil).login(),
				"another key": longUser{other.longKey, plain.token}.login(),
				"no context":  plain.loginIn(""), "context of a leaf node": plain.loginIn(nkeys.ContextLeafAuthNonceV1),
				"forged":        longUser{plain.longKey, forged(plain.token, other.token)}.login(),
				"forged bearer": longUser{bearer.longKey, forged(bearer.token, other.token)}.login(),
			}
			harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
				s := r.memory(t, seat, "")
				yes, no := outcomes(s, admitted), outcomes(s, refused)
				if strings.Contains(yes, "refused") || strings.Count(no, "Authorization Violation") != len(refused) {
					t.Errorf("admitted:\n%srefused:\n%s", yes, no)
				}
				if seat == harness.Peregrine {
					s.Await(`\[ERR\].*must sign with its ML-DSA key in the context`)
				}
				return yes + no
			})
		})
	}
}

func TestPostQuantumResolver(t *testing.T) {
	t.Parallel()
	r := newLongRealm(t, nkeys.AlgMLDSA87) // the longest names of files
	stranger := newLongKey(t, nkeys.PrefixByteOperator, nkeys.AlgMLDSA87)
	older := r.accountToken()
	token, user := harness.IssuedAt(t, older, r.op, accountsIssued+5), r.shop.newUser(t, r.accKey, nkeys.AlgMLDSA44, nil).login()
	foreign, deletion := encode(t, jwt.NewAccountClaims(r.shop.public), stranger), r.deletion(10, r.accKey)
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		config := r.full(t.TempDir())
		s := r.start(t, seat, config)
		restart := func() *nats.Conn {
			s.Stop()
			s = r.start(t, seat, config)
			return connect(t, s, r.admin)
		}
		nc := connect(t, s, r.admin)
		expectAnswer(t, nc, updateSubject, foreign, "issuer is not trusted")
		expectAnswer(t, nc, updateSubject, forged(token, older), "signature verification")
		expectAdmitted(t, s, user, false)
		expectAnswer(t, nc, updateSubject, token, "jwt updated")
		nc = restart()
		expectAnswer(t, nc, updateSubject, older, tooOld)
		expectAnswer(t, nc, deleteSubject, forged(deletion, token), "signature verification")
		expectAdmitted(t, s, user, true)
		expectAnswer(t, nc, deleteSubject, deletion, "deleted 1 accounts")
		expectAnswer(t, restart(), updateSubject, token, wasDeleted)
		expectAdmitted(t, s, user, false)
	})
}

// An account keeps its name, and its first key signs nothing.
func TestAccountMovesToPostQuantumKey(t *testing.T) {
	t.Parallel()
	r := newLongRealm(t, nkeys.AlgMLDSA44)
	first, second := newLongKey(t, nkeys.PrefixByteAccount, nkeys.AlgEd25519), newLongKey(t, nkeys.PrefixByteAccount, nkeys.AlgMLDSA65)
	claims := jwt.NewAccountClaims(first.public)
	before := encode(t, claims, r.op)
	if err := claims.SetPrincipal(second.public); err != nil {
		t.Fatal(err)
	}
	after := encode(t, claims, r.op)
	old, fresh := first.newUser(t, first.id, nkeys.AlgEd25519, nil).login(), second.newUser(t, first.id, nkeys.AlgMLDSA44, nil).login()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		s := r.start(t, seat, r.full(t.TempDir()))
		nc := connect(t, s, r.admin)
		expectAnswer(t, nc, updateSubject, before, "jwt updated")
		expectAdmitted(t, s, fresh, false)
		client := connect(t, s, old, nats.NoReconnect())
		expectAnswer(t, nc, updateSubject, after, "jwt updated")
		awaitClosed(t, client)
		expectAdmitted(t, s, old, false)
		expectAdmitted(t, s, fresh, true)
	})
}

// The importer's token cannot show whether an ML-DSA activation is genuine.
func TestPostQuantumActivations(t *testing.T) {
	t.Parallel()
	r := newLongRealm(t, nkeys.AlgMLDSA44)
	importer := newLongKey(t, nkeys.PrefixByteAccount, nkeys.AlgMLDSA44)
	claims := jwt.NewAccountClaims(importer.public)
	for _, subject := range []jwt.Subject{"forged", "genuine"} {
		r.account.Exports.Add(&jwt.Export{Subject: subject, Type: jwt.Stream, TokenReq: true})
		activation := jwt.NewActivationClaims(importer.id)
		activation.ImportSubject, activation.ImportType = subject, jwt.Stream
		token := encode(t, activation, r.shop)
		if subject == "forged" {
			token = forged(token, r.sysToken)
		}
		claims.Imports.Add(&jwt.Import{Subject: subject, Type: jwt.Stream, Account: r.accKey, Token: token})
	}
	config := "resolver: MEMORY\n" + r.preload(map[string]string{r.accKey: r.accountToken(), importer.id: encode(t, claims, r.op)})
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		s := r.start(t, seat, config)
		from, to := connect(t, s, r.user(r.acc, nil)), connect(t, s, r.user(importer, nil))
		sub := harness.Subscribe(t, to, "*", "")
		flush(t, to)
		publish(t, from, "forged", "")
		publish(t, from, "genuine", "")
		if m, err := sub.NextMsg(harness.Patience); err != nil || m.Subject != "genuine" {
			t.Errorf("%+v, %v", m, err)
		}
	})
}

func TestPostQuantumConfiguredKeys(t *testing.T) {
	t.Parallel()
	user, proxy := newLongKey(t, nkeys.PrefixByteUser, nkeys.AlgMLDSA87), newLongKey(t, nkeys.PrefixByteUser, nkeys.AlgMLDSA44)
	classical := newLongKey(t, nkeys.PrefixByteUser, nkeys.AlgEd25519)
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		s := harness.Start(t, seat, "-c", harness.File(t, "server", fmt.Sprintf(`# algorithms
			authorization { timeout: 60, users: [{nkey: %s}, {nkey: %s}, {user: u, password: p, proxy_required: true}] }
			proxies { trusted: [{key: %s}] }`, user.public, classical.public, proxy.public)))
		login, old := nats.Nkey(user.public, user.signer(nkeys.ContextClientAuthNonceV1)), nats.Nkey(classical.public, classical.Sign)
		expectAdmitted(t, s, nats.Nkey(user.public, user.Sign), false)
		for context, want := range map[string]bool{nkeys.ContextProxyAuthNonceV1: true, nkeys.ContextClientAuthNonceV1: false} {
			got := connectThrough(t, s, "u", "p", func(nonce string) string {
				signature, _ := proxy.SignWithContext([]byte(nonce), context)
				return base64.RawURLEncoding.EncodeToString(signature)
			})
			if strings.Contains(got, "PONG") != want {
				t.Errorf("a proxy that signs in %q: %s", context, got)
			}
		}
		stays, leaves := connect(t, s, login, nats.NoReconnect()), connect(t, s, old, nats.NoReconnect())
		harness.Reload(t, s, "# algorithms", "allowed_algorithms: ML-DSA-87")
		awaitClosed(t, leaves)
		flush(t, stays)
		expectAdmitted(t, s, old, false)
	})
}

func TestPostQuantumLeafNodes(t *testing.T) {
	t.Parallel()
	r := newLongRealm(t, nkeys.AlgMLDSA87)
	user := r.shop.newUser(t, r.accKey, nkeys.AlgMLDSA65, nil)
	credentials, err := jwt.FormatUserConfig(user.token, []byte(user.seed))
	if err != nil {
		t.Fatal(err)
	}
	file := harness.File(t, "user.creds", string(credentials))
	const listen = "# algorithms\nleafnodes { listen: \"127.0.0.1:-1\", authorization { timeout: 60, %s } }\nhttp: \"127.0.0.1:-1\""
	for _, seats := range [][2]harness.Seat{{harness.Peregrine, harness.Reference}, {harness.Reference, harness.Peregrine}} {
		for login, hub := range map[string]*harness.Server{
			fmt.Sprintf("credentials: %q", file): r.memory(t, seats[0], fmt.Sprintf(listen, "")),
			"nkey: " + user.seed: harness.Start(t, seats[0], "-c",
				harness.File(t, "hub", fmt.Sprintf(listen, "nkey: "+user.public))),
		} {
			address := hub.Await(`Listening for leafnode connections on (\S+)`)[1]
			harness.Start(t, seats[1], "-c",
				harness.File(t, "leaf", fmt.Sprintf(`leafnodes { remotes: [{url: "nats://%s", %s}] }`, address, login)))
			links := func() any { return harness.Page(t, hub, "/leafz")["leafnodes"] }
			harness.Poll(t, "the leaf node has logged in", func() bool { return links() == 1.0 })
			harness.Reload(t, hub, "# algorithms", "allowed_algorithms: ML-DSA-87")
			harness.Poll(t, "the link has ended with its algorithm", func() bool { return links() == 0.0 })
		}
	}
}

// serveLongCallouts admits every client but "forged", and sends each question to the result.
func serveLongCallouts(t *testing.T, nc *nats.Conn, issuer, curve longKey, account string) <-chan *jwt.AuthorizationRequestClaims {
	asked := make(chan *jwt.AuthorizationRequestClaims, 10)
	_, err := nc.Subscribe("$SYS.REQ.USER.AUTH", func(m *nats.Msg) {
		xkey := m.Header.Get("Nats-Server-Xkey")
		body, err := curve.Open(m.Data, xkey)
		var q *jwt.AuthorizationRequestClaims
		if err == nil {
			q, err = jwt.DecodeAuthorizationRequestClaims(string(body))
		}
		if err != nil {
			t.Errorf("the question: %v", err)
			return
		}
		asked <- q
		user, answer := jwt.NewUserClaims(q.UserNkey), jwt.NewAuthorizationResponseClaims(q.UserNkey)
		user.Audience, answer.Audience = "APP", q.Server.ID
		user.IssuerAccount, answer.IssuerAccount = account, account
		answer.Jwt = encode(t, user, issuer)
		if q.ConnectOptions.Username == "forged" {
			answer.Jwt = forged(answer.Jwt, encode(t, answer, issuer))
		}
		respondSigned(t, m, answer, issuer, curve, xkey)
	})
	if err != nil {
		t.Fatal(err)
	}
	flush(t, nc)
	return asked
}

func TestPostQuantumCallout(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		issuer, curve nkeys.Alg
		long          bool // the server signs with ML-DSA
	}{
		{nkeys.AlgMLDSA44, nkeys.AlgXWingMLDSA44, true}, {nkeys.AlgEd25519, nkeys.AlgXWingMLDSA44, true},
		{nkeys.AlgMLDSA87, nkeys.AlgX25519, true}, {nkeys.AlgEd25519, nkeys.AlgX25519, false},
	} {
		t.Run(fmt.Sprint(c.issuer, " and ", c.curve), func(t *testing.T) {
			issuer, curve := newLongKey(t, nkeys.PrefixByteAccount, c.issuer), newLongKey(t, nkeys.PrefixByteCurve, c.curve)
			harness.Each(t, func(t *testing.T, seat harness.Seat) {
				s := harness.Start(t, seat, "-c", harness.File(t, "server", fmt.Sprintf(`
					accounts { AUTH { users: [{user: auth, password: p}] }, APP {}, SYS { users: [{user: sys, password: p}] } }
					system_account: SYS
					authorization { timeout: 60, auth_callout { issuer: %s, account: AUTH, auth_users: [auth, sys], xkey: %s } }`,
					issuer.public, curve.public)))
				asked := serveLongCallouts(t, connect(t, s, nats.UserInfo("auth", "p")), issuer, curve, "")
				client := connect(t, s, nats.UserInfo("ann", "p"), nats.NoReconnect())
				expectAdmitted(t, s, nats.UserInfo("forged", "p"), false)
				q := <-asked
				if nkeys.Algorithm(q.Issuer).IsPostQuantum() != c.long || q.Subject != issuer.id {
					t.Errorf("a question of %s to %s", q.Issuer, q.Subject)
				}
				expectAnswer(t, connect(t, s, nats.UserInfo("sys", "p")), "$SYS.REQ.SERVER."+q.Server.ID+".KICK",
					fmt.Sprintf(`{"cid":%d}`, q.ClientInformation.ID), "")
				awaitClosed(t, client)
			})
		})
	}
}

func TestPostQuantumCalloutOfAccount(t *testing.T) {
	t.Parallel()
	r := newLongRealm(t, nkeys.AlgMLDSA44)
	signing, curve := newLongKey(t, nkeys.PrefixByteAccount, nkeys.AlgMLDSA44), newLongKey(t, nkeys.PrefixByteCurve, nkeys.AlgXWingMLDSA44)
	service := r.shop.newUser(t, r.accKey, nkeys.AlgMLDSA44, nil)
	sentinel := r.shop.newUser(t, r.accKey, nkeys.AlgMLDSA44, func(u *jwt.UserClaims) { u.BearerToken = true })
	r.account.SigningKeys.Add(signing.public)
	r.account.Authorization.AuthUsers.Add(service.id)
	r.account.Authorization.XKey = curve.public
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		s := r.memory(t, seat, fmt.Sprintf("default_sentinel: %q\nallowed_algorithms: ML-DSA-44", sentinel.token))
		serveLongCallouts(t, connect(t, s, service.login()), signing, curve, r.accKey)
		expectAdmitted(t, s, nats.UserInfo("ann", "p"), true)
		expectAdmitted(t, s, nats.UserInfo("forged", "p"), false)
	})
}

func TestReloadOfOperator(t *testing.T) {
	t.Parallel()
	r := newLongRealm(t, nkeys.AlgMLDSA44)
	signing := newLongKey(t, nkeys.PrefixByteOperator, nkeys.AlgMLDSA44)
	claims := jwt.NewOperatorClaims(r.operator.public)
	claims.SigningKeys.Add(signing.public)
	with, without := encode(t, claims, r.op), r.opToken
	claims.Expires = soon(-1)
	expired, another := encode(t, claims, r.op), encode(t, jwt.NewOperatorClaims(signing.public), signing)
	token, user := encode(t, r.account, signing), r.user(r.acc, nil)
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		s := r.start(t, seat, r.full(t.TempDir()))
		nc := connect(t, s, r.admin, nats.NoReconnect())
		expectAnswer(t, nc, updateSubject, token, "not trusted")
		harness.Reload(t, s, without, with)
		expectAnswer(t, nc, updateSubject, token, "jwt updated")
		client := connect(t, s, user, nats.NoReconnect())
		harness.Reload(t, s, with, without)
		awaitClosed(t, client)
		expectAdmitted(t, s, user, false)
		harness.Reload(t, s, without, with)
		expectAdmitted(t, s, user, true)
		harness.Reload(t, s, with, expired)
		s.Await(`Failed to reload.*claim is expired`)
		harness.Reload(t, s, expired, another)
		s.Await(`Failed to reload.*requires a server restart`)
		flush(t, nc)
	})
}

// The clients of an expired operator stay, and it admits no others until it is renewed.
func TestOperatorExpires(t *testing.T) {
	t.Parallel()
	r := newRealm(t)
	user, renewed := r.user(r.acc, nil), r.opToken
	file := harness.File(t, "operator.jwt", renewed)
	r.opToken = file
	s := r.memory(t, harness.Peregrine, "http: \"127.0.0.1:-1\"\n# more")
	client, admin := connect(t, s, user, nats.NoReconnect()), connect(t, s, r.user(r.sys, nil))
	reload := func(token string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
			t.Fatal(err)
		}
		harness.Reload(t, s, "# more", "# more")
	}
	claims := jwt.NewOperatorClaims(r.opKey())
	claims.Name, claims.SystemAccount = "O", r.sysKey
	for s.Log.Count(`Reloaded server configuration`) == 0 { // on a busy machine, the token may expire before it is read
		claims.Expires = soon(2)
		reload(encode(t, claims, r.op))
	}
	harness.Poll(t, "the operator has expired", func() bool { return !admits(s, user) })
	s.Await(`\[ERR\].*claim is expired; renew the operator's JWT and reload`)
	harness.Page(t, s, "/healthz")
	answer, err := http.Get("http://" + s.Monitor + "/healthz?operators-valid=true")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if body, _ := io.ReadAll(answer.Body); answer.StatusCode != 503 || !strings.Contains(string(body), "expired at") {
		t.Errorf("health: %s %s", answer.Status, body)
	}
	r.account.Name = "changed"
	expectAnswer(t, admin, claimsOf(r.accKey, "UPDATE"), r.accountToken(), "claim is expired")
	harness.Reload(t, s, "# more", "# more\nmax_payload: 1000")
	s.AwaitCount(`Reloaded server configuration`, 2)
	flush(t, client)
	reload(renewed)
	expectAdmitted(t, s, user, true)
}
