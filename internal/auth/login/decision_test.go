package login

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"peregrine/account"
)

// calloutHost is a server whose auth callout service puts everybody into the account APP.
type calloutHost struct {
	t        *testing.T
	settings Settings
	id       string // of the server
	issuer   nkeys.KeyPair
	issue    func(*jwt.UserClaims) // changes the issued user; may be nil
	asked    *jwt.AuthorizationRequestClaims
}

func newCalloutHost(t *testing.T) *calloutHost {
	issuer, _ := nkeys.CreateAccount(nkeys.AlgEd25519)
	key, _ := issuer.PublicKey()
	return &calloutHost{t: t, issuer: issuer, settings: Settings{
		Callout: &CalloutOptions{Issuer: key, Account: "AUTH", AuthUsers: []string{"auth"}}, CalloutTimeout: time.Minute,
	}}
}

func (h *calloutHost) Settings() Settings     { return h.settings }
func (h *calloutHost) HasAccount(string) bool { return true }
func (h *calloutHost) Describe() ServerNames  { return ServerNames{ID: h.id} }

func (h *calloutHost) Ask(q CalloutRequest, answer func([]byte), _ func()) (cancel func(), err error) {
	if h.asked, err = jwt.DecodeAuthorizationRequestClaims(string(q.Body)); err != nil {
		return nil, err
	}
	user, response := jwt.NewUserClaims(h.asked.UserNkey), jwt.NewAuthorizationResponseClaims(h.asked.UserNkey)
	user.Audience, response.Audience = "APP", h.id
	if h.issue != nil {
		h.issue(user)
	}
	if response.Jwt, err = user.Encode(h.issuer); err != nil {
		return nil, err
	}
	body, err := response.Encode(h.issuer)
	answer([]byte(body))
	return func() {}, err
}

// decide returns the outcome of a login at a listener with the directory d. It does not wait for turns.
func (h *calloutHost) decide(d *account.Directory, c account.Client) (id *account.Identity, denial *account.Denial) {
	h.t.Helper()
	if h.settings.Directory == nil {
		h.settings.Directory = d
	}
	key, _ := nkeys.CreateServer(nkeys.AlgEd25519)
	h.id, _ = key.PublicKey()
	s, err := New(Config{Host: h, Key: key, Workers: func() int { return 1 }, Log: new(warnings)})
	if err != nil {
		h.t.Fatal(err)
	}
	c.Peer, h.asked = netip.MustParseAddrPort("127.0.0.1:1"), nil
	r := d.Decide(&c)
	v := finding{id: r.Identity, err: r.Err, directory: d, configured: r.User}
	outcome := make(chan error, 1)
	if service, asked := s.calloutFor(&c, v); asked {
		s.callout(service, &c, v, func(issued *account.Identity, err error) { id = issued; outcome <- err })
	} else {
		id = v.id
		outcome <- v.err
	}
	denial, _ = errors.AsType[*account.Denial](<-outcome)
	return id, denial
}

func named(kind account.ConnectionTypes, user, pass string) account.Client {
	return account.Client{Type: kind, User: user, Pass: pass}
}

func TestCalloutCannotLiftProxyRequired(t *testing.T) {
	f := func(c account.Contents, client account.Client) {
		t.Helper()
		h, d := newCalloutHost(t), directoryOf(t, c)
		if _, denial := h.decide(d, client); denial == nil || denial.Kind != account.ProxyRequired {
			t.Errorf("without a proxy: %v", denial)
		}
		client.ProxyKey = "UPROXY"
		if id, denial := h.decide(d, client); denial != nil || id.Account != "APP" {
			t.Errorf("through a proxy: %v", denial)
		}
	}
	users := account.Contents{NoAuthUser: "u", Users: []*account.User{
		{Name: "u", Password: "x", ProxyRequired: true, ConnectionTypes: account.Standard}, {Nkey: "UKEY", ProxyRequired: true},
	}}
	f(users, named(account.Standard, "u", "x"))
	f(users, named(account.Standard, "u", "known to the service"))
	f(users, named(account.Standard, "", ""))
	f(users, named(account.WebSocket, "u", "x"))
	f(users, account.Client{Type: account.Standard, Nkey: "UKEY"})
	f(account.Contents{User: "auth", Password: "x", ProxyRequired: true}, named(account.Standard, "other", "x"))
}

