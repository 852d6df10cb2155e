package assembly

import (
	"crypto/tls"
	"errors"
	"net"
	"strconv"

	"peregrine/internal/base/logging"
	"peregrine/internal/config"
	"peregrine/internal/monitor"
	"peregrine/server"
)

// ServerOptions converts a configuration into the options of package server. It
// returns an error if an account or a user is invalid.
func ServerOptions(o *config.Options) (server.Options, error) {
	d, err := directory(o)
	if err != nil {
		return server.Options{}, err
	}
	engine := engineName(o.Peregrine.Engine)
	options := server.Options{
		ClientAdvertise: advertised(o), Engine: engine, NewEngine: engines[engine], Directory: d, FeatureFlags: o.Features(),
		Callout: calloutOptions(o.Authorization), TrustedProxies: trustedProxies(o.Proxies), Algorithms: o.Algorithms(),
	}
	o.Fill(&options)
	if options.IdleResolver, err = idleResolver(o); err != nil {
		return server.Options{}, err
	}
	if options.Operator, err = operatorMode(o); err != nil {
		return server.Options{}, err
	}
	options.JetStream, options.FeatureLog = JetStreamOptions(o), featureLog(o)
	if j := options.JetStream; j != nil {
		j.ScopedAcks = o.FeatureFlags["js_ack_fc_v2"] // JetStream applies the default itself, because that depends on the feature level
		j.ShortAcks = !options.FeatureFlags["js_ack_fc_v2"]
		j.ScopedReplies = options.FeatureFlags["js_api_reply_v2"]
		if j.Backup, err = Backup(o.Peregrine.Backup); err != nil {
			return server.Options{}, err
		}
	} else if o.Peregrine.Backup != nil {
		return server.Options{}, errors.New("the block backup needs JetStream")
	} else if o.JetStream != nil {
		options.IdleDomain = o.JetStream.Domain
	}
	if options.Cluster, err = clusterOptions(o); err != nil {
		return server.Options{}, err
	}
	options.DefaultDomains = o.DefaultJSDomain
	if options.Gateway, err = gatewayOptions(o); err != nil {
		return server.Options{}, err
	}
	if options.LeafNode, err = leafNodeOptions(o); err != nil {
		return server.Options{}, err
	}
	if options.WebSocket, err = webSocketOptions(o); err != nil {
		return server.Options{}, err
	}
	if options.MQTT, err = mqttOptions(o); err != nil {
		return server.Options{}, err
	}
	if err := setClientAccess(&options, o); err != nil {
		return server.Options{}, err
	}
	return options, setTLS(&options, o)
}

// CheckLoops returns an error if this machine or build cannot run the loops of o.
func CheckLoops(o *config.Options) error {
	engine := engineName(o.Peregrine.Engine)
	options := server.Options{Engine: engine, NewEngine: engines[engine], JetStream: JetStreamOptions(o)}
	o.Fill(&options)
	// These parts are only so complete that they tell whether the server has links.
	if c := o.Cluster; c != nil {
		options.Cluster = &server.ClusterOptions{Port: c.Port}
	}
	if g := o.Gateway; g != nil {
		options.Gateway = &server.GatewayOptions{Name: g.Name, Port: g.Port}
	}
	if o.LeafNode != nil {
		options.LeafNode = &server.LeafNodeOptions{Used: usesLeafNodes(o)}
	}
	return server.CheckLoops(options)
}

// webSocketOptions converts the options of the listener for WebSocket clients. It returns
// nil if there is none.
func webSocketOptions(o *config.Options) (*server.WebSocketOptions, error) {
	if o.WebSocket == nil || o.WebSocket.Port == 0 {
		return nil, nil
	}
	w := new(server.WebSocketOptions)
	o.Fill(w)
	if t := o.WebSocket.TLS; t != nil {
		of, err := certOptions(t)
		if err != nil {
			return nil, err
		}
		w.TLS = &server.TLSOptions{Options: of, Timeout: t.Timeout, Map: t.Map}
	}
	return w, nil
}

// advertised returns the address for INFO as "host:port", or "" if
// client_advertise is not set.
func advertised(o *config.Options) string {
	host, port, err := o.Advertised()
	if o.ClientAdvertise == "" || err != nil { // Complete has refused invalid addresses
		return ""
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// LogOptions converts a configuration into the options of the log.
func LogOptions(o *config.Options) logging.Options {
	options := logging.Options{NoTime: !o.Logtime, JSON: o.Peregrine.LogFormat == "json"}
	o.Fill(&options)
	return options
}

// MonitorOptions converts a configuration into the options of the monitor.
// secure is the TLS configuration for HTTPS pages.
func MonitorOptions(o *config.Options, secure *tls.Config) monitor.Options {
	options := monitor.Options{Host: o.HTTPHost, Port: o.HTTPPort, BasePath: o.HTTPBasePath}
	if o.HTTPSPort != 0 {
		options.Port, options.TLS = o.HTTPSPort, secure
	}
	o.Fill(&options)
	return options
}
