package config

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"peregrine/internal/config/grammar"
)

// Cluster has the options of routes, the links between the servers of a cluster.
type Cluster struct {
	Name           string
	Host           string
	Port           int // -1 is any free port, 0 is no listener
	Authorization  *Authorization
	Routes         []*url.URL
	TLS            *TLS
	Advertise      string
	NoAdvertise    bool
	ConnectRetries int
	ConnectBackoff bool
	Permissions    *Permissions // Publish is import, Subscribe is export
	PoolSize       int          // negative: no pool
	Accounts       []string     // accounts with a route of their own
	Compression    Compression
	PingInterval   time.Duration // 0: as for clients, but at most 30 s
	MaxPingsOut    int           // 0: as for clients
	WriteDeadline  time.Duration // 0: as for clients
	WriteTimeout   WriteTimeout
}

// routePingMax is the longest ping interval of routes.
const routePingMax = 30 * time.Second

// reservedCluster is a name that no cluster may have.
const reservedCluster = "_"

var clusterBlock = block[*Cluster]{entries: []entry[*Cluster]{
	clusterName("name", "cluster", PartCluster, func(c *Cluster) *string { return &c.Name },
		Spec{Unset: "the gateway's name, else generated", Reload: Live, Flag: commandFlag(ClusterFlags, "cluster_name", "<name>", "Cluster name (default: generated)"), Doc: "Cluster name. Must be the same on every server."}),
	address("listen", func(c *Cluster) *string { return &c.Host }, func(c *Cluster) *int { return &c.Port },
		Spec{Flag: commandFlag(ClusterFlags, "cluster cluster_listen", "<url>", "Listen URL for routes, including any required credentials"), Part: PartCluster, Doc: "Listen address for routes."}),
	text("host", func(c *Cluster) *string { return &c.Host },
		Spec{Aliases: []string{"net"}, Default: "0.0.0.0", Range: "a host name or address", Part: PartCluster, Doc: "Host for routes."}),
	integer("port", func(c *Cluster) *int { return &c.Port },
		Spec{Unset: "none", Range: "-1 (any free port) to 65535", Part: PartCluster, Doc: "Port for routes."}),
	serverAuth("Cluster", func(c *Cluster) **Authorization { return &c.Authorization }, PartCluster, func(r *reader, k key, c *Cluster) {
		p := c.Authorization.DefaultPermissions
		if p == nil {
			return
		}
		if err := checkClusterPermissions(p); err != nil {
			r.errorf(k.Value, "%v", err)
			return
		}
		r.misuse(k.Value, k.name, `setting "permissions" within cluster authorization block is deprecated`)
		if c.Permissions == nil {
			c.Permissions = p
		}
	}),
	custom("routes", "list of URLs", func(r *reader, k key, c *Cluster) {
		if list, ok := r.list(k.Value); ok {
			c.Routes = r.urls(list, "route")
		}
	}, func(c *Cluster) any { return c.Routes },
		Spec{Use: "Routes", Unset: "none", Range: "such as nats://user:password@host:6222", Reload: Live, Log: "cluster routes", Flag: commandFlag(ClusterFlags, "routes", "<urls>", "Servers to connect to, separated by commas"), Part: PartCluster,
			Doc: "Seed servers to connect to. The rest are discovered automatically."}),
	tlsBlockAs("tls", &clusterTLSBlock, func(c *Cluster) **TLS { return &c.TLS },
		Spec{Reload: Live, Part: PartCluster, Doc: "Mutual TLS for routes."}),
	text("advertise", func(c *Cluster) *string { return &c.Advertise },
		Spec{Aliases: []string{"cluster_advertise"}, Unset: "the listen address", Range: "host or host:port", Reload: Live, Flag: commandFlag(ClusterFlags, "cluster_advertise", "<string>", "Address to advertise to other servers"), Part: PartCluster,
			Doc: "Address advertised to other servers."}),
	boolean("no_advertise", func(c *Cluster) *bool { return &c.NoAdvertise },
		Spec{Reload: Live, Flag: commandFlag(ClusterFlags, "no_advertise", "", "Do not advertise other servers to clients (default: %s)"), Part: PartCluster, Doc: "Do not advertise other servers to clients."}),
	integer("connect_retries", func(c *Cluster) *int { return &c.ConnectRetries },
		Spec{Unset: "0", Range: "0 or more", Reload: Live, Flag: commandFlag(ClusterFlags, "connect_retries", "<number>", "Connection retries for discovered servers"), Part: PartCluster, Doc: "Connection retries for discovered servers."}),
	boolean("connect_backoff", func(c *Cluster) *bool { return &c.ConnectBackoff },
		Spec{Reload: Live, Part: PartCluster, Doc: "Increase the delay after each failed attempt."}),
	permissionsOfCluster,
	integer("pool_size", func(c *Cluster) *int { return &c.PoolSize },
		Spec{Default: "3", Range: "1 or more; negative disables pooling", Reload: Live, Part: PartCluster, Doc: "Number of pooled routes to each server. Accounts are spread across them."}),
	texts("accounts", "accounts", func(c *Cluster) *[]string { return &c.Accounts },
		Spec{Unset: "the system account", Range: "accounts, each once", Reload: Live, Part: PartCluster, Doc: "Accounts that get a dedicated route."}),
	compression(CompressionS2Fast, func(c *Cluster) *Compression { return &c.Compression },
		Spec{Unset: "accept", Reload: Live, Part: PartCluster}),
	then(duration("ping_interval", "", func(c *Cluster) *time.Duration { return &c.PingInterval },
		Spec{Unset: "as for clients", Reload: Live, Part: PartCluster, Doc: "Ping interval. Values above 30s are capped."}),
		func(r *reader, k key, c *Cluster) {
			if c.PingInterval > routePingMax {
				r.warnf(k.Value, "Cluster 'ping_interval' will reset to %v which is the max for routes", routePingMax)
			}
		}),
	integer("ping_max", func(c *Cluster) *int { return &c.MaxPingsOut },
		Spec{Unset: "as for clients", Range: "1 or more", Reload: Live, Part: PartCluster, Doc: "Unanswered pings allowed before the connection is closed."}),
	duration("write_deadline", "", func(c *Cluster) *time.Duration { return &c.WriteDeadline },
		Spec{Unset: "as for clients", Reload: Live, Part: PartCluster, Doc: "Socket write timeout."}),
	writeTimeout(func(c *Cluster) *WriteTimeout { return &c.WriteTimeout }, Spec{Default: `"retry"`, Reload: Live, Part: PartCluster}),
}}

