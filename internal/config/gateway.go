package config

import (
	"errors"
	"fmt"
	"net/url"
	"time"

	"peregrine/internal/config/grammar"
)

// Gateway has the options of gateways, the links between clusters.
type Gateway struct {
	Name           string // of this cluster
	Host           string
	Port           int // -1 is any free port
	Authorization  *Authorization
	TLS            *TLS
	Advertise      string
	ConnectRetries int
	ConnectBackoff bool
	RejectUnknown  bool
	PingInterval   time.Duration // 0: as for clients
	MaxPingsOut    int           // 0: as for clients
	WriteDeadline  time.Duration // 0: as for clients
	WriteTimeout   WriteTimeout
	Gateways       []*RemoteGateway
}

// RemoteGateway is another cluster.
type RemoteGateway struct {
	Name string
	URLs []*url.URL
	TLS  *TLS // nil: the TLS block of the gateway
}

// gatewayPingMax is the longest ping interval of gateways.
const gatewayPingMax = 15 * time.Second

var gatewayBlock = block[*Gateway]{entries: []entry[*Gateway]{
	clusterName("name", "gateway", PartGateway, func(g *Gateway) *string { return &g.Name },
		Spec{Unset: "required", Doc: "Name of this cluster."}),
	address("listen", func(g *Gateway) *string { return &g.Host }, func(g *Gateway) *int { return &g.Port },
		Spec{Part: PartGateway, Doc: "Listen address for gateways."}),
	text("host", func(g *Gateway) *string { return &g.Host },
		Spec{Aliases: []string{"net"}, Default: "0.0.0.0", Range: "a host name or address", Part: PartGateway, Doc: "Host for gateways."}),
	integer("port", func(g *Gateway) *int { return &g.Port },
		Spec{Unset: "required", Range: "-1 (any free port) to 65535", Part: PartGateway, Doc: "Port for gateways."}),
	serverAuth("Gateway", func(g *Gateway) **Authorization { return &g.Authorization }, PartGateway, nil),
	tlsBlockAs("tls", &gatewayTLSBlock, func(g *Gateway) **TLS { return &g.TLS },
		Spec{Reload: Live, Part: PartGateway, Doc: "Mutual TLS for gateways."}),
	text("advertise", func(g *Gateway) *string { return &g.Advertise },
		Spec{Unset: "the listen address", Range: "host or host:port", Part: PartGateway, Doc: "Address advertised to other clusters."}),
	integer("connect_retries", func(g *Gateway) *int { return &g.ConnectRetries },
		Spec{Unset: "0", Range: "0 or more", Part: PartGateway, Doc: "Connection retries for discovered clusters."}),
	boolean("connect_backoff", func(g *Gateway) *bool { return &g.ConnectBackoff },
		Spec{Part: PartGateway, Doc: "Increase the delay after each failed attempt."}),
	boolean("reject_unknown_cluster", func(g *Gateway) *bool { return &g.RejectUnknown },
		Spec{Aliases: []string{"reject_unknown"}, Part: PartGateway, Doc: "Reject clusters that are not in `gateways`."}),
	then(duration("ping_interval", "", func(g *Gateway) *time.Duration { return &g.PingInterval },
		Spec{Unset: "as for clients", Part: PartGateway, Doc: "Ping interval. Values above 15s are capped."}),
		func(r *reader, k key, g *Gateway) {
			if g.PingInterval > gatewayPingMax {
				r.warnf(k.Value, "Gateway 'ping_interval' will reset to %v which is the max for gateways", gatewayPingMax)
			}
		}),
	integer("ping_max", func(g *Gateway) *int { return &g.MaxPingsOut },
		Spec{Unset: "as for clients", Range: "1 or more", Part: PartGateway, Doc: "Unanswered pings allowed before the connection is closed."}),
	duration("write_deadline", "", func(g *Gateway) *time.Duration { return &g.WriteDeadline },
		Spec{Unset: "as for clients", Part: PartGateway, Doc: "Socket write timeout."}),
	writeTimeout(func(g *Gateway) *WriteTimeout { return &g.WriteTimeout }, Spec{Default: `"retry"`, Part: PartGateway}),
	listed(custom("gateways", kindBlocks, readGateways, func(g *Gateway) any { return g.Gateways },
		Spec{Use: "Gateways", Unset: "none", Range: "see the keys below", Part: PartGateway, Doc: "Remote clusters. The list may also include this cluster."}),
		&remoteGatewayBlock, func(g *Gateway) []*RemoteGateway { return g.Gateways }),
}}

func readGateways(r *reader, k key, g *Gateway) {
	if k.Kind != grammar.List {
		r.errorf(k.Value, "Expected gateways field to be an array, got %s", k.Kind)
		return
	}
	for _, v := range k.List {
		if v.Kind != grammar.Map {
			r.errorf(v, "Expected gateway entry to be a map/struct, got %v", v)
			continue
		}
		remote := new(RemoteGateway)
		remoteGatewayBlock.read(r, v.Map, "", remote)
		g.Gateways = append(g.Gateways, remote)
	}
}

var remoteGatewayBlock = block[*RemoteGateway]{entries: []entry[*RemoteGateway]{
	text("name", func(g *RemoteGateway) *string { return &g.Name },
		Spec{Unset: "required", Range: "the name of a cluster", Part: PartGateway, Doc: "Name of the remote cluster."}),
	custom("url", kindText, func(r *reader, k key, g *RemoteGateway) {
		if _, ok := r.str(k.Value); ok {
			if u, ok := r.url(k.Value, "gateway"); ok {
				g.URLs = append(g.URLs, u)
			}
		}
	}, nil, Spec{Use: "URLs", Unset: "`urls` is needed", Range: "a URL", Part: PartGateway, Doc: "URL of the remote cluster."}),
	custom("urls", "list of URLs", func(r *reader, k key, g *RemoteGateway) {
		if list, ok := r.list(k.Value); ok {
			g.URLs = r.urls(list, "gateway")
		}
	}, nil, Spec{Use: "URLs", Unset: "`url` is needed", Range: "URLs", Part: PartGateway, Doc: "URLs of the remote cluster."}),
	tlsBlockAs("tls", &gatewayTLSBlock, func(g *RemoteGateway) **TLS { return &g.TLS },
		Spec{Unset: "inherited from the gateway", Reload: Live, Part: PartGateway, Doc: "TLS for connections to the remote cluster."}),
}}

// checkGateway returns an error for a gateway without a name, port or URL.
func (o *Options) checkGateway() error {
	g := o.Gateway
	switch {
	case g == nil || g.Name == "" && g.Port == 0:
		return nil
	case g.Name == "":
		return errors.New("gateway has no name")
	case g.Port == 0:
		return fmt.Errorf("gateway %q has no port specified (select -1 for random port)", g.Name)
	}
	for i, remote := range g.Gateways {
		if remote.Name == "" {
			return fmt.Errorf("gateway in the list %d has no name", i)
		}
		if len(remote.URLs) == 0 {
			return fmt.Errorf("gateway %q has no URL", remote.Name)
		}
	}
	return nil
}