func TestCalloutSeesTheUserThatTheServerHasSelected(t *testing.T) {
	h, users := newCalloutHost(t), []*account.User{{Name: "ann@example.com"}, {Name: "guest", Password: "x"}}
	c := named(account.Standard, "admin", "")
	c.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{{EmailAddresses: []string{"ann@example.com"}}}}
	h.decide(directoryOf(t, account.Contents{Users: users, CertificateMap: true}), c)
	if got := h.asked.ConnectOptions.Username; got != "ann@example.com" || h.asked.ClientInformation.User != got {
		t.Errorf("the holder of a certificate appears as %q and %q", got, h.asked.ClientInformation.User)
	}
	h.decide(directoryOf(t, account.Contents{Users: users, NoAuthUser: "guest"}), named(account.Standard, "", ""))
	if got := h.asked.ConnectOptions; got.Username != "guest" || got.Password != "x" {
		t.Errorf("a client without credentials appears as %q", got.Username)
	}
}

func TestAuthUsersAreThoseOfTheListener(t *testing.T) {
	h := newCalloutHost(t)
	h.settings.Directory = directoryOf(t, account.Contents{User: "auth", Password: "x"})
	c := named(account.WebSocket, "auth", "")
	c.Token = "web"
	h.decide(directoryOf(t, account.Contents{Token: "web"}), c)
	if h.asked == nil {
		t.Error("the name of the service avoids the callout at a listener that does not know it")
	}
}

func TestCalloutDecidesAboutLeafNodesOfAllAccounts(t *testing.T) {
	h := newCalloutHost(t)
	h.settings.Callout.AllowedAccounts = []string{"APP"}
	d := directoryOf(t, account.Contents{
		Accounts: []*account.Definition{account.NewDefinition("OTHER")}, Users: []*account.User{{Name: "u", Password: "x", Account: "OTHER"}},
	})
	h.decide(d, named(account.Standard, "u", "x"))
	if h.asked != nil {
		t.Error("the service is asked about a client of another account")
	}
	h.decide(d, named(account.LeafNode, "u", "x"))
	if h.asked == nil || h.asked.ClientInformation.Kind != "Leafnode" {
		t.Errorf("question about a leaf node: %v", h.asked)
	}
}

func TestEveryRefusalAfterAnAnswerIsForTheAccountOfTheService(t *testing.T) {
	f := func(issue func(*jwt.UserClaims), want string) {
		t.Helper()
		h := newCalloutHost(t)
		h.issue = issue
		_, denial := h.decide(directoryOf(t, account.Contents{User: "auth", Password: "x"}), named(account.Standard, "u", "x"))
		if denial == nil || denial.Account != "AUTH" || !strings.HasPrefix(denial.Reason, want) {
			t.Errorf("refusal %#v, want the reason %q", denial, want)
		}
	}
	f(func(u *jwt.UserClaims) { u.ProxyRequired = true }, "Proxy connection required")
	f(func(u *jwt.UserClaims) { u.Expires = 1 }, "Error validating user JWT")
	f(func(u *jwt.UserClaims) { u.Src.Add("192.0.2.0/24") }, `Authorized user on account "AUTH" not allowed from source`)
	f(func(u *jwt.UserClaims) { u.AllowedConnectionTypes.Add("MQTT") }, `Authorized user on account "AUTH" not allowed to use`)
	f(func(u *jwt.UserClaims) { u.IssuerAccount = u.Subject }, "Error")
}
