package assembly

import (
	"peregrine/internal/config"
	"peregrine/internal/monitor"
	"peregrine/internal/seams/survey"
	"peregrine/server"
)

// mqttOptions converts the options of the listener for MQTT clients. It returns nil if there is none.
func mqttOptions(o *config.Options) (*server.MQTTOptions, error) {
	if o.MQTT == nil || o.MQTT.Port == 0 {
		return nil, nil
	}
	m := new(server.MQTTOptions)
	o.Fill(m)
	m.IgnoreRefusals = !o.Peregrine.MQTTReportStreamRefusals
	if t := o.MQTT.TLS; t != nil {
		of, err := certOptions(t)
		if err != nil {
			return nil, err
		}
		m.TLS = &server.TLSOptions{Options: of, Timeout: t.Timeout, Map: t.Map, AllowNonTLS: o.AllowNonTLS}
	}
	return m, nil
}

// mqtt describes the listener for MQTT clients. As in nats-server, it shows only the options that were given.
func (s Source) mqtt(o *config.Options) (v monitor.MQTT) {
	m := o.MQTT
	if m == nil {
		return v
	}
	v = monitor.MQTT{Host: m.Host, NoAuthUser: m.NoAuthUser, Domain: m.JSDomain}
	if addr := s.Server.MQTTAddr(); addr != nil {
		v.Port = addr.Port
		v.TLSTimeout = server.DefaultTLSTimeout.Seconds()
	}
	if o.Given("mqtt.ack_wait") {
		v.AckWait = m.AckWait
	}
	if o.Given("mqtt.max_ack_pending") {
		v.MaxAckPending = int(m.MaxAckPending)
	}
	if a := m.Authorization; a != nil {
		v.AuthTimeout = a.Timeout.Seconds()
	}
	if t := m.TLS; t != nil {
		if v.Port != 0 || o.Given("mqtt.tls.timeout") {
			v.TLSTimeout = t.Timeout.Seconds()
		}
		v.TLSCertNotAfter = t.NotAfter()
		v.TLSMap = t.Map
		v.TLSPinnedCerts = t.PinnedCerts
		v.OCSPPeerVerify = t.OCSPPeer != nil && t.OCSPPeer.Verify
	}
	return v
}

// MQTTQueues returns the figures of the sessions' queues.
func (s Source) MQTTQueues() survey.MQTTQueues { return s.Server.MQTTQueues() }
