package assembly

import (
	"crypto/tls"
	"fmt"
	"net/url"
	"os"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"peregrine/account"
	"peregrine/cluster"
	"peregrine/internal/certs"
	"peregrine/internal/config"
	"peregrine/server"
)

// leafNodeOptions converts the block leafnodes. It returns nil if there is none.
func leafNodeOptions(o *config.Options) (*server.LeafNodeOptions, error) {
	l := o.LeafNode
	if l == nil {
		return nil, nil
	}
	out := &server.LeafNodeOptions{
		Used: usesLeafNodes(o),
		Host: l.Host, Port: l.Port, Advertise: l.Advertise, NoAdvertise: l.NoAdvertise, PingInterval: l.PingInterval, MaxPingsOut: l.MaxPingsOut,
		WriteDeadline: l.WriteDeadline, CloseSlow: l.WriteTimeout == config.WriteTimeoutClose, MinVersion: l.MinVersion, Isolate: l.Isolate,
		Reconnect: l.Reconnect,
	}
	if o.JetStream != nil {
		out.ExtensionHint = o.JetStream.ExtensionHint
	}
	out.HubPeers = make(map[*cluster.LeafRemote]*certs.PeerOptions)
	out.Compression, out.Thresholds = linkCompression(l.Compression)
	if a := l.Authorization; a != nil {
		out.Account = a.Account
		out.AuthTimeout = a.Timeout
		if a.User != "" { // as in nats-server, an nkey beside it has no effect
			out.Users = []*account.User{{Name: a.User, Password: a.Password, Account: a.Account, ProxyRequired: a.ProxyRequired}}
			out.NeedsName = true
		} else if a.Nkey != "" {
			out.Users = []*account.User{{Nkey: a.Nkey, Account: a.Account, ProxyRequired: a.ProxyRequired}}
		}
		for _, u := range a.Users {
			out.Users = append(out.Users, &account.User{Name: u.Name, Password: u.Password, Account: u.Account,
				ProxyRequired: u.ProxyRequired || a.ProxyRequired})
		}
	}
	if t := l.TLS; t != nil {
		of, err := certOptions(t)
		if err != nil {
			return nil, err
		}
		out.TLS = &server.TLSOptions{Options: of, Timeout: t.Timeout, HandshakeFirst: t.HandshakeFirst,
			HandshakeFallback: t.HandshakeFallback, Map: t.Map}
	}
	for name, domain := range o.DefaultJSDomain {
		if domain == "" {
			out.PlainStreams = append(out.PlainStreams, name)
		}
	}
	for _, m := range l.Remotes {
		if m.Disabled {
			continue
		}
		r, err := leafRemote(l, m)
		if err != nil {
			return nil, err
		}
		if t := m.TLS; t != nil {
			if p := peerOptions(t); p != nil {
				out.HubPeers[r] = p
			}
		}
		out.Remotes = append(out.Remotes, r)
	}
	return out, nil
}

// linkCompression converts the compression of a link.
func linkCompression(c config.Compression) (mode string, thresholds []time.Duration) {
	switch c.Mode {
	case config.CompressionNotSupported:
		return "", nil
	case "":
		return config.CompressionS2Auto, nil
	}
	return c.Mode, c.Thresholds
}

func leafRemote(l *config.LeafNode, m *config.LeafRemote) (*cluster.LeafRemote, error) {
	orSecond := func(values ...time.Duration) time.Duration {
		for _, d := range values {
			if d > 0 {
				return d
			}
		}
		return time.Second
	}
	r := &cluster.LeafRemote{
		URLs: m.URLs, Account: m.Account, Hub: m.Hub, DenyImports: m.DenyImports, DenyExports: m.DenyExports, NoRandomize: m.NoRandomize,
		FirstInfoTimeout: orSecond(m.FirstInfoTimeout), DialTimeout: orSecond(m.DialTimeout, l.DialTimeout),
		Isolate: m.Isolate, RequestIsolation: m.RequestIsolation, IgnoreDiscovered: m.IgnoreDiscovered, TLSTimeout: server.DefaultTLSTimeout,
	}
	r.Compression, r.Thresholds = linkCompression(m.Compression)
	r.Migrate = m.Migrate
	r.MigrateDelay = m.MigrateDelay
	r.WebCompression, r.WebNoMasking = m.WSCompression, m.WSNoMasking
	var err error
	if r.Proxy, err = httpProxy(m.Proxy, r.DialTimeout); err != nil {
		return nil, err
	}
	if t := m.TLS; t != nil {
		of, err := certOptions(t)
		if err != nil {
			return nil, err
		}
		r.TLS = of.Config()
		r.HandshakeFirst = t.HandshakeFirst
		if t.Timeout > 0 {
			r.TLSTimeout = t.Timeout
		}
		r.CheckHub = func(s tls.ConnectionState) error {
			if _, err := of.CheckPinned(s.PeerCertificates); err != nil {
				return err
			}
			return of.CheckIssuer(&s)
		}
		if len(t.PinnedCerts) > 0 {
			r.TLS.VerifyConnection = r.CheckHub
		}
	}
	switch {
	case m.Credentials != "":
		r.Login = m.Credentials
		r.Credentials = func() (string, nkeys.KeyPair, error) { return credentials(m.Credentials) }
	case m.Nkey != "":
		key, err := nkeys.FromSeed([]byte(m.Nkey))
		if err == nil {
			r.Login, err = key.PublicKey()
		}
		if err != nil {
			return nil, err
		}
		r.Credentials = func() (string, nkeys.KeyPair, error) { return "", key, nil }
	}
	return r, nil
}

// httpProxy converts the block proxy of a remote. It returns nil if there is none.
func httpProxy(p *config.LeafProxy, timeout time.Duration) (*cluster.HTTPProxy, error) {
	if p == nil {
		return nil, nil
	}
	where, err := url.Parse(p.URL)
	if err != nil {
		return nil, err
	}
	out := &cluster.HTTPProxy{URL: where, Username: p.Username, Password: p.Password, Timeout: timeout, TLSTimeout: server.DefaultTLSTimeout}
	if p.Timeout > 0 {
		out.Timeout = p.Timeout
	}
	if t := p.TLS; t != nil {
		of, err := certOptions(t)
		if err != nil {
			return nil, err
		}
		out.TLS = of.Config()
		if t.Timeout > 0 {
			out.TLSTimeout = t.Timeout
		}
	}
	return out, nil
}

// credentials reads the token and the key of a user from a file.
func credentials(file string) (string, nkeys.KeyPair, error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return "", nil, err
	}
	token, err := tokenOf(content)
	if err != nil {
		return "", nil, fmt.Errorf("%s: %w", file, err)
	}
	key, err := jwt.ParseDecoratedUserNKey(content)
	return token, key, err
}

// usesLeafNodes reports whether the block for leaf nodes, which must exist, has a port or a remote.
func usesLeafNodes(o *config.Options) bool {
	return o.LeafNode.Port != 0 || len(o.LeafNode.Remotes) > 0
}
