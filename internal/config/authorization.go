package config

import (
	"strings"
	"time"

	"peregrine/internal/config/grammar"
)

// Authorization holds the credentials of clients. Accounts may have more users.
type Authorization struct {
	User, Password     string // for all clients
	Token              string // for all clients
	Timeout            time.Duration
	Users              []*User
	DefaultPermissions *Permissions
	Callout            *AuthCallout
	ProxyRequired      bool

	hasUsers bool // the key users is present, perhaps with an empty list
}

// User logs in with a password or an nkey.
type User struct {
	Pos             grammar.Pos
	Name, Password  string
	Nkey            string
	Permissions     *Permissions
	ConnectionTypes []string // in capitals; empty: all types
	ProxyRequired   bool
	Account         string // "" is the global account
}

// ID is the name that a client sends: the user name, or the public nkey.
func (u *User) ID() string {
	if u.Nkey != "" {
		return u.Nkey
	}
	return u.Name
}

// AuthCallout names a service that authenticates clients.
type AuthCallout struct {
	Issuer          string // account key
	Account         string
	AuthUsers       []string // the service's own users, which log in without it
	XKey            string   // curve key
	AllowedAccounts []string
}

var accessOptions = []entry[*Options]{
	then(nested("authorization", notBlock,
		func(o *Options) **Authorization { return &o.Authorization }, &authorizationBlock,
		Spec{Unset: "none", Reload: Partly, ReloadNote: "depends on the key", Doc: "Client authentication."}),
		checkAuthorization),
	listed(custom("accounts", kindBlocks, readAccounts, func(o *Options) any { return o.Accounts },
		Spec{Unset: "only the global account", Range: "a list of names, or a map with a block for each name", Reload: Live, Log: "accounts",
			Use: "Accounts", Doc: "Accounts, each with an isolated subject namespace."}), &accountBlock, func(o *Options) []*Account { return o.Accounts }),
	custom("mappings", "map of subjects", func(r *reader, k key, o *Options) { o.Mappings = r.mappings(k.Value, GlobalAccount) },
		func(o *Options) any { return o.Mappings },
		Spec{Aliases: []string{"maps"}, Unset: "none", Range: mappingRange, Reload: Live, Log: "accounts",
			Use: "Mappings", Doc: "Subject mappings for the global account."}),
	text("no_auth_user", func(o *Options) *string { return &o.NoAuthUser },
		Spec{Unset: "none", Range: "a user or nkey that exists", Reload: Partly, ReloadNote: "can only be removed, together with its user",
			Doc: "User for clients without credentials."}),
	text("system_account", func(o *Options) *string { return &o.SystemAccount },
		Spec{Aliases: []string{"system"}, Unset: "$SYS", Range: "an account", Reload: Partly, ReloadNote: "can only change from `$SYS` to unset",
			Doc: "Account for server events and system services."}),
	boolean("no_system_account", func(o *Options) *bool { return &o.NoSystemAccount },
		Spec{Aliases: []string{"no_system", "no_sys_acc"}, Aside: true, Doc: "Run without a system account."}),
	tlsBlockAs("tls", &clientTLSBlock, func(o *Options) **TLS { return &o.TLS },
		Spec{Unset: "none", Reload: Partly, ReloadNote: "all but `verify_and_map` and `connection_rate_limit`", Use: "TLS", Doc: "TLS for client connections."}),
	boolean("allow_non_tls", func(o *Options) *bool { return &o.AllowNonTLS },
		Spec{Aside: true, Doc: "Also accept clients without TLS."}),
	inside(custom("ocsp", "boolean or block", readOCSP, func(o *Options) any { return deref(o.OCSP) },
		Spec{Unset: "only must-staple certificates", Range: "true is auto, false is never; or see the keys below",
			Reload: Live, Log: "OCSP", Use: "OCSP", Doc: "OCSP stapling for the server's certificates."}), &ocspBlock),
	inside(custom("ocsp_cache", "boolean or block", readOCSPCache, func(o *Options) any { return deref(o.OCSPCache) },
		Spec{Unset: "local", Range: "true is local, false is none; or see the keys below",
			Reload: Live, Log: "OCSP peer cache", Use: "OCSPCache", Doc: "Cache of OCSP responses for peer certificates."}), &ocspCacheBlock),
	nested("proxies", "expected proxies to be a map/struct, got %s", func(o *Options) **Proxies { return &o.Proxies }, &proxiesBlock,
		Spec{Unset: "none", Reload: Live, Doc: "NATS proxies between clients and this server."}),
}

