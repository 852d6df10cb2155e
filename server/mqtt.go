package server

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"sync/atomic"
	"time"

	"peregrine/account"
	"peregrine/config"
	"peregrine/internal/parts/mqtt"
	"peregrine/internal/parts/mqtt/broker"
	"peregrine/internal/parts/peers"
	"peregrine/internal/parts/survey"
	"peregrine/jetstream/api"
	"peregrine/loop"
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
	WillOnTakeover    bool          `option:"peregrine.mqtt_will_on_takeover"`
	MaxQueuedMessages int64         `option:"peregrine.mqtt_max_queued_messages"` // of each session; 0: no limit
	MaxQueuedBytes    int64         `option:"peregrine.mqtt_max_queued_bytes"`
	WithoutJetStream  bool          `option:"peregrine.mqtt_without_jetstream"`

	Domain         string        `option:"mqtt.js_domain"`
	APITimeout     time.Duration `option:"mqtt.js_api_timeout"`
	StreamReplicas int           `option:"mqtt.stream_replicas"`

	directory *account.Directory // the users that may connect here
}

// Defaults of MQTTOptions. The first three are nats-server's.
const (
	mqttAckWait       = 30 * time.Second
	mqttMaxAckPending = 1024
	mqttAPITimeout    = 5 * time.Second
	// mqttConnectTimeout is the time for the CONNECT of a client that needs no login.
	mqttConnectTimeout = 10 * time.Second
)

// complete sets the defaults, and works out who may come in.
func (m *MQTTOptions) complete(o *Options) (err error) {
	if m.AckWait < 0 || m.APITimeout < 0 || m.MaxAckPending < 0 || m.MaxAckPending > 0xffff {
		return fmt.Errorf("mqtt: ack_wait (%v), js_api_timeout (%v) or max_ack_pending (%d) is out of range", m.AckWait, m.APITimeout, m.MaxAckPending)
	}
	m.AckWait, m.MaxAckPending = cmp.Or(m.AckWait, mqttAckWait), cmp.Or(m.MaxAckPending, mqttMaxAckPending)
	m.APITimeout = cmp.Or(m.APITimeout, mqttAPITimeout)
	if t := m.TLS; t != nil {
		own := *t
		own.Timeout, m.TLS = cmp.Or(own.Timeout, DefaultTLSTimeout), &own
	}
	m.directory, err = o.Directory.Variant(func(c *account.Contents) {
		if m.User != "" || m.Token != "" || m.NoAuthUser != "" {
			c.User, c.Password, c.Token, c.NoAuthUser = m.User, m.Password, m.Token, m.NoAuthUser
		}
		c.CertificateMap = m.TLS.maps()
	})
	return err
}

func (m *MQTTOptions) tls() *TLSOptions {
	if m == nil {
		return nil
	}
	return m.TLS
}

// connectTimeout returns the time that a client has for its CONNECT.
func (m *MQTTOptions) connectTimeout(o *Options, login bool) time.Duration {
	if login {
		return cmp.Or(m.AuthTimeout, o.AuthTimeout)
	}
	return cmp.Or(m.AuthTimeout, mqttConnectTimeout)
}

// mqttListener is the listener for MQTT clients. The zero value has none.
type mqttListener struct {
	listener atomic.Pointer[loop.Listener]
	tls      atomic.Pointer[listenerTLS] // nil: none
	service  atomic.Pointer[mqtt.Service]
}

// startMQTT opens the listener, if there is to be one. Nothing is accepted yet.
func (s *Server) startMQTT() error {
	o := s.options().MQTT
	if o == nil {
		return nil
	}
	ln, err := loop.Listen(net.JoinHostPort(o.Host, strconv.Itoa(max(o.Port, 0))))
	if err != nil {
		return fmt.Errorf("Unable to listen for MQTT connections: %w", err) //nolint:staticcheck // the text is the reference's
	}
	s.mqtt.listener.Store(ln)
	s.mqtt.service.Store(mqtt.New(mqtt.Config{
		Hub: s.hub, Log: s.log, Version: "peregrine (nats-server " + Version + ")", Settings: s.mqttSettings, Replicas: s.mqttReplicas,
		Flush:       func(a *liveAccount, done func()) { s.links.FlushRetained(s.routes.Load(), a.Name, done) },
		StoresWills: s.mqttStoresWills,
	}))
	scheme := "mqtt"
	if o.TLS != nil {
		scheme = "tls"
	}
	s.log.Noticef("Listening for MQTT clients on %s://%s", scheme, net.JoinHostPort(o.Host, strconv.Itoa(ln.Addr().Port)))
	return nil
}

