package config

import (
	"errors"
	"math"
	"time"
)

// MQTT has the options of MQTT clients.
type MQTT struct {
	Host                      string
	Port                      int // -1 is any free port, 0 is no listener
	TLS                       *TLS
	Authorization             *SimpleAuth
	NoAuthUser                string
	AckWait                   time.Duration
	JSAPITimeout              time.Duration
	MaxAckPending             uint16
	JSDomain                  string
	StreamReplicas            int
	ConsumerMemoryStorage     bool
	ConsumerInactiveThreshold time.Duration
	RejectQoS2Publish         bool
	DowngradeQoS2Subscribe    bool
}

// fixedMQTT makes the Spec of an option that a reload cannot change, liveMQTT
// that of one that it can change.
func fixedMQTT(s Spec) Spec {
	s.Part = PartMQTT
	return s
}

func liveMQTT(s Spec) Spec {
	s.Reload, s.Part = Live, PartMQTT
	return s
}

var mqttBlock = block[*MQTT]{entries: []entry[*MQTT]{
	address("listen", func(m *MQTT) *string { return &m.Host }, func(m *MQTT) *int { return &m.Port },
		fixedMQTT(Spec{Doc: "Listen address for MQTT clients."})),
	text("host", func(m *MQTT) *string { return &m.Host },
		fixedMQTT(Spec{Aliases: []string{"net"}, Default: "0.0.0.0", Range: "a host name or address", Doc: "Host for MQTT clients."})),
	integer("port", func(m *MQTT) *int { return &m.Port },
		fixedMQTT(Spec{Unset: "none", Range: "-1 (any free port) to 65535", Doc: "Port for MQTT clients."})),
	tlsBlockAs("tls", &mqttTLSBlock, func(m *MQTT) **TLS { return &m.TLS },
		Spec{Reload: Live, Part: PartMQTT, Doc: "TLS for MQTT clients."}),
	simpleAuth(func(m *MQTT) **SimpleAuth { return &m.Authorization }, PartMQTT),
	text("no_auth_user", func(m *MQTT) *string { return &m.NoAuthUser },
		fixedMQTT(Spec{Unset: "the top-level `no_auth_user`", Range: "a user or nkey that exists", Doc: "User for clients without credentials."})),
	duration("ack_wait", "ack_wait", func(m *MQTT) *time.Duration { return &m.AckWait },
		liveMQTT(Spec{Aliases: []string{"ackwait"}, Default: `"30s"`, Log: "MQTT ack_wait = %v", Doc: "Delay before redelivering an unacknowledged message (MQTT 3.1.1)."})),
	duration("js_api_timeout", "js_api_timeout", func(m *MQTT) *time.Duration { return &m.JSAPITimeout },
		fixedMQTT(Spec{Aliases: []string{"api_timeout"}, Default: `"5s"`, Doc: "Timeout for JetStream API requests."})),
	then(integer("max_ack_pending", func(m *MQTT) *uint16 { return &m.MaxAckPending },
		liveMQTT(Spec{Aliases: []string{"max_pending", "max_inflight"}, Default: "1024", Range: "0 to 65535", Log: "MQTT max_ack_pending = %v",
			Doc: "Maximum messages in flight per session."})),
		func(r *reader, k key, m *MQTT) {
			if k.Int < 0 || k.Int > math.MaxUint16 {
				m.MaxAckPending = 0
				r.errorf(k.Value, "invalid value %v, should in [0..%d] range", k.Int, math.MaxUint16)
			}
		}),
	text("js_domain", func(m *MQTT) *string { return &m.JSDomain },
		fixedMQTT(Spec{Unset: "none", Range: "a JetStream domain", Doc: "JetStream domain for the MQTT streams."})),
	integer("stream_replicas", func(m *MQTT) *int { return &m.StreamReplicas },
		liveMQTT(Spec{Unset: "the number of JetStream servers, up to 3", Range: "1 to 5", Log: "MQTT stream_replicas = %v", Doc: "Number of replicas for the MQTT streams. Existing streams are scaled up, but never down."})),
	custom("consumer_replicas", kindInt, func(r *reader, k key, _ *MQTT) {
		r.misuse(k.Value, k.name, "consumer replicas setting ignored in this server version")
	}, nil, Spec{Unset: "those of the stream", Range: "anything, with a warning", Reload: Live, Ignored: "consumers have the replicas of their stream", Doc: "Number of consumer replicas."}),
	boolean("consumer_memory_storage", func(m *MQTT) *bool { return &m.ConsumerMemoryStorage },
		liveMQTT(Spec{Log: "MQTT consumer_memory_storage = %v", Ignored: "sessions use no consumers", Doc: "Keep consumers in memory."})),
	duration("consumer_inactive_threshold", "consumer_inactive_threshold", func(m *MQTT) *time.Duration { return &m.ConsumerInactiveThreshold },
		liveMQTT(Spec{Aliases: []string{"consumer_auto_cleanup"}, Unset: "never", Log: "MQTT consumer_inactive_threshold = %v", Doc: "How long a persistent MQTT 3.1.1 session can be offline before it expires."})),
	boolean("reject_qos2_publish", func(m *MQTT) *bool { return &m.RejectQoS2Publish },
		fixedMQTT(Spec{Doc: "Disconnect clients that publish with QoS 2, and skip retained messages that would be sent with QoS 2."})),
	boolean("downgrade_qos2_subscribe", func(m *MQTT) *bool { return &m.DowngradeQoS2Subscribe },
		fixedMQTT(Spec{Doc: "Downgrade QoS 2 subscriptions to QoS 1, including those in stored sessions."})),
}}

// checkMQTT returns an error if the options of MQTT contradict each other or
// those of other blocks.
func (o *Options) checkMQTT() error {
	m := o.MQTT
	if m == nil || m.Port == 0 {
		return nil
	}
	clustered := o.Cluster != nil && o.Cluster.Port != 0 || o.Gateway != nil && o.Gateway.Port != 0
	if o.ServerName == "" && clustered {
		return errors.New("mqtt requires server name to be explicitly set")
	}
	if err := o.checkNoAuthUser(m.NoAuthUser); err != nil {
		return err
	}
	if a := m.Authorization; a != nil && len(o.AllUsers()) > 0 {
		if a.User != "" {
			return errors.New("mqtt authentication username not compatible with presence of users/nkeys")
		}
		if a.Token != "" {
			return errors.New("mqtt authentication token not compatible with presence of users/nkeys")
		}
	}
	leafs := o.LeafNode != nil && (o.LeafNode.Port != 0 || len(o.LeafNode.Remotes) > 0)
	streams := o.JetStream != nil && o.JetStream.Enabled
	switch {
	case m.AckWait < 0:
		return errors.New("ack wait must be a positive value")
	case m.JSAPITimeout < 0:
		return errors.New("JS API timeout must be a positive value")
	case !streams && !clustered && !leafs && (o.Peregrine == nil || !o.Peregrine.MQTTWithoutJetStream):
		return errors.New("mqtt requires JetStream to be enabled if running in standalone mode")
	}
	return nil
}