// deref returns the block that p points to, or nil for an absent block, for
// comparisons.
func deref[T any](p *T) any {
	if p == nil {
		return nil
	}
	return *p
}

// authorizationBlock has the keys of authorization blocks with users: those for
// clients, clusters and gateways.
var authorizationBlock = block[*Authorization]{entries: []entry[*Authorization]{
	credential("user", func(a *Authorization) *string { return &a.User },
		Spec{Aliases: []string{"username"}, Unset: "none", Reload: Live, Log: "authorization username", Flag: commandFlag(AccessFlags, "user", "<user>", "User required for connections"), Doc: "User name for all clients."}),
	credential("password", func(a *Authorization) *string { return &a.Password },
		Spec{Aliases: []string{"pass"}, Unset: "none", Range: "text or a bcrypt hash", Reload: Live, Log: "authorization password", Flag: commandFlag(AccessFlags, "pass", "<password>", "Password required for connections"),
			Secret: true, Doc: "Password for all clients."}),
	credential("token", func(a *Authorization) *string { return &a.Token },
		Spec{Unset: "none", Range: "text or a bcrypt hash; not with users", Reload: Live, Log: "authorization token", Flag: commandFlag(AccessFlags, "auth", "<token>", "Authorization token required for connections"),
			Secret: true, Doc: "Token for all clients."}),
	authTimeout("error parsing authorization config, 'timeout'", func(a *Authorization) *time.Duration { return &a.Timeout }),
	listed(custom("users", kindBlocks, func(r *reader, k key, a *Authorization) {
		a.Users, a.hasUsers = r.users(k.Value)
	}, func(a *Authorization) any { return a.Users },
		Spec{Unset: "none", Range: "see the keys below", Reload: Live, Log: "authorization users", Use: "Options.AllUsers", Doc: "Users in the global account."}),
		&userBlock, func(a *Authorization) []*User { return a.Users }),
	permissions("default_permissions", []string{"default_permission", "permissions"}, func(a *Authorization) **Permissions { return &a.DefaultPermissions },
		"Permissions for users that do not define their own."),
	inside(custom("auth_callout", kindBlock, func(r *reader, k key, a *Authorization) {
		if c := r.callout(k.Value); c != nil {
			a.Callout = c
		}
	}, func(a *Authorization) any { return deref(a.Callout) },
		Spec{Aliases: []string{"auth_hook"}, Unset: "none", Use: "Callout", Doc: "Delegate authentication to a service."}), &calloutBlock),
	boolean("proxy_required", func(a *Authorization) *bool { return &a.ProxyRequired },
		Spec{Doc: "Require clients to connect through a trusted proxy."}),
}}

// authTimeout is the option for the time that a peer has to log in.
func authTimeout[T any](complaint string, at func(T) *time.Duration) entry[T] {
	return custom("timeout", kindSeconds, func(r *reader, k key, into T) {
		d, ok := r.timeout(k.Value, complaint)
		if !ok {
			return
		}
		if d > time.Minute {
			r.misuse(k.Value, k.name, highTimeout(k.Value, d))
		}
		*at(into) = d
	}, func(t T) any { return *at(t) },
		Spec{Unset: "2 s, or the TLS timeout plus 1 s", Range: "up to 60 seconds, more with a warning", Reload: Live, Log: "authorization timeout = %v",
			Use: "Authorization.Timeout", Doc: "Authentication timeout."})
}