// serveMQTT begins to accept, and revives the sessions in this server's streams.
func (s *Server) serveMQTT() error {
	ln := s.mqtt.listener.Load()
	if ln == nil {
		return nil
	}
	for _, a := range s.accounts.all() {
		if s.mqttStreamsHere(a) && !s.options().MQTT.WithoutJetStream {
			s.mqtt.service.Load().Recover(a)
		}
	}
	return ln.Serve(s.acceptMQTT, func(err error, retry time.Duration) {
		if retry == 0 {
			s.log.Fatalf("MQTT Accept error: %v", err)
			return
		}
		s.log.Errorf("Temporary MQTT Accept Error (%v), sleeping %dms", err, retry.Milliseconds())
	})
}

// mqttStreamsHere reports whether this server has the streams of an account's MQTT sessions.
func (s *Server) mqttStreamsHere(a *liveAccount) bool {
	o := s.options()
	return s.streamsIn(a) && (o.MQTT.Domain == "" || o.MQTT.Domain == o.domain())
}

// mqttStoredRoom is the size of the header lines that JetStream adds when it sends a stored message, at most, in bytes.
const mqttStoredRoom = 512

// mqttSettings returns the present settings for the sessions of an account.
func (s *Server) mqttSettings(a *liveAccount) *broker.Settings {
	o := s.options()
	m := o.MQTT
	b := &broker.Settings{
		Account: a.Name, Origin: api.Hash(o.ServerName), APIPrefix: api.Prefix + ".", Linked: o.linked(), Local: s.streamsIn(a),
		Replicated: o.replicates(), Replicas: m.StreamReplicas,
		Timeout: m.APITimeout, AckWait: m.AckWait, MaxAckPending: m.MaxAckPending, Inactive: m.InactiveThreshold, WillOnTakeover: m.WillOnTakeover,
		QueueMessages: max(m.MaxQueuedMessages, 0), QueueBytes: max(m.MaxQueuedBytes, 0),
	}
	if o.ServerName != s.id {
		b.ServerName = o.ServerName
	}
	if m.WithoutJetStream {
		b.Streamless, b.Linked = true, false
	}
	if m.Domain != "" {
		b.APIPrefix = "$JS." + m.Domain + ".API."
	}
	if !s.mqttStreamsHere(a) && o.MaxPayload > 0 { // a larger message would close the link
		b.StoredMax = max(int(o.MaxPayload)-mqttStoredRoom, mqttStoredRoom)
	}
	return b
}

// mqttStoresWills reports whether all servers that share this JetStream know the records of wills.
func (s *Server) mqttStoresWills() bool {
	j := s.jetStream.Load()
	return j == nil || j.cluster == nil || j.cluster.Levels.AllHave(peers.LevelWills)
}

// awaitRetained implements cluster.Config.AwaitRetained.
func (s *Server) awaitRetained(account string, done func()) {
	if service := s.mqtt.service.Load(); service != nil {
		service.AwaitRetained(s.accounts.find(account), done)
	} else {
		done()
	}
}

// MQTTQueues describes the queues of the MQTT sessions. It is only for the monitor.
func (s *Server) MQTTQueues() survey.MQTTQueues {
	if service := s.mqtt.service.Load(); service != nil {
		return service.Queues()
	}
	return survey.MQTTQueues{}
}

// mqttReplicasMax bounds the number of replicas that the server chooses.
const mqttReplicasMax = 3

