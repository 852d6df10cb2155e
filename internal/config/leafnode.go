package config

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"peregrine/internal/config/grammar"
)

// LeafNode has the options of leaf nodes: links that extend an account to another server.
type LeafNode struct {
	Host          string
	Port          int // -1 is any free port, 0 is no listener
	Authorization *LeafAuthorization
	TLS           *TLS
	Advertise     string
	NoAdvertise   bool
	Reconnect     time.Duration
	DialTimeout   time.Duration
	MinVersion    string
	Compression   Compression
	Isolate       bool
	PingInterval  time.Duration // 0: as for clients
	MaxPingsOut   int           // 0: as for clients
	WriteDeadline time.Duration // 0: as for clients
	WriteTimeout  WriteTimeout
	Remotes       []*LeafRemote
}

// LeafAuthorization has the credentials of leaf nodes that connect to this
// server.
type LeafAuthorization struct {
	User, Password string
	Nkey           string
	Account        string
	Timeout        time.Duration
	ProxyRequired  bool
	Users          []*User
}

var leafBlock = block[*LeafNode]{entries: []entry[*LeafNode]{
	address("listen", func(l *LeafNode) *string { return &l.Host }, func(l *LeafNode) *int { return &l.Port },
		Spec{Part: PartLeafNode, Doc: "Listen address for leaf nodes."}),
	text("host", func(l *LeafNode) *string { return &l.Host },
		Spec{Aliases: []string{"net"}, Default: "0.0.0.0", Range: "a host name or address", Part: PartLeafNode, Doc: "Host for leaf nodes."}),
	integer("port", func(l *LeafNode) *int { return &l.Port },
		Spec{Unset: "none", Range: "-1 (any free port) to 65535", Part: PartLeafNode, Doc: "Port for leaf nodes."}),
	then(nested("authorization", notBlock,
		func(l *LeafNode) **LeafAuthorization { return &l.Authorization }, &leafAuthBlock,
		Spec{Unset: "leaf nodes are clients of the global account", Reload: Partly, ReloadNote: "all keys except timeout", Part: PartLeafNode, Doc: "Leaf node authentication."}),
		func(r *reader, k key, l *LeafNode) {
			if err := l.Authorization.check(); err != nil {
				r.errorf(k.Value, "%v", err)
			}
		}),
	tlsBlockAs("tls", &leafTLSBlock, func(l *LeafNode) **TLS { return &l.TLS },
		Spec{Reload: Live, Part: PartLeafNode, Doc: "TLS for inbound leaf node connections."}),
	text("advertise", func(l *LeafNode) *string { return &l.Advertise },
		Spec{Aliases: []string{"leafnode_advertise"}, Unset: "the listen address", Range: "host or host:port", Part: PartLeafNode, Doc: "Address advertised to leaf nodes."}),
	boolean("no_advertise", func(l *LeafNode) *bool { return &l.NoAdvertise },
		Spec{Part: PartLeafNode, Doc: "Prevent any server from advertising this server's address to leaf nodes."}),
	duration("reconnect", "reconnect", func(l *LeafNode) *time.Duration { return &l.Reconnect },
		Spec{Aliases: []string{"reconnect_delay", "reconnect_interval"}, Default: `"1s"`, Part: PartLeafNode, Doc: "Delay before reconnecting to a remote."}),
	duration("dial_timeout", "", func(l *LeafNode) *time.Duration { return &l.DialTimeout },
		Spec{Default: `"1s"`, Part: PartLeafNode, Doc: "Timeout for connecting to a remote."}),
	custom("min_version", kindText, func(r *reader, k key, l *LeafNode) {
		version, ok := r.str(k.Value)
		if !ok {
			return
		}
		if err := checkMinVersion(version); err != nil {
			r.errorf(k.Value, "%v", err)
			return
		}
		l.MinVersion = version
	}, func(l *LeafNode) any { return l.MinVersion },
		Spec{Use: "MinVersion", Aliases: []string{"minimum_version"}, Unset: "all", Range: "2.8.0 or later", Part: PartLeafNode, Doc: "Minimum server version for leaf nodes."}),
	compression(CompressionS2Auto, func(l *LeafNode) *Compression { return &l.Compression },
		Spec{Unset: "s2_auto", Reload: Live, Log: "LeafNode Compression value is: %v", Part: PartLeafNode}),
	boolean("isolate_leafnode_interest", func(l *LeafNode) *bool { return &l.Isolate },
		Spec{Aliases: []string{"isolate"}, Part: PartLeafNode, Doc: "Do not send the subscriptions of one leaf node to another."}),
	duration("ping_interval", "", func(l *LeafNode) *time.Duration { return &l.PingInterval },
		Spec{Unset: "as for clients", Part: PartLeafNode, Doc: "Ping interval."}),
	integer("ping_max", func(l *LeafNode) *int { return &l.MaxPingsOut },
		Spec{Unset: "as for clients", Range: "1 or more", Part: PartLeafNode, Doc: "Unanswered pings allowed before the connection is closed."}),
	duration("write_deadline", "", func(l *LeafNode) *time.Duration { return &l.WriteDeadline },
		Spec{Unset: "as for clients", Part: PartLeafNode, Doc: "Socket write timeout."}),
	writeTimeout(func(l *LeafNode) *WriteTimeout { return &l.WriteTimeout }, Spec{Default: `"retry"`, Part: PartLeafNode}),
	listed(custom("remotes", kindBlocks, readRemotes, func(l *LeafNode) any { return l.Remotes },
		Spec{Use: "Remotes", Unset: "none", Range: "see the keys below", Reload: Partly, ReloadNote: "remotes can be added and removed; other changes depend on the key", Part: PartLeafNode, Doc: "Servers to connect to."}),
		&remoteBlock, func(l *LeafNode) []*LeafRemote { return l.Remotes }),
}}

