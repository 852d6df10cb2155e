package clients

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/stall"
)

// activation signs a token that lets an account import.
func activation(t *testing.T, signer nkeys.KeyPair, importer string, kind jwt.ExportType, subject string, change func(a *jwt.ActivationClaims)) string {
	t.Helper()
	a := jwt.NewActivationClaims(importer)
	a.ImportSubject, a.ImportType = jwt.Subject(subject), kind
	if change != nil {
		change(a)
	}
	return encode(t, a, signer)
}

// TestActivations imports what needs a token, each in an account of its own:
// streams and services.
func TestActivations(t *testing.T) {
	r := newRealm(t)
	sign, signKey := key(t, nkeys.CreateAccount)
	scoped, scopeKey := key(t, nkeys.CreateAccount)
	stranger, _ := key(t, nkeys.CreateAccount)
	_, otherKey := key(t, nkeys.CreateAccount)
	from := r.tenant(func(c *jwt.AccountClaims) {
		c.SigningKeys.Add(signKey)
		scope := jwt.NewUserScope()
		scope.Key, scope.Role = scopeKey, "r"
		c.SigningKeys.AddScopedSigner(scope)
	})
	names := []string{
		"open", "good", "signed", "scoped", "nameless", "expired", "early", "foreign", "claimed", "other", "wrong", "revoked", "all", "before",
		"none", "kind", "narrow", "wider", "garbage", "account",
	}
	tokens := make(map[string]string)
	importers := make(map[string]nats.Option)
	for _, kind := range []jwt.ExportType{jwt.Stream, jwt.Service} {
		for _, name := range names {
			subject := fmt.Sprintf("%s.%s.>", kind, name)
			export := &jwt.Export{Name: name, Subject: jwt.Subject(subject), Type: kind, TokenReq: name != "open"}
			imported, signer := subject, from.kp
			to := r.tenant(nil)
			token := func(change func(a *jwt.ActivationClaims)) string {
				return activation(t, signer, to.key, kind, subject, change)
			}
			im := &jwt.Import{Name: name, Account: from.key, Type: kind}
			switch name {
			case "open", "none":
			case "signed":
				signer = sign
				im.Token = token(func(a *jwt.ActivationClaims) { a.IssuerAccount = from.key })
			case "scoped":
				signer = scoped
				im.Token = token(func(a *jwt.ActivationClaims) { a.IssuerAccount = from.key })
			case "nameless":
				signer = sign
				im.Token = token(nil)
			case "expired":
				im.Token = token(func(a *jwt.ActivationClaims) { a.Expires = soon(-10) })
			case "early":
				im.Token = token(func(a *jwt.ActivationClaims) { a.NotBefore = soon(1000) })
			case "foreign":
				signer = stranger
				im.Token = token(nil)
			case "claimed":
				signer = stranger
				im.Token = token(func(a *jwt.ActivationClaims) { a.IssuerAccount = from.key })
			case "other":
				im.Token = token(func(a *jwt.ActivationClaims) { a.Subject = otherKey })
			case "wrong":
				im.Token = token(func(a *jwt.ActivationClaims) { a.ImportSubject = "elsewhere.>" })
			case "revoked":
				export.RevokeAt(to.key, time.Now().Add(time.Hour))
				im.Token = token(nil)
			case "all":
				export.RevokeAt(jwt.All, time.Now().Add(time.Hour))
				im.Token = token(nil)
			case "before":
				export.RevokeAt(jwt.All, time.Now().Add(-time.Hour))
				export.RevokeAt(to.key, time.Now().Add(-time.Hour))
				im.Token = token(nil)
			case "kind":
				im.Token = token(func(a *jwt.ActivationClaims) { a.ImportType = jwt.Stream + jwt.Service - kind })
			case "narrow":
				im.Token = token(func(a *jwt.ActivationClaims) { a.ImportSubject = jwt.Subject(fmt.Sprintf("%s.narrow.only.>", kind)) })
			case "wider":
				imported = fmt.Sprintf("%s.wider.only.x", kind)
				im.Token = token(nil)
			case "garbage":
				im.Token = "x.y.z"
			case "account":
				im.Token = from.token()
			default:
				im.Token = token(nil)
			}
			im.Subject = jwt.Subject(imported)
			from.claims.Exports.Add(export)
			to.claims.Imports.Add(im)
			tokens[to.key], importers[fmt.Sprint(kind, name)] = to.token(), to.user(nil)
		}
	}
	tokens[from.key] = from.token()
	publisher, sysUser := from.user(nil), r.user(r.sys, nil)
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		w := r.town(t, seat, sysUser, tokens, "")
		nc := connect(t, w.s, publisher)
		if _, err := nc.Subscribe("service.>", func(m *nats.Msg) { _ = m.Respond([]byte("served")) }); err != nil {
			t.Fatal(err)
		}
		flush(t, nc)
		for _, name := range names {
			in, err := nats.Connect(w.s.URL(), importers["stream"+name], nats.NoReconnect(), nats.Timeout(harness.Patience))
			if err != nil {
				w.note("stream %s: %v", name, err)
				continue
			}
			all := subscribe(t, in, "stream."+name+".>")
			flush(t, in)
			w.note("stream %s: %d received", name, came(t, nc, "stream."+name+".only.x", in, all))
			in.Close()
			if in, err = nats.Connect(w.s.URL(), importers["service"+name], nats.NoReconnect(), nats.Timeout(harness.Patience)); err != nil {
				w.note("service %s: %v", name, err)
				continue
			}
			w.note("service %s: %s", name, asked(in, "service."+name+".only.x"))
			in.Close()
		}
		return w.out.String()
	})
}