// checkAuthorization reports conflicts within the block for clients, and with the accounts
// read before it.
func checkAuthorization(r *reader, k key, o *Options) {
	a := o.Authorization
	if a == nil {
		return
	}
	if (a.User != "" || a.Password != "") && a.Token != "" {
		r.errorf(k.Value, "Cannot have a user/pass and token")
		return
	}
	known := make(map[string]bool)
	for _, acc := range o.Accounts {
		for _, u := range acc.Users {
			known[u.ID()] = true
		}
	}
	if a.hasUsers || len(known) > 0 {
		if a.User != "" {
			r.errorf(k.Value, "Can not have a single user/pass and a users array")
			return
		}
		if a.Token != "" {
			r.errorf(k.Value, "Can not have a token and a users array")
			return
		}
	}
	for _, u := range a.Users {
		if known[u.ID()] {
			r.errorf(k.Value, "Duplicate %s %q detected", u.kind(), u.ID())
			return
		}
		known[u.ID()] = true
	}
}

// kind is "nkey" for a user with an nkey, else "user".
func (u *User) kind() string {
	if u.Nkey != "" {
		return "nkey"
	}
	return "user"
}

var userBlock = block[*User]{entries: []entry[*User]{
	credential("user", func(u *User) *string { return &u.Name },
		Spec{Aliases: []string{"username"}, Unset: "required without `nkey`", Range: "a unique name", Reload: Live, Doc: "User name."}),
	userPassword(
		Spec{Aliases: []string{"pass"}, Unset: "none", Range: "text or a bcrypt hash", Reload: Live, Secret: true, Doc: "The user's password."}),
	text("nkey", func(u *User) *string { return &u.Nkey },
		Spec{Unset: "required without `user`", Range: "a public user key", Reload: Live, Doc: "Public NKey, used instead of a name and password."}),
	permissions("permissions", []string{"permission", "authorization"}, func(u *User) **Permissions { return &u.Permissions },
		"Subjects on which the user may publish and subscribe."),
	custom("allowed_connection_types", kindTexts, readConnectionTypes, func(u *User) any { return u.ConnectionTypes },
		Spec{Aliases: []string{"connection_types", "clients"}, Unset: "all", Range: strings.Join(connectionTypes, ", ") + ", in any case", Reload: Live,
			Use: "ConnectionTypes", Doc: "Connection types that the user may use."}),
	boolean("proxy_required", func(u *User) *bool { return &u.ProxyRequired },
		Spec{Reload: Live, Doc: "Require the user to connect through a trusted proxy."}),
}}

// connectionTypes are the kinds of connections to which a user can be
// restricted.
var connectionTypes = []string{"STANDARD", "WEBSOCKET", "LEAFNODE", "LEAFNODE_WS", "MQTT", "MQTT_WS", "IN_PROCESS"}

func readConnectionTypes(r *reader, k key, u *User) {
	names, ok := r.texts(k.Value, "allowed connection types")
	if !ok {
		return
	}
	if isEmptyList(k.Value) {
		r.refuseEmpty(k)
	}
	var unknown []string
	for _, name := range names {
		if name = strings.ToUpper(name); contains(connectionTypes, name) {
			u.ConnectionTypes = append(u.ConnectionTypes, name)
		} else {
			unknown = append(unknown, name)
		}
	}
	if len(unknown) > 0 {
		r.errorf(k.Value, "invalid connection types %q", unknown)
	}
}

// users reads a list of users. It returns false if the value is not a list.
func (r *reader) users(v *grammar.Value) ([]*User, bool) {
	if v.Kind != grammar.List {
		r.errorf(v, "Expected users field to be an array, got %v", v)
		return nil, false
	}
	var users []*User
	for _, e := range v.List {
		if e.Kind != grammar.Map {
			r.errorf(e, "Expected user entry to be a map/struct, got %v", e)
			continue
		}
		u := &User{Pos: e.Pos}
		userBlock.read(r, e.Map, "", u)
		last := lastKey(e)
		switch {
		case u.Nkey == "" && u.Name == "":
			r.errorf(last, "User entry requires a user")
		case u.Nkey != "" && !isKey(nkeyUser, u.Nkey):
			r.errorf(last, "Not a valid public nkey for a user")
		case u.Nkey != "" && (u.Name != "" || u.Password != ""):
			r.errorf(last, "Nkey users do not take usernames or passwords")
		default:
			users = append(users, u)
			continue
		}
		return nil, false
	}
	return users, true
}

