package server

import (
	"net/netip"
	"strings"

	"peregrine/account"
	packet "peregrine/codec/mqtt"
	"peregrine/codec/websocket"
	"peregrine/delivery"
	"peregrine/internal/parts/mqtt"
	"peregrine/loop"
)

// mqttSession is the handler of an MQTT client. Its session logs in, and is counted, limited, reviewed and listed like
// that of any client. Package mqtt speaks the protocol.
type mqttSession struct{ *session }

var (
	doorMQTT    = &delivery.Door{Type: "mqtt", Tag: "mid"}
	doorMQTTWeb = &delivery.Door{Type: "mqtt", Tag: "mid_ws"}
)

// openMQTT starts a session on the worker's loop. web is nil unless the client has come by WebSocket.
func (w *worker) openMQTT(conn *loop.Conn, peer netip.AddrPort, web *websocket.Peer, full bool) mqttSession {
	s := w.srv
	kind, door := account.MQTT, doorMQTT
	if web != nil {
		if kind, door = account.MQTTWS, doorMQTTWeb; web.Forwarded.IsValid() {
			door = &delivery.Door{Type: door.Type, Tag: door.Tag, Via: webDoor(web).Via}
		}
	}
	c := mqttSession{w.newSession(conn, peer, kind, door)}
	c.mqtt = s.mqtt.service.Load().NewConn(&c.Client, c)
	switch p := &c.preface; {
	case c.tooLate():
	case full:
		c.tooManyConnections()
	case web != nil:
		c.begin()
	default:
		p.tls, p.proxy = s.mqtt.tls.Load(), s.options().takesHeaderFrom(peer.Addr())
		p.sniff = p.tls != nil && p.tls.o.AllowNonTLS
		c.advance(nil)
	}
	return c
}

func (c *session) overMQTT() bool { return c.kind == account.MQTT || c.kind == account.MQTTWS }

// mqttClientID returns "" for a NATS client, and before the CONNECT.
func (c *session) mqttClientID() string {
	if c.mqtt == nil {
		return ""
	}
	return c.mqtt.ClientID()
}

// tlsOf returns the options in o for the session's TLS handshake.
func (c *session) tlsOf(o *Options) *TLSOptions {
	if c.overMQTT() {
		return o.MQTT.TLS
	}
	return o.TLS
}

// Data implements loop.Handler.
func (c mqttSession) Data(_ *loop.Conn, b []byte, _ *loop.Shared) (consumed, need int) {
	if c.preface.phase != speaking {
		var open bool
		if consumed, open = c.early(b); !open {
			return consumed, 0
		}
	}
	n, need := c.mqtt.Data(b[consumed:])
	if n > 0 {
		c.lastSeen.Store(c.w.Loop.Now())
	}
	return consumed + n, need
}

// Closed implements loop.Handler.
func (c mqttSession) Closed(conn *loop.Conn, err error) {
	c.mqtt.Closed()
	c.session.Closed(conn, err)
}

// Login implements mqtt.Session. The password also counts as a token, and as a JWT if it has that form.
func (c mqttSession) Login(user, password string) {
	o := connectOptions{User: user, Pass: password, Token: password, Echo: true}
	if strings.HasPrefix(password, "eyJ") && strings.Count(password, ".") == 2 {
		o.JWT = password
	}
	c.setConnect(c.w.shareConnect(o))
	c.stage.connected = true
	c.authenticate(func() {
		c.identify(true)
		c.mqtt.LoggedIn()
	})
}

// Limits implements mqtt.Session.
func (c mqttSession) Limits() mqtt.Limits {
	o := c.w.srv.options()
	return mqtt.Limits{
		Payload: int(c.parser.MaxPayload), Subscriptions: c.auth.maxSubs, Tokens: o.MaxSubTokens,
		ServerPayload: int(tighter(int64(o.MaxPayload), c.Account.Definition.Load().Limits.Payload)),
		RejectQoS2:    o.MQTT.RejectQoS2, DowngradeQoS2: o.MQTT.DowngradeQoS2, Streamless: o.MQTT.WithoutJetStream,
	}
}

// Spend implements mqtt.Session.
func (c mqttSession) Spend(size int) { c.spend(size) }

// Close implements mqtt.Session.
func (c mqttSession) Close(code packet.Code) {
	r := ProtocolViolation
	switch code {
	case packet.Success:
		r = ClientClosed
	case packet.KeepAliveTimeout:
		r = ReadError
	case packet.SessionTakenOver, packet.ConnectionRateExceeded:
		r = duplicateClientID
	case packet.PacketTooLarge:
		r = MaxPayloadExceeded
	}
	c.close(r)
}

// mqttCode returns the code that tells a client why the server closes its connection.
func mqttCode(r Reason) packet.Code {
	switch r {
	case AuthenticationFailure, CredentialsRevoked, ProxyNotTrusted, ProxyRequired, MissingAccount:
		return packet.NotAuthorized
	case AuthenticationExpired:
		return packet.MaximumConnectTime
	case MaxConnectionsExceeded, MaxAccountConnectionsExceeded, MaxSubscriptionsExceeded:
		return packet.QuotaExceeded
	case ServerShutdown:
		return packet.ServerShuttingDown
	case Kicked, ClientClosed: // a reload closes clients for the second reason
		return packet.AdministrativeAction
	}
	return packet.UnspecifiedError
}

// reviewFilters is reviewSubs for an MQTT client. The protocol has no way to tell the client.
func (c *session) reviewFilters() {
	for _, filter := range c.mqtt.Review() {
		c.w.srv.log.Noticef("Suspended MQTT filter %q for %s - not authorized", filter, c.whoText())
	}
}
