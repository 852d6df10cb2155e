package config

import (
	"cmp"
	"crypto/fips140"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Complete sets the defaults of options that neither the file nor flags set, and then
// calls Check. The options do not change after that.
func (o *Options) Complete() error {
	r := &reader{opts: o, where: o.where}
	if o.Peregrine == nil {
		o.Peregrine = new(Peregrine)
	}
	topBlock.keys().complete(r, ".", o)
	if o.JetStream != nil {
		o.JetStream.complete(r, o.StoreDir)
	}
	if len(r.Errors) > 0 {
		// A default that cannot be read is a bug in the table.
		panic("config: " + r.Error())
	}
	o.completeTop()
	o.completeConnectLine()
	o.adviseOpenings()
	o.completePermissions()
	if c := o.Cluster; c != nil {
		o.completeCluster(c)
	}
	if l := o.LeafNode; l != nil {
		for _, m := range l.Remotes {
			m.complete()
			orMode(&m.Compression, CompressionS2Auto)
		}
		if l.Port != 0 {
			orMode(&l.Compression, CompressionS2Auto)
		}
		if a := l.Authorization; a != nil {
			orDuration(&a.Timeout, authTimeoutFor(l.TLS))
		}
	}
	for _, l := range o.listeners() {
		// Without a port there is no listener, and the default host has no meaning.
		_, host := o.where[l.path+".host"]
		_, listen := o.where[l.path+".listen"]
		if *l.port == 0 && !host && !listen {
			*l.host = ""
		}
	}
	if g := o.Gateway; g != nil {
		g.PingInterval = min(g.PingInterval, gatewayPingMax)
		if a := g.Authorization; a != nil {
			orDuration(&a.Timeout, authTimeoutFor(g.TLS))
		}
	}
	return o.Check()
}

// authTimeoutFor returns the default time to log in. With TLS it includes the handshake.
func authTimeoutFor(t *TLS) time.Duration {
	if t == nil {
		return 2 * time.Second
	}
	return t.Timeout + time.Second
}

func orDuration(v *time.Duration, deft time.Duration) {
	if *v == 0 {
		*v = deft
	}
}

func orMode(c *Compression, deft string) {
	c.Mode = cmp.Or(c.Mode, deft)
}

func (o *Options) completeTop() {
	o.HTTPHost = cmp.Or(o.HTTPHost, o.Host)
	if a := o.Authorization; a != nil {
		orDuration(&a.Timeout, authTimeoutFor(o.TLS))
	}
}

// completePermissions gives users without permissions those of their account.
func (o *Options) completePermissions() {
	give := func(users []*User, p *Permissions) {
		for _, u := range users {
			if u.Permissions == nil {
				u.Permissions = p
			}
		}
	}
	if a := o.Authorization; a != nil {
		give(a.Users, a.DefaultPermissions)
	}
	for _, a := range o.Accounts {
		give(a.Users, a.DefaultPermissions)
	}
}

func (o *Options) completeCluster(c *Cluster) {
	if c.Port != 0 {
		orMode(&c.Compression, CompressionAccept)
	}
	c.PingInterval = min(c.PingInterval, routePingMax)
	if a := c.Authorization; a != nil {
		orDuration(&a.Timeout, authTimeoutFor(c.TLS))
	}
	// Accounts have routes of their own only if there is a pool.
	if c.Port != 0 && c.PoolSize > 0 && !o.NoSystemAccount && !contains(c.Accounts, o.systemAccount()) {
		c.Accounts = append(c.Accounts, o.systemAccount())
	}
}

// Check returns an error if options contradict each other. The text is the one
// with which nats-server refuses to start. Check also gives some values their
// final form.
func (o *Options) Check() error {
	for _, check := range []func() error{
		o.checkLimits, o.checkPorts, o.checkOperators, o.checkAlgorithms, o.checkLeafNode, o.checkAuth, o.checkGateway,
		o.checkCluster, o.checkMQTT, o.checkJetStream, o.checkWebSocket, o.checkHTTPAPI, o.checkBackup, o.checkOpenings,
	} {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

// checkAuth checks the auth callout, no_auth_user and the advertised address.
func (o *Options) checkAuth() error {
	if a := o.Authorization; a != nil && a.Callout != nil && fips140.Enabled() {
		return errors.New("'auth_callout' cannot be configured in FIPS-140 mode")
	}
	if err := o.checkNoAuthUser(o.NoAuthUser); err != nil {
		return err
	}
	if _, _, err := o.Advertised(); err != nil {
		return fmt.Errorf("invalid client_advertise value of %s, err=%w", o.ClientAdvertise, err)
	}
	return o.checkAdvertised()
}

// checkAdvertised checks the addresses that other servers are told.
func (o *Options) checkAdvertised() error {
	type address struct{ block, text string }
	var all []address
	if c := o.Cluster; c != nil {
		all = append(all, address{"cluster", c.Advertise})
	}
	if g := o.Gateway; g != nil {
		all = append(all, address{"gateway", g.Advertise})
	}
	if l := o.LeafNode; l != nil {
		all = append(all, address{"leafnodes", l.Advertise})
	}
	for _, a := range all {
		if _, _, err := SplitAdvertised(a.text); err != nil {
			return fmt.Errorf("invalid %s.advertise value of %s, err=%w", a.block, a.text, err)
		}
	}
	return nil
}

// Advertised splits ClientAdvertise into host and port, see SplitAdvertised.
func (o *Options) Advertised() (host string, port int, err error) {
	return SplitAdvertised(o.ClientAdvertise)
}

// SplitAdvertised splits the value of an option such as client_advertise into host and port.
// host is empty if address is; port 0 stands for the port of the listener.
func SplitAdvertised(address string) (host string, port int, err error) {
	if address == "" {
		return "", 0, nil
	}
	host, text, err := net.SplitHostPort(address)
	if missing := (*net.AddrError)(nil); errors.As(err, &missing) && strings.Contains(missing.Err, "missing port") {
		host, text, err = net.SplitHostPort(address + ":0")
	}
	if err == nil {
		port, err = strconv.Atoi(strings.TrimSpace(text))
		if err != nil {
			err = fmt.Errorf("%q is not a port", text)
		}
	}
	if err != nil {
		return "", 0, err
	}
	return strings.TrimSpace(host), max(port, 0), nil
}

// checkNoAuthUser returns an error if no user has that name.
func (o *Options) checkNoAuthUser(id string) error {
	if id == "" {
		return nil
	}
	if len(o.Operators) > 0 {
		return errors.New("no_auth_user not compatible with Trusted Operator")
	}
	users := o.AllUsers()
	if slices.ContainsFunc(users, func(u *User) bool { return u.ID() == id }) {
		return nil
	}
	if len(users) == 0 {
		return fmt.Errorf("no_auth_user: %q present, but users/nkeys are not defined", id)
	}
	return fmt.Errorf("no_auth_user: %q not present as user or nkey in authorization block or account configuration", id)
}

// checkPorts returns an error for a port out of range.
func (o *Options) checkPorts() error {
	type port struct {
		name string
		n    int
	}
	ports := []port{{"port", o.Port}, {"http_port", o.HTTPPort}, {"https_port", o.HTTPSPort}, {"prof_port", o.ProfPort}}
	for _, l := range o.listeners() {
		ports = append(ports, port{l.path + ".port", *l.port})
	}
	for _, p := range ports {
		if p.n < -1 || p.n > 65535 {
			return fmt.Errorf("%s must be between -1 and 65535, not %d", p.name, p.n)
		}
	}
	return nil
}

// listener is the listen address in a block.
type listener struct {
	path string // of the block
	host *string
	port *int
}

// listeners returns the listen addresses of all blocks that are present.
func (o *Options) listeners() []listener {
	var all []listener
	if c := o.Cluster; c != nil {
		all = append(all, listener{"cluster", &c.Host, &c.Port})
	}
	if g := o.Gateway; g != nil {
		all = append(all, listener{"gateway", &g.Host, &g.Port})
	}
	if l := o.LeafNode; l != nil {
		all = append(all, listener{"leafnodes", &l.Host, &l.Port})
	}
	if w := o.WebSocket; w != nil {
		all = append(all, listener{"websocket", &w.Host, &w.Port})
	}
	if m := o.MQTT; m != nil {
		all = append(all, listener{"mqtt", &m.Host, &m.Port})
	}
	if h := o.peregrine().HTTPAPI; h != nil {
		all = append(all, listener{"peregrine.http_api", &h.Host, &h.Port})
	}
	return all
}
