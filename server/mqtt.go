package server

import (
	"cmp"
	"fmt"
	"net"
	"time"

	"peregrine/account"
	"peregrine/internal/seams/survey"
	"peregrine/server/internal/listener"
	"peregrine/server/internal/mqttlistener"
)

// MQTTOptions describe the listener for MQTT clients. Zero values are the defaults of the configuration file.
type MQTTOptions struct {
	Host string      `option:"mqtt.host"`
	Port int         `option:"mqtt.port"` // -1 is any free one
	TLS  *TLSOptions // nil is without

	// User and Password, Token or NoAuthUser take the place of all four of the server.
	User        string        `option:"mqtt.authorization.user"`
	Password    string        `option:"mqtt.authorization.password"`
	Token       string        `option:"mqtt.authorization.token"`
	NoAuthUser  string        `option:"mqtt.no_auth_user"`
	AuthTimeout time.Duration `option:"mqtt.authorization.timeout"`

	AckWait           time.Duration `option:"mqtt.ack_wait"`
	MaxAckPending     int           `option:"mqtt.max_ack_pending"`
	InactiveThreshold time.Duration `option:"mqtt.consumer_inactive_threshold"` // of kept sessions of MQTT 3.1.1
	RejectQoS2        bool          `option:"mqtt.reject_qos2_publish"`
	DowngradeQoS2     bool          `option:"mqtt.downgrade_qos2_subscribe"`
	IgnoreRefusals    bool          // the opposite of peregrine.mqtt_report_stream_refusals
	MaxQueuedMessages int64         `option:"peregrine.mqtt_max_queued_messages"` // of each session; 0: no limit
	MaxQueuedBytes    int64         `option:"peregrine.mqtt_max_queued_bytes"`
	WithoutJetStream  bool          `option:"peregrine.mqtt_without_jetstream"`

	Domain         string        `option:"mqtt.js_domain"`
	APITimeout     time.Duration `option:"mqtt.js_api_timeout"`
	StreamReplicas int           `option:"mqtt.stream_replicas"`

	directory    *account.Directory // the users that may connect here
	webDirectory *account.Directory // the same for clients that come through the WebSocket port
	listener     mqttlistener.Options
}

// Defaults of MQTTOptions. The first three are nats-server's.
const (
	mqttAckWait       = 30 * time.Second
	mqttMaxAckPending = 1024
	mqttAPITimeout    = 5 * time.Second
	// mqttConnectTimeout is the time for the CONNECT of a client that needs no login.
	mqttConnectTimeout = 10 * time.Second
)

// completeMQTT sets the defaults, and works out who may come in.
func completeMQTT(o *Options) (err error) {
	if o.MQTT == nil {
		return nil
	}
	m := new(*o.MQTT)
	o.MQTT = m
	if m.AckWait < 0 || m.APITimeout < 0 || m.MaxAckPending < 0 || m.MaxAckPending > 0xffff {
		return fmt.Errorf("mqtt: ack_wait (%v), js_api_timeout (%v) or max_ack_pending (%d) is out of range", m.AckWait, m.APITimeout,
			m.MaxAckPending)
	}
	m.AckWait = cmp.Or(m.AckWait, mqttAckWait)
	m.MaxAckPending = cmp.Or(m.MaxAckPending, mqttMaxAckPending)
	m.APITimeout = cmp.Or(m.APITimeout, mqttAPITimeout)
	if t := m.TLS; t != nil {
		own := *t
		own.Timeout = cmp.Or(own.Timeout, DefaultTLSTimeout)
		m.TLS = &own
	}
	m.listener = mqttlistener.Options{
		Host: m.Host, Port: m.Port, TLS: m.TLS != nil,
		AckWait: m.AckWait, InactiveThreshold: m.InactiveThreshold, APITimeout: m.APITimeout,
		MaxAckPending: m.MaxAckPending, StreamReplicas: m.StreamReplicas,
		MaxQueuedMessages: m.MaxQueuedMessages, MaxQueuedBytes: m.MaxQueuedBytes,
		RejectQoS2: m.RejectQoS2, DowngradeQoS2: m.DowngradeQoS2, ReportRefusals: !m.IgnoreRefusals,
		WithoutJetStream: m.WithoutJetStream, Domain: m.Domain,
	}
	m.directory, err = o.Directory.Variant(func(c *account.Contents) {
		if m.User != "" || m.Token != "" || m.NoAuthUser != "" {
			c.User = m.User
			c.Password = m.Password
			c.Token = m.Token
			c.NoAuthUser = m.NoAuthUser
		}
		c.CertificateMap = m.TLS.maps()
	})
	if err == nil {
		m.webDirectory, err = o.WebSocket.guard(o, m.directory)
	}
	// The no_auth_user of the WebSocket port only replaces that of the top level.
	if err == nil && m.NoAuthUser == "" && m.directory.Required() && !m.directory.Announced() {
		m.webDirectory, err = o.WebSocket.withGuest(m.webDirectory)
	}
	return err
}

func mqttSettings(o *Options) clientSettings {
	m := o.MQTT
	if m == nil {
		return clientSettings{}
	}
	return clientSettings{
		tls: m.TLS, directory: m.directory,
		authTimeout: m.AuthTimeout, anonymousTimeout: cmp.Or(m.AuthTimeout, mqttConnectTimeout),
	}
}

func checkMQTTReload(before, after *Options) error {
	return checkBlockReload("mqtt", before.MQTT, after.MQTT)
}

func newMQTTListener(e *endpoint) listener.Listener {
	s := e.srv
	return mqttlistener.New(mqttlistener.Config{
		Host: e, Hub: s.hub, Log: s.log, Version: Version, Directory: s.directory,
		Server: s.describeForMQTT, Accounts: s.accounts.all, Account: s.accounts.find, JetStream: s.streamsIn,
		Flush:        func(a *liveAccount, done func()) { s.links.FlushRetained(s.routes.Load(), a.Name, done) },
		KeepSessions: sessionBudget(s),
		Options: func() *mqttlistener.Options {
			if m := s.options().MQTT; m != nil {
				return &m.listener
			}
			return nil
		},
	})
}

func (s *Server) describeForMQTT() mqttlistener.Server {
	o := s.options()
	d := mqttlistener.Server{
		ID: s.id, Name: o.ServerName, Domain: o.domain(), Linked: o.linked(), Replicated: o.replicates(),
		MaxPayload: int(o.MaxPayload),
	}
	if o.Cluster != nil {
		d.Cluster = o.Cluster.Name
	}
	if j := s.jetStream.Load(); j != nil && j.cluster != nil {
		d.Levels = &j.cluster.Levels
	}
	return d
}

func (s *Server) mqtt() *mqttlistener.Listener { return listenerOf[*mqttlistener.Listener](s) }

// MQTTAddr returns the address for MQTT clients, nil without one.
func (s *Server) MQTTAddr() *net.TCPAddr { return s.mqtt().Addr() }

// MQTTQueues describes the queues of the MQTT sessions. It is only for the monitor.
func (s *Server) MQTTQueues() survey.MQTTQueues { return s.mqtt().Queues() }