var permissionsOfCluster = inside(custom("permissions", kindBlock, func(r *reader, k key, c *Cluster) {
	before := len(r.Errors)
	p := r.permissions(k.Value)
	switch {
	case p == nil || len(r.Errors) > before:
		return
	case p.Responses != nil:
		r.errorf(k.Value, "Cluster permissions do not support dynamic responses")
		return
	}
	if err := checkClusterPermissions(p); err != nil {
		r.errorf(k.Value, "%v", err)
		return
	}
	c.Permissions = p
}, func(c *Cluster) any { return deref(c.Permissions) },
	Spec{Use: "Permissions", Unset: "unrestricted", Range: "see the keys below; no responses, no queues", Reload: Live, Part: PartCluster,
		Doc: "Subjects whose subscriptions are sent to the other servers (`import`), and accepted from them (`export`)."}), &permissionsBlock)

// clusterName makes the option for the name of a cluster.
func clusterName[T any](name, what string, part Part, at func(T) *string, s Spec) entry[T] {
	s = used(s, at)
	s.Range, s.Part = "no spaces", part
	return custom(name, kindText, func(r *reader, k key, into T) {
		text, ok := r.str(k.Value)
		switch {
		case !ok:
		case strings.Contains(text, " "):
			r.errorf(k.Value, "%s name cannot contain spaces", what)
		case text == reservedCluster:
			r.errorf(k.Value, "cluster name is reserved")
		default:
			*at(into) = text
		}
	}, func(t T) any { return *at(t) }, s)
}

