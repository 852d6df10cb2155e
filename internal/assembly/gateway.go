package assembly

import (
	"net/url"

	"peregrine/internal/config"
	"peregrine/server"
)

// gatewayOptions converts the block gateway.
func gatewayOptions(o *config.Options) (*server.GatewayOptions, error) {
	g := o.Gateway
	if g == nil {
		return nil, nil
	}
	out := &server.GatewayOptions{
		Name: g.Name, Host: g.Host, Port: g.Port, Advertise: g.Advertise, ConnectRetries: g.ConnectRetries, ConnectBackoff: g.ConnectBackoff,
		RejectUnknown: g.RejectUnknown, PingInterval: g.PingInterval, MaxPingsOut: g.MaxPingsOut, WriteDeadline: g.WriteDeadline,
		CloseSlow: g.WriteTimeout == config.WriteTimeoutClose,
	}
	if a := g.Authorization; a != nil {
		out.User = a.User
		out.Password = a.Password
		out.AuthTimeout = a.Timeout
	}
	var err error
	var urls []*url.URL
	for _, m := range g.Gateways {
		urls = append(urls, m.URLs...)
	}
	if out.TLS, err = linkTLS(g.TLS, urls); err != nil {
		return nil, err
	}
	for _, m := range g.Gateways {
		r := &server.RemoteGateway{Name: m.Name, URLs: m.URLs}
		if r.TLS, err = linkTLS(m.TLS, nil); err != nil {
			return nil, err
		}
		out.Remotes = append(out.Remotes, r)
	}
	return out, nil
}

// linkTLS converts the settings for TLS between servers, which both show a certificate. urls are those of the configuration.
func linkTLS(t *config.TLS, urls []*url.URL) (*server.TLSOptions, error) {
	if t == nil {
		return nil, nil
	}
	of, err := certOptions(t)
	if err != nil {
		return nil, err
	}
	of.Verify = true
	out := &server.TLSOptions{Options: of, Timeout: t.Timeout, Map: t.Map}
	if t.CheckKnownURLs {
		out.KnownHosts = []string{}
		for _, u := range urls {
			out.KnownHosts = append(out.KnownHosts, u.Hostname())
		}
	}
	return out, nil
}
