package mqttlistener

import (
	"strings"
	"time"

	"peregrine/account"
	packet "peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt"
	"peregrine/loop"
	"peregrine/server/internal/listener"
)

// protocol is a listener.Protocol to the server, and an mqtt.Session to package mqtt.
type protocol struct {
	config  *Config
	session listener.Session
	conn    *mqtt.Conn
}

func (l *Listener) newProtocol(s listener.Session) listener.Protocol {
	p := &protocol{config: &l.config, session: s}
	p.conn = l.service.Load().NewConn(s.Delivery(), p)
	return p
}

func (p *protocol) Data(_ *loop.Conn, b []byte, _ *loop.Shared) (consumed, need int) {
	return p.conn.Data(b)
}

func (p *protocol) ClientID() string          { return p.conn.ClientID() }
func (p *protocol) Closing(r listener.Reason) { p.conn.Closing(codeOf(r), r.String()) }
func (p *protocol) StopReceiving()            { p.conn.StopReceiving() }
func (p *protocol) Ended()                    { p.conn.Closed() }

// ReviewSubscriptions logs the suspended filters. MQTT has no way to tell the client.
func (p *protocol) ReviewSubscriptions() {
	for _, filter := range p.conn.Review() {
		p.config.Log.Noticef("Suspended MQTT filter %q for %s - not authorized", filter, p.session.User())
	}
}

// Login implements mqtt.Session. The password also counts as a token, and as a JWT if it has that form.
func (p *protocol) Login(user, password string) {
	given := account.Credentials{User: user, Pass: password, Token: password}
	if strings.HasPrefix(password, "eyJ") && strings.Count(password, ".") == 2 {
		given.JWT = password
	}
	p.session.Login(given, p.conn.LoggedIn)
}

// Limits implements mqtt.Session.
func (p *protocol) Limits() mqtt.Limits {
	l := p.session.Limits()
	o := p.config.Options()
	return mqtt.Limits{
		Payload: l.Payload, ServerPayload: l.AccountPayload, Subscriptions: l.Subscriptions, Tokens: l.Tokens,
		RejectQoS2: o.RejectQoS2, DowngradeQoS2: o.DowngradeQoS2, Streamless: o.WithoutJetStream,
	}
}

// Spend implements mqtt.Session.
func (p *protocol) Spend(size int) { p.session.Spend(size) }

// EndInput implements mqtt.Session.
func (p *protocol) EndInput() { p.session.EndInput() }

// Lose implements mqtt.Session.
func (p *protocol) Lose(size int) { p.session.Lose(size) }

// Pause implements mqtt.Session.
func (p *protocol) Pause() time.Duration { return p.session.Pause() }

// Close implements mqtt.Session.
func (p *protocol) Close(code packet.Code) {
	r := listener.ProtocolViolation
	switch code {
	case packet.Success:
		r = listener.ClientClosed
	case packet.KeepAliveTimeout:
		r = listener.ReadError
	case packet.SessionTakenOver, packet.ConnectionRateExceeded:
		r = listener.DuplicateClientID
	case packet.PacketTooLarge:
		r = listener.MaxPayloadExceeded
	}
	p.session.Close(r)
}

// codeOf returns the code that tells a client why the server closes its connection.
func codeOf(r listener.Reason) packet.Code {
	switch r {
	case listener.AuthenticationFailure, listener.CredentialsRevoked,
		listener.ProxyNotTrusted, listener.ProxyRequired, listener.MissingAccount:
		return packet.NotAuthorized
	case listener.AuthenticationExpired:
		return packet.MaximumConnectTime
	case listener.MaxConnectionsExceeded, listener.MaxAccountConnectionsExceeded, listener.MaxSubscriptionsExceeded:
		return packet.QuotaExceeded
	case listener.ServerShutdown, listener.LoginUnavailable: // a CONNACK says "server unavailable"
		return packet.ServerShuttingDown
	case listener.Kicked, listener.ClientClosed: // a reload closes clients for the second reason
		return packet.AdministrativeAction
	}
	return packet.UnspecifiedError
}