var leafAuthBlock = block[*LeafAuthorization]{entries: []entry[*LeafAuthorization]{
	credential("user", func(a *LeafAuthorization) *string { return &a.User },
		Spec{Aliases: []string{"username"}, Unset: "none", Reload: Live, Part: PartLeafNode, Doc: "User name for all leaf nodes."}),
	credential("password", func(a *LeafAuthorization) *string { return &a.Password },
		Spec{Aliases: []string{"pass"}, Unset: "none", Secret: true, Reload: Live, Part: PartLeafNode, Doc: "Password for all leaf nodes."}),
	keyed("nkey", nkeyUser, "Not a valid public nkey for leafnode authorization", func(a *LeafAuthorization) *string { return &a.Nkey },
		Spec{Unset: "none", Range: "a public user key", Reload: Live, Part: PartLeafNode, Doc: "Public NKey for all leaf nodes."}),
	text("account", func(a *LeafAuthorization) *string { return &a.Account },
		Spec{Unset: "$G", Range: "an account", Reload: Live, Part: PartLeafNode, Doc: "Account that leaf nodes bind to."}),
	fixedTimeout(authTimeout("error parsing leafnode authorization config, 'timeout'", func(a *LeafAuthorization) *time.Duration { return &a.Timeout })),
	boolean("proxy_required", func(a *LeafAuthorization) *bool { return &a.ProxyRequired },
		Spec{Reload: Live, Part: PartLeafNode, Doc: "Require leaf nodes to connect through a trusted proxy."}),
	listed(custom("users", kindBlocks, readLeafUsers, func(a *LeafAuthorization) any { return a.Users },
		Spec{Use: "Users", Unset: "none", Range: "see the keys below", Reload: Live, Part: PartLeafNode, Doc: "Users for leaf nodes."}),
		&leafUserBlock, func(a *LeafAuthorization) []*User { return a.Users }),
}}

func fixedTimeout(e entry[*LeafAuthorization]) entry[*LeafAuthorization] {
	e.Reload, e.Log, e.Use, e.Part = Restart, "", "Timeout", PartLeafNode
	return e
}

func readLeafUsers(r *reader, k key, a *LeafAuthorization) {
	if k.Kind != grammar.List {
		r.errorf(k.Value, "Expected users field to be an array, got %v", k.Value)
		return
	}
	for _, e := range k.List {
		if e.Kind != grammar.Map {
			r.errorf(e, "Expected user entry to be a map/struct, got %v", e)
			continue
		}
		u := &User{Pos: e.Pos}
		leafUserBlock.read(r, e.Map, "", u)
		a.Users = append(a.Users, u)
	}
}

var leafUserBlock = block[*User]{entries: []entry[*User]{
	credential("user", func(u *User) *string { return &u.Name },
		Spec{Aliases: []string{"username"}, Unset: "none", Reload: Live, Part: PartLeafNode, Doc: "User name."}),
	credential("password", func(u *User) *string { return &u.Password },
		Spec{Aliases: []string{"pass"}, Unset: "none", Secret: true, Reload: Live, Part: PartLeafNode, Doc: "The user's password."}),
	text("account", func(u *User) *string { return &u.Account },
		Spec{Unset: "$G", Range: "an account", Reload: Live, Part: PartLeafNode, Doc: "Account that the user binds to."}),
	boolean("proxy_required", func(u *User) *bool { return &u.ProxyRequired },
		Spec{Reload: Live, Part: PartLeafNode, Doc: "Require the user to connect through a trusted proxy."}),
}}

// hasUsers reports whether leaf nodes have credentials of their own. l may be nil.
func (l *LeafNode) hasUsers() bool {
	if l == nil || l.Authorization == nil {
		return false
	}
	a := l.Authorization
	return a.User != "" || a.Nkey != "" || len(a.Users) > 0
}

