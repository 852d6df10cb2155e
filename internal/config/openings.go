package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"peregrine/internal/config/grammar"
)

// This file finds options that admit more clients than their author expects, mostly because a variable is empty.

// credential makes an option for a user name, password, token or key. An empty value would turn the protection off, so it is an error.
func credential[T any](name string, at func(T) *string, s Spec) entry[T] {
	return notEmpty(text(name, at, ranged(s, "not empty")))
}

// notEmpty makes e refuse an empty text.
func notEmpty[T any](e entry[T]) entry[T] {
	return refusing(e, func(r *reader, k key) bool {
		if k.Kind != grammar.String || k.Str != "" {
			return false
		}
		r.refuseEmpty(k)
		return true
	})
}

// refuseEmpty reports a credential or a list of restrictions that is empty.
func (r *reader) refuseEmpty(k key) {
	advice := "set it, or remove the key"
	if k.Variable != "" {
		advice = "set the environment variable " + k.Variable
	}
	r.errorf(k.Value, "%s is empty, so it would protect nothing: %s", k.name, advice)
}

// userPassword is the option for the password of a user. Only a no_auth_user may have an empty one, because it needs no credentials.
func userPassword(s Spec) entry[*User] {
	return then(text("password", func(u *User) *string { return &u.Password }, s), func(r *reader, k key, u *User) {
		if k.Kind != grammar.String || k.Str != "" {
			return
		}
		r.later = append(r.later, func() {
			if !r.opts.isNoAuthUser(u.ID()) {
				r.refuseEmpty(k)
			}
		})
	})
}

func (o *Options) isNoAuthUser(id string) bool {
	return id == o.NoAuthUser || (o.WebSocket != nil && id == o.WebSocket.NoAuthUser) || (o.MQTT != nil && id == o.MQTT.NoAuthUser)
}

func isEmptyList(v *grammar.Value) bool {
	return v != nil && v.Kind == grammar.List && len(v.List) == 0
}

// checkAllowList reports an empty allow list, which counts as absent, unless other keys close all subjects.
func (r *reader) checkAllowList(c *choice, onlyResponses bool) {
	if c != nil && isEmptyList(c.allowed) && !onlyResponses && !contains(c.Deny, ">") {
		r.errorf(c.allowed, `this allow list is empty, so it would allow every subject: add one, or write deny: ">" to allow none`)
	}
}

// checkDefaultPermissions returns an error if the permissions in the top-level authorization apply to nobody.
func (o *Options) checkDefaultPermissions() error {
	a := o.Authorization
	if a == nil || !a.DefaultPermissions.restrict() || o.firstSet("authorization.users") != "" || o.hasGlobalRule() {
		return nil
	}
	return o.problemAt("authorization.default_permissions", "these permissions would restrict nobody, because they apply only to "+
		"the list users of this block: put the user into that list, move them into an account, or remove the key")
}

func (o *Options) checkGatewayPermissions(a *Authorization) error {
	if a == nil || !a.DefaultPermissions.restrict() {
		return nil
	}
	return o.problemAt("gateway.authorization.default_permissions", "these permissions would restrict nobody, because gateways have none")
}

// restrict reports whether p closes some subject. p may be nil.
func (p *Permissions) restrict() bool {
	closes := func(s *SubjectPermission) bool {
		return s != nil && (len(s.Deny) > 0 || (s.Allow != nil && !contains(s.Allow, ">")))
	}
	return p != nil && (closes(p.Publish) || closes(p.Subscribe))
}

// hasGlobalRule reports whether OpenID Connect admits clients to the global account.
func (o *Options) hasGlobalRule() bool {
	return slices.ContainsFunc(o.peregrine().OIDC, func(i *OIDC) bool {
		return slices.ContainsFunc(i.Rules, func(u *OIDCRule) bool { return u.Account == GlobalAccount })
	})
}

// missesClients reports whether the block v omits its account, although no client logs in to the global one.
func (o *Options) missesClients(v *grammar.Value) bool {
	for name := range v.Map.All() {
		if strings.EqualFold(name, "account") {
			return false
		}
	}
	return o.firstSet("authorization.users", "authorization.auth_callout") == "" && !o.hasGlobalRule() &&
		slices.ContainsFunc(o.Accounts, func(a *Account) bool { return len(a.Users) > 0 && a.Name != o.systemAccount() })
}