// lastKey returns the place at which nats-server reports an error about a whole
// map: the last key that it read, or the map itself if it is empty.
func lastKey(v *grammar.Value) *grammar.Value {
	last := v
	for _, e := range v.Map.All() {
		last = e
	}
	return last
}

func (r *reader) callout(v *grammar.Value) *AuthCallout {
	if v.Kind != grammar.Map {
		r.errorf(v, "Expected authorization callout to be a map/struct, got %v", v)
		return nil
	}
	c := &AuthCallout{Account: GlobalAccount}
	before := len(r.Errors)
	calloutBlock.read(r, v.Map, "", c)
	// An unknown key does not count as one of the required keys.
	unknown := 0
	for name := range v.Map.All() {
		if calloutBlock.keys().find(name) == nil {
			unknown++
		}
	}
	if len(r.Errors)-before > unknown {
		return c
	}
	if c.Account == "" {
		c.Account = GlobalAccount
	}
	switch last := lastKey(v); {
	case c.Issuer == "":
		r.errorf(last, "Authorization callouts require an issuer to be specified")
	case len(c.AuthUsers) == 0:
		r.errorf(last, "Authorization callouts require authorized users to be specified")
	}
	for _, name := range c.AllowedAccounts {
		r.later = append(r.later, func() {
			if r.opts.account(name) == nil {
				r.errorf(v, "auth_callout allowed account %q not found in configured accounts", name)
			}
		})
	}
	return c
}

var calloutBlock = block[*AuthCallout]{
	unknown: "Unknown field %q parsing authorization callout",
	entries: []entry[*AuthCallout]{
		keyed("issuer", nkeyAccount, "Expected callout user to be a valid public account nkey, got %q", func(c *AuthCallout) *string { return &c.Issuer },
			Spec{Unset: "required", Range: "a public account key", Use: "Issuer", Doc: "Key that signs callout responses."}),
		text("account", func(c *AuthCallout) *string { return &c.Account },
			Spec{Aliases: []string{"acc"}, Default: `"$G"`, Range: "an account", Doc: "Account in which the service runs."}),
		names("auth_users", "Expected auth_users field to be an array, got %s", func(c *AuthCallout) *[]string { return &c.AuthUsers },
			Spec{Aliases: []string{"users"}, Unset: "required", Range: "users or nkeys", Use: "AuthUsers", Doc: "The service's own users, who bypass the callout."}),
		keyed("xkey", nkeyCurve, "Expected callout xkey to be a valid public xkey, got %q", func(c *AuthCallout) *string { return &c.XKey },
			Spec{Aliases: []string{"key"}, Unset: "none", Range: "a public curve key", Use: "XKey", Doc: "Key that encrypts requests."}),
		names("allowed_accounts", "Expected allowed accounts field to be an array, got %s", func(c *AuthCallout) *[]string { return &c.AllowedAccounts },
			Spec{Unset: "all", Range: "configured accounts", Use: "AllowedAccounts", Doc: "Accounts whose configured users go through the callout. Users in other accounts bypass it."}),
	},
}

// keyed is an option for a public nkey. wrong is the message for any other text; it may
// have a verb for the text.
func keyed[T any](name string, kind nkeyKind, wrong string, at func(T) *string, s Spec) entry[T] {
	return custom(name, kindText, func(r *reader, k key, into T) {
		text, ok := r.str(k.Value)
		if !ok {
			return
		}
		*at(into) = text
		switch {
		case isKey(kind, text):
		case strings.Contains(wrong, "%"):
			r.errorf(k.Value, wrong, text)
		default:
			r.errorf(k.Value, "%s", wrong)
		}
	}, func(t T) any { return *at(t) }, used(s, at))
}

// names is an option that takes a list of strings.
func names[T any](name, wrong string, at func(T) *[]string, s Spec) entry[T] {
	return custom(name, "list of strings", func(r *reader, k key, into T) {
		if k.Kind != grammar.List {
			r.errorf(k.Value, wrong, k.Kind)
			return
		}
		for _, e := range k.List {
			if text, ok := r.str(e); ok {
				*at(into) = append(*at(into), text)
			}
		}
	}, func(t T) any { return *at(t) }, s)
}