// serverAuth is the authorization block for links between servers, with one user at most.
// Messages begin with what. after is called when the block has been read.
func serverAuth[T any](what string, at func(T) **Authorization, part Part, after func(*reader, key, T)) entry[T] {
	e := nested("authorization", notBlock, at, &authorizationBlock,
		Spec{Unset: "none", Reload: Live, Part: part, Doc: "Credentials for inbound and outbound connections."})
	rows := e.rows
	e.rows = func(all []Option, path string, find func(*Options) any) []Option {
		for _, o := range rows(nil, path, find) {
			switch o.Name() {
			case "user", "password", "timeout":
				if !strings.Contains(o.Path, "[]") {
					o.Spec = new(*o.Spec)
					o.Part, o.Flag, o.Log = part, CommandFlag{}, ""
					all = append(all, o)
				}
			}
		}
		return all
	}
	read := e.read
	e.read = func(r *reader, k key, into any) {
		*at(into.(T)) = nil
		read(r, k, into)
		a := *at(into.(T))
		switch {
		case a == nil:
		case a.hasUsers:
			r.errorf(k.Value, "%s authorization does not allow multiple users", what)
		case a.Token != "":
			r.errorf(k.Value, "%s authorization does not support tokens", what)
		case a.Callout != nil:
			r.errorf(k.Value, "%s authorization does not support callouts", what)
		case after != nil:
			after(r, k, into.(T))
		}
	}
	return e
}

// checkClusterPermissions returns an error for an invalid subject. Queues are invalid here.
func checkClusterPermissions(p *Permissions) error {
	for _, side := range []struct {
		name string
		p    *SubjectPermission
	}{{"import", p.Publish}, {"export", p.Subscribe}} {
		if side.p == nil {
			continue
		}
		if err := checkSubjects(side.p.Allow, false); err != nil {
			return fmt.Errorf("cluster %s allow: %w", side.name, err)
		}
		if err := checkSubjects(side.p.Deny, false); err != nil {
			return fmt.Errorf("cluster %s deny: %w", side.name, err)
		}
	}
	return nil
}

// urls reads URLs of the given kind. A duplicate is dropped with a warning.
func (r *reader) urls(list []*grammar.Value, kind string) []*url.URL {
	var all []*url.URL
	seen := make(map[string]bool)
	for _, v := range list {
		text, ok := r.str(v)
		if !ok {
			return nil
		}
		if seen[text] {
			r.misuse(v, text, fmt.Sprintf("Duplicate %s entry detected", kind))
			continue
		}
		seen[text] = true
		if u, ok := r.url(v, kind); ok {
			all = append(all, u)
		}
	}
	return all
}

// url reads a URL of the given kind.
func (r *reader) url(v *grammar.Value, kind string) (*url.URL, bool) {
	u, err := parseURL(v.Str, kind)
	if err != nil {
		r.errorf(v, "%v", err)
	}
	return u, err == nil
}

func parseURL(text, kind string) (*url.URL, error) {
	text = strings.TrimSpace(text)
	u, err := url.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("error parsing %s url [%q]", kind, text)
	}
	return u, nil
}

func urlTexts(urls []*url.URL) []string {
	var all []string
	for _, u := range urls {
		all = append(all, u.String())
	}
	return all
}

// checkCluster checks the cluster's options against each other. A cluster without a name
// gets the gateway's name.
func (o *Options) checkCluster() error {
	c := o.Cluster
	if g := o.Gateway; g != nil && g.Name != "" {
		if c == nil {
			c = new(Cluster)
			o.Cluster = c
		}
		if c.Name != "" && c.Name != g.Name {
			return errors.New("cluster name conflicts between cluster and gateway definitions")
		}
		c.Name = g.Name
	}
	if c == nil {
		return nil
	}
	if err := c.Compression.complete(CompressionS2Fast); err != nil {
		return err
	}
	if len(c.Accounts) > 0 && c.PoolSize < 0 {
		return errors.New("pool_size cannot be negative if pinned accounts are specified")
	}
	seen := make(map[string]bool)
	for _, name := range c.Accounts {
		if seen[name] {
			return fmt.Errorf("found duplicate account name %q in pinned accounts list %q", name, c.Accounts)
		}
		seen[name] = true
		if o.hasOperators() && !isAccountID(name) && name != o.systemAccount() {
			o.advise(o.where["cluster.accounts"], fmt.Sprintf("account %.60q gets no route, because it is no account ID", name))
		}
	}
	return nil
}