// checkOpenings returns an error for an option that looks like a protection and is none.
func (o *Options) checkOpenings() error {
	if o.open() {
		if path := o.firstSet("authorization.password", "authorization.users"); path != "" {
			return o.problemAt(path, "authorization has no user, so everybody could connect: add one, or remove the key")
		}
		if path := o.firstSet("operator", "trusted_keys", "peregrine.oidc"); path != "" {
			return o.problemAt(path, "this list of issuers is empty, so everybody could connect: add one, or remove the key")
		}
	}
	if o.ProxyProtocol && len(o.peregrine().ProxyAddresses) == 0 {
		return o.problemAt("proxy_protocol", "with proxy_protocol, every client could claim any address: "+
			"name the proxies in peregrine { proxy_addresses }")
	}
	err := cmp.Or(o.checkClientCertificates("tls", o.TLS), o.checkDefaultPermissions())
	if l := o.LeafNode; l != nil {
		err = cmp.Or(err, o.checkClientCertificates("leafnodes.tls", l.TLS), o.checkLeafUsers(l.Authorization))
	}
	if w := o.WebSocket; w != nil {
		err = cmp.Or(err, o.checkClientCertificates("websocket.tls", w.TLS), o.checkHasUser("websocket", "token"), o.checkOrigins(w))
	}
	if m := o.MQTT; m != nil {
		err = cmp.Or(err, o.checkClientCertificates("mqtt.tls", m.TLS), o.checkHasUser("mqtt", "token"))
	}
	if h := o.peregrine().HTTPAPI; h != nil {
		err = cmp.Or(err, o.checkClientCertificates("peregrine.http_api.tls", h.TLS))
	}
	if c := o.Cluster; c != nil {
		err = cmp.Or(err, o.checkPins("cluster.tls", c.TLS), o.checkHasUser("cluster"))
	}
	if g := o.Gateway; g != nil {
		err = cmp.Or(err, o.checkPins("gateway.tls", g.TLS), o.checkHasUser("gateway"), o.checkGatewayPermissions(g.Authorization))
	}
	return err
}

// checkHasUser returns an error if the authorization in a block has a password, but neither a user nor one of the other keys.
func (o *Options) checkHasUser(block string, others ...string) error {
	prefix := block + ".authorization."
	for _, key := range append(others, "user") {
		if o.firstSet(prefix+key) != "" {
			return nil
		}
	}
	if path := o.firstSet(prefix + "password"); path != "" {
		return o.problemAt(path, "the password of "+block+" has no user, so nobody would be asked for it: add the user")
	}
	return nil
}

func (o *Options) checkOrigins(w *WebSocket) error {
	if path := o.firstSet("websocket.allowed_origins"); path != "" && len(w.AllowedOrigins) == 0 && !w.SameOrigin {
		return o.problemAt(path, "allowed_origins is empty, so it would exclude no page: add one, or remove the key")
	}
	return nil
}

func (o *Options) checkLeafUsers(a *LeafAuthorization) error {
	const users = "leafnodes.authorization.users"
	if a != nil && len(a.Users) == 0 && a.User+a.Nkey == "" && o.firstSet(users) != "" && o.open() {
		return o.problemAt(users, "this list of users is empty, so every leaf node could connect: add one, or remove the key")
	}
	return o.checkHasUser("leafnodes", "nkey", "users")
}

// checkClientCertificates returns an error if a listener would accept the client certificates of strangers.
func (o *Options) checkClientCertificates(path string, t *TLS) error {
	if err := o.checkPins(path, t); err != nil || t == nil {
		return err
	}
	if (t.Verify || t.VerifyOptional) && len(t.pairs) > 0 && t.CAFile == "" && len(t.PinnedCerts) == 0 {
		return o.problemAt(path, "tls verifies clients without a ca_file, so it would accept the certificates of every public authority: "+
			"name your authority in ca_file, or the system's bundle if you mean all")
	}
	return nil
}

func (o *Options) checkPins(path string, t *TLS) error {
	path += ".pinned_certs"
	if t != nil && len(t.PinnedCerts) == 0 && o.firstSet(path) != "" {
		return o.problemAt(path, "pinned_certs is empty, so it would exclude no certificate: add one, or remove the key")
	}
	return nil
}

// adviseOpenings warns of openings that ordinary files have on purpose.
func (o *Options) adviseOpenings() {
	if o.open() && o.firstSet("accounts") != "" {
		o.advise(o.where["accounts"], "no account has a user, so everybody may connect")
	}
	if a := o.Authorization; a != nil && a.User != "" && a.Password == "" {
		o.adviseName(o.where["authorization.user"], a.User)
	}
	if o.TLS == nil || !o.TLS.Map { // otherwise certificates identify clients
		for _, u := range o.AllUsers() {
			if u.Nkey == "" && u.Password == "" {
				o.adviseName(u.Pos, u.Name)
			}
		}
	}
	if o.TLS != nil && len(o.TLS.pairs) == 0 {
		o.advise(o.where["tls"], "tls has no certificate, so no client can finish a handshake")
	}
}

func (o *Options) adviseName(pos grammar.Pos, name string) {
	o.advise(pos, fmt.Sprintf("user %q has no password: everybody who knows the name can log in", name))
}

// firstSet returns the path of the first of these options that is set, or "".
func (o *Options) firstSet(paths ...string) string {
	for _, path := range paths {
		if _, ok := o.where[path]; ok {
			return path
		}
	}
	return ""
}

// open reports whether clients can connect without credentials.
func (o *Options) open() bool {
	a := o.Authorization
	return (a == nil || (a.User == "" && a.Token == "" && a.Callout == nil)) && len(o.AllUsers()) == 0 &&
		!o.hasOperators() && len(o.peregrine().OIDC) == 0
}