// trade is an exporter whose exports need tokens, and an importer that has them.
type trade struct {
	from, to        *tenant
	publisher, user nats.Option
	sysUser         nats.Option
	sign            nkeys.KeyPair // a signing key of the exporter
	signKey         string
}

func newTrade(r *realm) *trade {
	x := &trade{sysUser: r.user(r.sys, nil)}
	x.sign, x.signKey = key(r.t, nkeys.CreateAccount)
	x.from = r.tenant(func(c *jwt.AccountClaims) {
		c.SigningKeys.Add(x.signKey)
		c.Exports.Add(&jwt.Export{Name: "s", Subject: "s.*", Type: jwt.Stream, TokenReq: true}, &jwt.Export{Name: "q", Subject: "q.*", Type: jwt.Service, TokenReq: true})
	})
	x.to = r.tenant(nil)
	x.to.claims.Imports = x.imports(0)
	x.publisher, x.user = x.from.user(nil), x.to.user(nil)
	return x
}

// imports are the importer's, with tokens of the signing key that last until
// expires.
func (x *trade) imports(expires int64) jwt.Imports {
	token := func(kind jwt.ExportType, subject string) string {
		return activation(x.to.r.t, x.sign, x.to.key, kind, subject, func(a *jwt.ActivationClaims) { a.IssuerAccount, a.Expires = x.from.key, expires })
	}
	return jwt.Imports{
		{Name: "s", Subject: "s.*", Account: x.from.key, Type: jwt.Stream, Token: token(jwt.Stream, "s.*")},
		{Name: "q", Subject: "q.*", Account: x.from.key, Type: jwt.Service, Token: token(jwt.Service, "q.*")},
	}
}

// traders are the connections of a trade.
type traders struct {
	t        *testing.T
	from, to *nats.Conn
	sub      *nats.Subscription
}

func (x *trade) open(t *testing.T, s *harness.Server) *traders {
	t.Helper()
	p := &traders{t: t, from: connect(t, s, x.publisher), to: connect(t, s, x.user)}
	if _, err := p.from.Subscribe("q.*", func(m *nats.Msg) { _ = m.Respond([]byte("served")) }); err != nil {
		t.Fatal(err)
	}
	p.sub = subscribe(t, p.to, "s.*")
	flush(t, p.from)
	flush(t, p.to)
	return p
}

// see tells what passes.
func (p *traders) see() string {
	return fmt.Sprintf("%d received, %s", came(p.t, p.from, "s.x", p.to, p.sub), asked(p.to, "q.x"))
}

