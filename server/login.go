package server

import (
	"cmp"
	"runtime"

	"github.com/nats-io/nkeys"

	"peregrine/account"
	"peregrine/account/operator"
	"peregrine/codec"
	"peregrine/internal/auth/login"
	"peregrine/internal/auth/resolver"
	"peregrine/internal/certs"
	"peregrine/internal/delivery"
	"peregrine/loop"
)

// Authenticator decides the identity of a client. Options.Authenticator replaces the
// server's own authenticator, which decides by Options.Directory. It has one method:
//
//	Authenticate(c *account.Client, done func(*account.Identity, error))
//
// Authenticate calls done once, before it returns or later, and from any goroutine. It is
// called on an event loop and must not wait. The server reads nothing from the client
// until done is called, for at most two minutes. Authenticate must not change c.
//
// If the error is an *account.Denial, it selects the reason for closing the connection;
// any other error closes it for bad credentials.
type Authenticator = login.Authenticator

// CalloutOptions configure an auth callout: a service that has the last word on
// logins. They are for servers without operators; in operator mode each account
// names its own service.
type CalloutOptions = login.CalloutOptions

// login returns the options for package login.
func (o *Options) login() login.Settings {
	return login.Settings{
		Directory: o.Directory, Authenticator: o.Authenticator, Operator: o.Operator, Callout: o.Callout,
		Issuers: o.OIDC, TrustedProxies: o.TrustedProxies, CalloutTimeout: o.AuthTimeout, Debug: o.Debug,
		Algorithms: o.Algorithms, Tags: o.Tags, VerifiesCertificates: o.TLS.verifies(),
	}
}

// completeDirectory tells the directory about all listeners, before each of them derives its own variant.
func (o *Options) completeDirectory() (err error) {
	if o.Directory == nil {
		if o.Directory, err = account.NewDirectory(account.Contents{}); err != nil {
			return err
		}
	}
	if types := o.mappedTypes(); types != o.Directory.Contents().MappedTypes {
		o.Directory, err = o.Directory.Variant(func(c *account.Contents) { c.MappedTypes = types })
	}
	return err
}

// mappedTypes returns the kinds of connections at which a certificate can select a user of the directory.
func (o *Options) mappedTypes() (types account.ConnectionTypes) {
	if !o.DontListen && o.Directory.Contents().CertificateMap {
		types |= account.Standard
	}
	if (o.WebSocket != nil && o.WebSocket.TLS.maps()) || (o.HTTP != nil && o.HTTP.TLS.maps()) {
		types |= account.WebSocket
	}
	if o.MQTT != nil && o.MQTT.TLS.maps() {
		types |= account.MQTT | account.MQTTWS
	}
	if l := o.LeafNode; l != nil && l.Port != 0 && l.TLS.maps() && len(l.Users) == 0 {
		types |= account.LeafNode | account.LeafNodeWS
	}
	// Over WebSocket, MQTT and leaf nodes map by their own blocks, but the WebSocket listener has to ask for the certificate.
	if w := o.WebSocket; w == nil || w.TLS == nil || (!w.TLS.Verify && !w.TLS.IfGiven) {
		types &^= account.MQTTWS | account.LeafNodeWS
	}
	return types
}

// prepareLogins creates s.tokens and s.logins. key belongs to the server's id.
func (s *Server) prepareLogins(key nkeys.KeyPair) (err error) {
	if s.options().Operator != nil {
		s.tokens = resolver.New(resolver.Config{Host: resolverHost{s}, Hub: s.hub, System: s.sys, Log: s.log, Quit: s.quit})
	}
	s.logins, err = login.New(login.Config{
		Host: loginHost{s}, Accounts: s.tokens, Key: key, Alias: s.api.addAlias, Workers: loginWorkers, Log: s.log, Quit: s.quit,
	})
	return err
}

// loginWorkers leaves half of the CPUs to the loops.
func loginWorkers() int { return max(1, min(loopsDefault, runtime.GOMAXPROCS(0))/2) }

// loginHost implements login.Host.
type loginHost struct{ srv *Server }

func (h loginHost) Settings() login.Settings    { return h.srv.options().login() }
func (h loginHost) HasAccount(name string) bool { return h.srv.accounts.find(name) != nil }

func (h loginHost) Describe() login.ServerNames {
	info := h.srv.info.Load()
	return login.ServerNames{Name: info.Name, Host: info.Host, ID: h.srv.id, Version: Version, Cluster: info.Cluster}
}

func (h loginHost) Ask(q login.CalloutRequest, answer func([]byte), nobody func()) (cancel func(), err error) {
	acc := h.srv.accounts.find(q.Account)
	if acc == nil {
		return nil, operator.ErrMissing
	}
	m := &delivery.OwnedMessage{Subject: operator.CalloutSubject, Payload: q.Body}
	if q.XKey != "" {
		m.Header = codec.AppendHeaderEnd(codec.AppendHeaderLine(codec.AppendHeaderStart(nil), operator.CalloutXKey, q.XKey))
	}
	return h.srv.api.queues.answers.Ask(acc, m, func(m *delivery.OwnedMessage) { answer(m.Payload) }, nobody)
}

// authenticateLeaf decides about a leaf node.
func (s *Server) authenticateLeaf(link *loop.Conn, c *account.Client, done func(*account.Identity, error)) {
	o := s.options()
	l := o.LeafNode
	users := login.LinkUsers{Directory: l.directoryFor(c.Type), Own: len(l.Users) > 0}
	s.logins.AuthenticateLink(link, users, c, func(id *account.Identity, err error) {
		if err == nil && id == nil {
			err = account.Denied("no identity")
		}
		if err == nil && l.NeedsName && id.Configured != nil && id.Configured.Name != c.User {
			id = nil
			err = account.Denied("the leaf node has not sent the name of its user")
		}
		if err != nil {
			s.api.tellLeafRefused(c, denialOf(err))
			done(id, err)
			return
		}
		own := *id // others may share it
		if !id.ByService && !o.login().Required(l.directory) {
			own = *account.NewIdentity(l.Account)
			own.ProxyKey = id.ProxyKey
		}
		own.Expires = certs.LimitToPeer(own.Expires, c.TLS)
		done(&own, nil)
	})
}

// reviewLeaf implements cluster.LeafOptions.Review. It spares resolvers and auth callout services the logins that a reload cannot affect.
func reviewLeaf(before, after *Options, c *account.Client, id *account.Identity) (now *account.Identity, known bool) {
	m := login.Member{
		Identity: id, Claimed: cmp.Or(c.Nkey, c.User), Account: cmp.Or(id.Account, account.Global),
		Before: before.LeafNode.directoryFor(c.Type), After: after.LeafNode.directoryFor(c.Type),
	}
	switch verdict, updated := login.Review(before.login(), after.login(), m); {
	case verdict == login.Update:
		return updated, true
	case verdict == login.Reconnect && id.Configured != nil && !id.ByService:
		return nil, true
	case verdict == login.Keep && (id.ByService || id.Key != "") && m.Before.SameLogins(m.After):
		return id, true
	}
	return nil, false
}