// mqttReplicas counts the addresses of the configured routes, as nats-server does. It waits for the resolver.
func (s *Server) mqttReplicas() (n int) {
	o := s.options()
	if o.Cluster == nil { // gateways or an extended domain replicate without routes
		return 1
	}
	ctx, cancel := context.WithTimeout(context.Background(), o.MQTT.APITimeout)
	defer cancel()
	for _, route := range o.Cluster.Routes {
		if n < mqttReplicasMax {
			addresses, _ := net.DefaultResolver.LookupHost(ctx, route.Hostname()) // an unknown name has none
			n += len(addresses)
		}
	}
	return min(max(n, 1), mqttReplicasMax)
}

// acceptMQTT runs on the listener's goroutine.
func (s *Server) acceptMQTT(fd int, peer netip.AddrPort) {
	n := s.connections.Add(1)
	s.totalConns.Add(1)
	full := s.options().MaxConn < 0 || n > int64(s.options().MaxConn)
	ok := s.group.Adopt(fd, s.group.NextID(), func(c *loop.Conn) loop.Handler {
		return c.Loop().Local.(*worker).openMQTT(c, peer, nil, full)
	})
	if !ok {
		s.connections.Add(-1)
		loop.CloseFD(fd)
	}
}

// MQTTAddr returns the address for MQTT clients, nil without one.
func (s *Server) MQTTAddr() *net.TCPAddr {
	if ln := s.mqtt.listener.Load(); ln != nil {
		return ln.Addr()
	}
	return nil
}

// close stops accepting.
func (l *mqttListener) close() {
	if ln := l.listener.Load(); ln != nil {
		ln.Close()
	}
}

func (l *mqttListener) sessions() int {
	if service := l.service.Load(); service != nil {
		return service.Sessions()
	}
	return 0
}

// stopMQTT closes the MQTT clients while JetStream and the links still work, and waits until their wills and their
// progress are stored.
func (s *Server) stopMQTT() {
	service := s.mqtt.service.Load()
	if service == nil {
		return
	}
	s.mqtt.close()
	service.Leave()
	for _, w := range s.workers {
		w.Loop.PostTask(func() {
			w.each(func(c *session) {
				if c.mqtt != nil {
					c.close(ServerShutdown)
				}
			})
		})
	}
	for deadline := time.Now().Add(s.options().MQTT.APITimeout); !service.Idle(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			s.log.Warnf("Timed out waiting for MQTT clients to close")
			return
		}
	}
}

// checkMQTTReload returns an error for the first option of MQTT that cannot change.
func checkMQTTReload(old, o *MQTTOptions) error {
	switch {
	case (old == nil) != (o == nil):
		return fmt.Errorf("config reload not supported for MQTT: old=%v, new=%v", old != nil, o != nil)
	case old == nil:
		return nil
	}
	return config.CheckReload(old, o)
}

// reloadMQTT applies new options. The sessions have been reviewed already.
func (s *Server) reloadMQTT(old, o *Options) {
	service := s.mqtt.service.Load()
	if service == nil {
		return
	}
	s.recheckPinned(account.MQTT, old.MQTT.TLS, o.MQTT.TLS)
	service.Reload(func(a *liveAccount) bool { return s.accounts.find(a.Name) == a })
	// Users who were removed or have other permissions lose the retained messages that they could not publish now.
	changed := make(map[string]map[string]*account.User)
	old.Directory.Users(func(was *account.User) bool {
		is, name := o.Directory.User(was.ID()), was.AccountName()
		if is != nil && is.AccountName() != name {
			is = nil
		}
		if is == nil || is.Permissions.Rules() != nil && (was.Permissions.Rules() == nil || !is.Permissions.Rules().PublishesLike(was.Permissions.Rules())) {
			if changed[name] == nil {
				changed[name] = make(map[string]*account.User)
			}
			changed[name][was.ID()] = is
		}
		return true
	})
	for name, users := range changed {
		service.ReviewRetained(s.accounts.find(name), func(user string, subject []byte) bool {
			is, listed := users[user]
			return !listed || is != nil && is.Permissions.Rules().MayPublish(subject)
		})
	}
}