// TestActivationsTakenAway changes accounts while activation tokens are in use.
func TestActivationsTakenAway(t *testing.T) {
	r := newRealm(t)
	x := newTrade(r)
	tokens := map[string]string{x.from.key: x.from.token(), x.to.key: x.to.token()}
	both := func(change func(e *jwt.Export)) func(c *jwt.AccountClaims) {
		return func(c *jwt.AccountClaims) {
			for _, e := range c.Exports {
				change(e)
			}
		}
	}
	hour := time.Now().Add(time.Hour)
	steps := []step{
		x.from.step("revoked", both(func(e *jwt.Export) { e.RevokeAt(x.to.key, hour) })),
		x.from.step("not revoked", both(func(e *jwt.Export) { e.ClearRevocation(x.to.key) })),
		x.from.step("all revoked", both(func(e *jwt.Export) { e.RevokeAt(jwt.All, hour) })),
		x.from.step("earlier revoked", both(func(e *jwt.Export) { e.ClearRevocation(jwt.All); e.RevokeAt(jwt.All, hour.Add(-2*time.Hour)) })),
		x.from.step("signing key gone", func(c *jwt.AccountClaims) { delete(c.SigningKeys, x.signKey) }),
		x.from.step("open", both(func(e *jwt.Export) { e.TokenReq = false })),
		x.from.step("closed", both(func(e *jwt.Export) { e.TokenReq = true })),
		x.from.step("signing key back", func(c *jwt.AccountClaims) { c.SigningKeys.Add(x.signKey) }),
		x.to.step("no tokens", func(c *jwt.AccountClaims) {
			for _, im := range c.Imports {
				im.Token = ""
			}
		}),
		x.to.step("tokens", func(c *jwt.AccountClaims) { c.Imports = x.imports(0) }),
		x.from.step("not exported", func(c *jwt.AccountClaims) { c.Exports = nil }),
		x.from.step("narrower", func(c *jwt.AccountClaims) {
			c.Exports.Add(&jwt.Export{Name: "s", Subject: "s.x", Type: jwt.Stream, TokenReq: true}, &jwt.Export{Name: "q", Subject: "q.x", Type: jwt.Service, TokenReq: true})
		}),
		x.from.step("wider", func(c *jwt.AccountClaims) {
			c.Exports = jwt.Exports{{Name: "s", Subject: "s.>", Type: jwt.Stream, TokenReq: true}, {Name: "q", Subject: "q.>", Type: jwt.Service, TokenReq: true}}
		}),
	}
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		w := r.town(t, seat, x.sysUser, tokens, "")
		p := x.open(t, w.s)
		w.note("at first: %s", p.see())
		for _, s := range steps {
			w.push(s)
			w.note("  %s", p.see())
		}
		return w.out.String()
	})
}

// TestActivationsEnd lets the time of activation tokens be over while they are in
// use, and gives new ones.
func TestActivationsEnd(t *testing.T) {
	r := newRealm(t)
	x := newTrade(r)
	tokens := map[string]string{x.from.key: x.from.token(), x.to.key: x.to.token()}
	good := x.to.token()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		w := r.town(t, seat, x.sysUser, tokens, "")
		p := x.open(t, w.s)
		const works = "1 received, served"
		err := stall.Retry(t, time.Second, func(attempt int) error {
			c := jwt.NewAccountClaims(x.to.key)
			c.Imports = x.imports(soon(3 << attempt))
			w.ask("", claimsOf(x.to.key, "UPDATE"), encode(t, c, r.op))
			if got := p.see(); got != works {
				return fmt.Errorf("before the activations expire: %s", got)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		w.out.Reset()
		var last string
		harness.Poll(t, "both end", func() bool {
			last = p.see()
			return strings.HasPrefix(last, "0 received") && !strings.HasSuffix(last, "served")
		})
		w.note("over: %s", last)
		w.push(step{"renewed", x.to.key, good})
		if seat == harness.Peregrine {
			if got := p.see(); got != works {
				t.Errorf("renewed: %s", got)
			}
		} // the reference gives old subscriptions nothing any more
		w.note("  %s", x.open(t, w.s).see())
		return w.out.String()
	})
}
