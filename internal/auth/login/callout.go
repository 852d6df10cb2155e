package login

import (
	"cmp"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"peregrine/account"
	"peregrine/account/operator"
)

// CalloutOptions configure an auth callout: a service that has the last word on
// logins. They are for servers without operators; in operator mode each account
// names its own service.
type CalloutOptions struct {
	Issuer          string   // public account key that signs its answers
	Account         string   // account in which the service listens; "" is the global account
	AuthUsers       []string // users that log in without the service, the service's own user among them
	XKey            string   // public curve key that encrypts questions and answers; "": no encryption
	AllowedAccounts []string // accounts whose users the service decides about; none: all accounts
}

// CalloutRequest is a question to an auth callout service, to be published on operator.CalloutSubject.
type CalloutRequest struct {
	Account string // in which the service listens
	XKey    string // value of the header operator.CalloutXKey; "": no header
	Body    []byte
}

// calloutFor returns the service that decides about a client, or nil. asked is
// false for clients that log in without the service.
func (s *Service) calloutFor(c *account.Client, v finding) (service *operator.Callout, asked bool) {
	if u := v.user; u != nil {
		x := u.Account.External()
		if x == nil || v.err != nil {
			return nil, false
		}
		service = s.service(u.Account.Name, x.XKey)
		service.Claims, service.Trust = u.Account, s.host.Settings().Operator.Trust
		service.Lookup = s.accounts.Lookup
		return service, u.Account.Judges(u.Claims.Subject)
	}
	o := s.host.Settings().Callout
	if s.accounts != nil || o == nil || !isLeaf(c) && !o.delegates(v) {
		return nil, false
	}
	name := o.Account
	if name == "" {
		name = account.Global
	}
	service = s.service(name, o.XKey)
	service.Issuer = o.Issuer
	service.Lookup = func(name string) (*operator.Account, error) {
		if name == "" || !s.host.HasAccount(name) {
			return nil, operator.ErrMissing
		}
		return nil, nil
	}
	user := v.configuredUser(c)
	return service, user == "" || !slices.Contains(o.AuthUsers, user)
}

func isLeaf(c *account.Client) bool { return c.Type&(account.LeafNode|account.LeafNodeWS) != 0 }

// delegates reports whether the service decides about clients of the account in
// v. The global account always counts, since it receives clients without an
// account of their own. The service decides about all leaf nodes.
func (o *CalloutOptions) delegates(v finding) bool {
	if v.err != nil || v.id.Account == "" || v.id.Account == account.Global {
		return true
	}
	return len(o.AllowedAccounts) == 0 || slices.Contains(o.AllowedAccounts, v.id.Account)
}

// configuredUser returns the name or key of the user of the client's listener that the client
// logged in as or, if it was refused, claimed to be. It returns "" if there is no such user.
func (v finding) configuredUser(c *account.Client) string {
	if v.configured != nil {
		return v.configured.ID()
	}
	if k := v.directory.Contents(); k.Token == "" && c.User == k.User {
		return k.User
	}
	return ""
}

// presented returns the client as a service sees it. As in nats-server, a user that the server has selected takes the place of
// the name that the client sent, so a service may rely on the name wherever certificates are mapped.
func (v finding) presented(c *account.Client) *account.Client {
	u := v.configured
	if u == nil {
		return c
	}
	as := *c
	switch {
	case u.Nkey != "":
		as.Nkey = u.Nkey
	case v.directory.Contents().CertificateMap:
		as.User = u.Name
	case c.User == "": // the no_auth_user
		as.User, as.Pass = u.Name, u.Password
	}
	return &as
}

// service returns a service with the fields that are the same for every
// callout.
func (s *Service) service(name, xkey string) *operator.Callout {
	info := s.host.Describe()
	return &operator.Callout{
		Account: name, XKey: xkey,
		Server: jwt.ServerID{
			Name: info.Name, Host: info.Host, ID: info.ID, Version: info.Version, Cluster: info.Cluster, Tags: s.host.Settings().Tags,
		},
	}
}

// errCalloutEnding is the reason for refusing clients whose log-in is still under way when the server shuts down.
var errCalloutEnding = errors.New("Authorization callout not available, eventing shut down") //nolint:staticcheck // a log line

// ending reports whether Shutdown has begun to stop the parts of the server.
func (s *Service) ending() bool {
	select {
	case <-s.quit:
		return true
	default:
		return false
	}
}

// callout asks a service about a client. It does not wait for the answer.
func (s *Service) callout(service *operator.Callout, c *account.Client, v finding, done func(*account.Identity, error)) {
	switch {
	case s.ending():
		s.refuseCallout(service, done, errCalloutEnding)
		return
	case !s.host.HasAccount(service.Account):
		s.refuseCallout(service, done, fmt.Errorf("No valid account %q for auth callout request: %w", service.Account, operator.ErrMissing)) //nolint:staticcheck // a log line
		return
	}
	if err := s.keys.choose(service, s.host.Settings()); err != nil {
		s.refuseCallout(service, done, err)
		return
	}
	q, err := question(c, v)
	if err != nil {
		s.refuseCallout(service, done, err)
		return
	}
	timeout := s.host.Settings().CalloutTimeout
	body, xkey, err := service.Ask(q, time.Now(), timeout)
	if err != nil {
		s.refuseCallout(service, done, err)
		return
	}
	w := new(calloutWait)
	silent := func() {
		s.log.Debugf("Authorization callout response not received in time on account %q", service.Account)
		done(nil, &account.Denial{Account: service.Account, Unjudged: true})
	}
	cancel, err := s.host.Ask(CalloutRequest{Account: service.Account, XKey: xkey, Body: body}, func(answer []byte) {
		if w.over() {
			// Checking the signature, and perhaps fetching an account, is too
			// slow for this goroutine.
			go func() { done(s.calloutAnswer(service, q, answer)) }()
		}
	}, func() {
		if w.over() {
			silent()
		}
	})
	if err != nil {
		s.refuseCallout(service, done, fmt.Errorf("Error sending authorization request: %w", err)) //nolint:staticcheck // a log line
		return
	}
	w.start(cancel, timeout, silent)
}

