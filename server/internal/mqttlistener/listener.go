package mqttlistener

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"sync/atomic"
	"time"

	"peregrine/account"
	"peregrine/codec/websocket"
	"peregrine/internal/delivery"
	"peregrine/internal/protocols/mqtt"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/seams/survey"
	"peregrine/server/internal/listener"
)

// Listener is the listener for MQTT clients.
type Listener struct {
	listener.Defaults
	listener.Socket
	config  Config
	service atomic.Pointer[mqtt.Service] // nil until the port is open
}

var _ listener.SubscriptionOwner = (*Listener)(nil)

// New returns a listener whose port is not open yet.
func New(c Config) *Listener { return &Listener{config: c} }

// Open implements listener.Listener.
func (l *Listener) Open() error {
	c := &l.config
	o := c.Options()
	if o == nil {
		return nil
	}
	if err := l.Listen(o.Host, max(o.Port, 0), l.config.Hub.Memory()); err != nil {
		return fmt.Errorf("Unable to listen for MQTT connections: %w", err) //nolint:staticcheck // the text is the reference's
	}
	l.service.Store(mqtt.New(mqtt.Config{
		Hub: c.Hub, Log: c.Log, Version: "peregrine (nats-server " + c.Version + ")",
		Settings: l.settings, Flush: c.Flush, User: c.user, KeepSessions: c.KeepSessions,
		Account: c.Account, StreamsHere: c.streamsHere,
	}))
	c.Host.AdoptWebSockets(websocket.MQTT, l.clientType(account.MQTTWS, "mid_ws"))
	scheme := "mqtt"
	if o.TLS {
		scheme = "tls"
	}
	c.Log.Noticef("Listening for MQTT clients on %s://%s", scheme, net.JoinHostPort(o.Host, strconv.Itoa(l.Addr().Port)))
	return nil
}

// settings implements mqtt.Config.Settings. Only the service calls it.
func (l *Listener) settings(a *delivery.Account) *broker.Settings {
	s := l.config.settings(a)
	s.Full = l.service.Load().Full
	s.Share = l.service.Load().Share
	return s
}

func (l *Listener) clientType(kind account.ConnectionTypes, logTag string) *listener.ClientType {
	return &listener.ClientType{Kind: kind, Names: delivery.Transport{Type: "mqtt", Tag: logTag}, NewProtocol: l.newProtocol}
}

// Serve implements listener.Listener. It first recovers the persistent sessions in this server's streams.
func (l *Listener) Serve() error {
	c := &l.config
	service := l.service.Load()
	if service == nil {
		return nil
	}
	for _, a := range c.Accounts() {
		if c.streamsHere(a) && !c.Options().WithoutJetStream {
			service.Recover(a)
		}
	}
	clients := l.clientType(account.MQTT, "mid")
	log := listener.AcceptLog{Log: c.Log, Clients: "MQTT", Fatal: "MQTT Accept error"}
	return l.Accept(log, func(fd int, peer netip.AddrPort) { c.Host.Adopt(fd, peer, clients) })
}

// Reload implements listener.Listener.
func (l *Listener) Reload(before, after *account.Directory) {
	service := l.service.Load()
	if service == nil {
		return
	}
	service.Reload(func(a *delivery.Account) bool { return l.config.Account(a.Name) == a })
	// Users who were removed or have other permissions lose the retained messages that they could not publish now.
	changed := make(map[string]map[string]*account.User)
	before.Users(func(was *account.User) bool {
		is := after.User(was.ID())
		name := was.AccountName()
		if is != nil && is.AccountName() != name {
			is = nil
		}
		if is == nil || (is.Permissions.Rules() != nil &&
			(was.Permissions.Rules() == nil || !is.Permissions.Rules().PublishesLike(was.Permissions.Rules()))) {
			if changed[name] == nil {
				changed[name] = make(map[string]*account.User)
			}
			changed[name][was.ID()] = is
		}
		return true
	})
	for name, users := range changed {
		service.ReviewRetained(l.config.Account(name), func(user string, subject []byte) bool {
			is, listed := users[user]
			return !listed || (is != nil && is.Permissions.Rules().MayPublish(subject))
		})
	}
}

// Drain implements listener.Listener. It closes the clients, and waits until their wills and their progress are stored.
func (l *Listener) Drain() {
	service := l.service.Load()
	if service == nil {
		return
	}
	l.StopAccepting()
	service.Leave()
	l.config.Host.CloseSessions()
	for deadline := time.Now().Add(l.config.Options().APITimeout); !service.Idle(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			l.config.Log.Warnf("Timed out waiting for MQTT clients to close")
			return
		}
	}
}

// Owns implements listener.SubscriptionOwner.
func (l *Listener) Owns(sub *delivery.Subscription) bool { return mqtt.OfClient(sub) }

// AwaitRetained implements cluster.Config.AwaitRetained.
func (l *Listener) AwaitRetained(account string, done func()) {
	if service := l.service.Load(); service != nil {
		service.AwaitRetained(l.config.Account(account), done)
	} else {
		done()
	}
}

// RouteRestored implements cluster.Config.RouteRestored.
func (l *Listener) RouteRestored(carries func(account string) bool) {
	if service := l.service.Load(); service != nil {
		service.RouteRestored(carries)
	}
}

// Queues describes the queues of the sessions.
func (l *Listener) Queues() survey.MQTTQueues {
	if service := l.service.Load(); service != nil {
		return service.Queues()
	}
	return survey.MQTTQueues{}
}

// Sessions returns the number of sessions that this server owns, with or without a connection.
func (l *Listener) Sessions() int {
	if service := l.service.Load(); service != nil {
		return service.Sessions()
	}
	return 0
}