// check returns an error if options contradict each other.
func (a *LeafAuthorization) check() error {
	if a == nil || len(a.Users) == 0 {
		return nil
	}
	if a.User != "" {
		return errors.New("can not have a single user/pass and a users array")
	}
	if a.Nkey != "" {
		return errors.New("can not have a single nkey and a users array")
	}
	seen := make(map[string]bool)
	for _, u := range a.Users {
		if seen[u.Name] {
			return fmt.Errorf("duplicate user %q detected in leafnode authorization", u.Name)
		}
		seen[u.Name] = true
	}
	return nil
}

var semver = pattern(`^(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*)(?:-[0-9A-Za-z-]+(?:\.[0-9A-Za-z-]+)*)?(?:\+[0-9A-Za-z-]+(?:\.[0-9A-Za-z-]+)*)?$`)

// checkMinVersion returns an error if version cannot be the minimum version of
// leaf nodes. Servers before 2.8.0 do not send their version.
func checkMinVersion(version string) error {
	parts := semver().FindStringSubmatch(version)
	if parts == nil {
		return errors.New("invalid leafnode's minimum version: invalid semver")
	}
	major, err := strconv.Atoi(parts[1])
	minor, err2 := strconv.Atoi(parts[2])
	if err = errors.Join(err, err2); err != nil {
		return fmt.Errorf("invalid leafnode's minimum version: %w", err)
	}
	if major < 2 || major == 2 && minor < 8 {
		return errors.New("the minimum version should be at least 2.8.0")
	}
	return nil
}

// expand replaces variables and a leading tilde in the name of a file.
func (e Env) expand(file string) (string, error) {
	file = os.Expand(file, func(name string) string {
		value, _ := e.LookupEnv(name)
		return value
	})
	rest, ok := strings.CutPrefix(file, "~")
	if !ok {
		return file, nil
	}
	home, _ := e.LookupEnv("HOME")
	if home == "" {
		return "", errors.New("failed to get home dir, require $HOME")
	}
	return filepath.Join(home, rest), nil
}

// checkLeafNode checks the options of leaf nodes against each other.
func (o *Options) checkLeafNode() error {
	l := o.LeafNode
	if l == nil {
		return nil
	}
	if err := l.Authorization.check(); err != nil {
		return err
	}
	seen := make(map[string]bool)
	for _, m := range l.Remotes {
		if seen[m.name()] {
			return fmt.Errorf("duplicate remote %s", m)
		}
		seen[m.name()] = true
	}
	if err := o.checkLeafAccounts(l); err != nil {
		return err
	}
	if err := l.Compression.complete(CompressionS2Auto); err != nil {
		return err
	}
	for _, m := range l.Remotes {
		if err := m.check(); err != nil {
			return err
		}
	}
	if g := o.Gateway; l.Port != 0 && g != nil && (g.Name != "" || g.Port != 0) && o.SystemAccount == "" {
		return errors.New("leaf nodes and gateways (both being defined) require a system account to also be configured")
	}
	return nil
}

// checkLeafAccounts returns an error for accounts that do not exist.
func (o *Options) checkLeafAccounts(l *LeafNode) error {
	auth := l.Authorization
	if auth == nil {
		auth = new(LeafAuthorization)
	}
	if len(o.Operators) > 0 {
		if len(auth.Users) > 0 {
			return errors.New("operator mode does not allow specifying users in leafnode config")
		}
		for _, m := range l.Remotes {
			if !isAccountID(m.Account) {
				return errors.New("operator mode requires account nkeys in remotes. " +
					"Please add an `account` key to each remote in your `leafnodes` section, to assign it to an account. " +
					"Each account value should be a valid account NKey ID starting with the letter 'A'")
			}
		}
		if l.Port != 0 && auth.Account != "" && !isAccountID(auth.Account) {
			return errors.New("operator mode and non account nkeys are incompatible")
		}
		return nil
	}
	missing := func(name, where string) error {
		system := name == SystemAccount && o.SystemAccount == "" && !o.NoSystemAccount
		if name == "" || name == GlobalAccount || system || o.account(name) != nil {
			return nil
		}
		return fmt.Errorf("cannot find local account %q specified in leafnode %s", name, where)
	}
	if err := missing(auth.Account, "authorization"); err != nil {
		return err
	}
	for _, u := range auth.Users {
		if err := missing(u.Account, "authorization"); err != nil {
			return err
		}
	}
	for _, m := range l.Remotes {
		if err := missing(m.Account, "remote"); err != nil {
			return err
		}
	}
	return nil
}

// redactURL returns u without its password.
func redactURL(u *url.URL) string {
	if _, has := u.User.Password(); !has {
		return u.String()
	}
	copied := *u
	copied.User = url.UserPassword(u.User.Username(), "xxxxx")
	return copied.String()
}