// calloutAnswer checks an answer and returns the identity in it.
func (s *Service) calloutAnswer(service *operator.Callout, q *operator.Question, body []byte) (*account.Identity, error) {
	id, err := service.Answer(q, body, time.Now())
	if err != nil {
		told := &account.Denial{Account: service.Account, Reason: err.Error()}
		if d, ok := errors.AsType[*account.Denial](err); ok {
			told.Kind, told.Reason = d.Kind, cmp.Or(d.Reason, d.Detail, told.Reason)
			if d.Reason != "" {
				told.Detail, told.Loud = d.Detail, d.Loud
			}
		}
		s.log.Warnf("%s", told.Reason)
		return nil, told
	}
	id.ProxyKey = q.Client.ProxyKey
	return id, nil
}

func (s *Service) refuseCallout(service *operator.Callout, done func(*account.Identity, error), err error) {
	s.log.Warnf("%v", err)
	done(nil, &account.Denial{Account: service.Account, Reason: err.Error(), Unjudged: true})
}

// calloutWait is one question without an answer. Either the first answer or the
// timeout ends it.
type calloutWait struct {
	mu     sync.Mutex // guards all fields
	ended  bool
	cancel func()
	timer  *time.Timer
}

// start begins to wait. It calls silent if no answer comes within timeout.
func (w *calloutWait) start(cancel func(), timeout time.Duration, silent func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended {
		cancel()
		return
	}
	w.cancel = cancel
	w.timer = time.AfterFunc(timeout, func() {
		if w.over() {
			silent()
		}
	})
}

// over ends the wait. It returns false if the wait had already ended.
func (w *calloutWait) over() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended {
		return false
	}
	w.ended = true
	if w.cancel != nil {
		w.cancel()
		w.timer.Stop()
	}
	return true
}

// question describes a client to a service.
func question(c *account.Client, v finding) (*operator.Question, error) {
	pair, err := nkeys.CreateUser(nkeys.AlgEd25519)
	if err != nil {
		return nil, fmt.Errorf("creating a user key: %w", err)
	}
	key, err := pair.PublicKey()
	if err != nil {
		return nil, fmt.Errorf("creating a user key: %w", err)
	}
	c = v.presented(c)
	q := &operator.Question{
		Client: c, Proxied: c.ProxyKey != "", ProxyRequired: v.needsProxy(), UserKey: key, Token: c.JWT,
		Info: jwt.ClientInformation{Host: c.Peer.Addr().Unmap().String(), ID: c.ID, Name: c.Name, Kind: "Client", Type: clientType(c), MQTT: c.MQTTClientID},
		TLS:  clientTLS(c.TLS),
	}
	q.Info.User, _ = c.Shown()
	if isLeaf(c) {
		q.Info.Kind, q.Info.Type = "Leafnode", ""
	}
	if u := v.user; u != nil {
		q.Token, q.ProxyRequired = u.Token, u.Claims.ProxyRequired
		q.Info.Tags, q.Info.NameTag = u.Claims.Tags, u.Claims.Name
		if c.Nkey == "" && c.User == "" {
			q.Info.User = u.Claims.Subject
		}
	}
	return q, nil
}

// clientTLS describes the client's side of a TLS connection. It returns nil
// without TLS.
func clientTLS(state *tls.ConnectionState) *jwt.ClientTLS {
	if state == nil {
		return nil
	}
	encode := func(raw []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: raw}))
	}
	out := &jwt.ClientTLS{Version: tlsVersionName(state.Version), Cipher: tls.CipherSuiteName(state.CipherSuite)}
	for _, chain := range state.VerifiedChains {
		var certs jwt.StringList
		for _, cert := range chain {
			certs = append(certs, encode(cert.Raw))
		}
		out.VerifiedChains = append(out.VerifiedChains, certs)
	}
	if len(out.VerifiedChains) == 0 {
		for _, cert := range state.PeerCertificates {
			out.Certs = append(out.Certs, encode(cert.Raw))
		}
	}
	return out
}

// tlsVersionName returns "1.3" for TLS 1.3, and so on.
func tlsVersionName(v uint16) string {
	if v < tls.VersionTLS10 || v > tls.VersionTLS13 {
		return fmt.Sprintf("Unknown [0x%x]", v)
	}
	return fmt.Sprintf("1.%d", v-tls.VersionTLS10)
}

// clientType is how c's connection is called to services.
func clientType(c *account.Client) string {
	switch c.Type {
	case account.WebSocket:
		return "websocket"
	case account.MQTT, account.MQTTWS:
		return "mqtt"
	}
	return "nats"
}
