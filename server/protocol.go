package server

import (
	"net/netip"

	"peregrine/account"
	"peregrine/codec/websocket"
	"peregrine/internal/delivery"
	"peregrine/loop"
	"peregrine/server/internal/listener"
)

// natsProtocol is the listener.Protocol of a NATS client. The loop calls the session's Data directly.
type natsProtocol struct{ *session }

func (natsProtocol) ClientID() string { return "" }
func (natsProtocol) Closing(Reason)   {} // the caller has sent its own -ERR
func (natsProtocol) Ended()           {}
func (c natsProtocol) StopReceiving() { c.DropAllSubs() }

// adaptedSession is the session of a client that does not speak NATS. It logs in, and is counted, limited, reviewed
// and listed like any other. It implements loop.Handler and listener.Session.
type adaptedSession struct{ *session }

// Adopt implements listener.Host.
func (e *endpoint) Adopt(fd int, peer netip.AddrPort, t *listener.ClientType) {
	e.srv.adopt(fd, func(w *worker, conn *loop.Conn, full bool) loop.Handler {
		c := adapt(w.newSession(e, conn, peer, t.Kind, &t.Names), t)
		if c.admit(full) {
			p := &c.preface
			p.tls = e.tls.Load()
			p.proxy = e.srv.options().takesHeaderFrom(peer.Addr())
			p.sniff = p.tls != nil && p.tls.o.AllowNonTLS
			c.advance(nil)
		}
		return c
	})
}

// AdoptWebSockets implements listener.Host.
func (e *endpoint) AdoptWebSockets(kind websocket.Kind, t *listener.ClientType) {
	e.srv.webSocket().protocols[kind] = func(u *webUpgrade, p *websocket.Peer, full bool) adaptedSession {
		c := adapt(u.w.newSession(e, u.conn, u.peer, t.Kind, forwarded(&t.Names, p)), t)
		if c.admit(full) {
			c.begin()
		}
		return c
	}
}

// CloseSessions implements listener.Host.
func (e *endpoint) CloseSessions() {
	for _, w := range e.srv.workers {
		w.Loop.PostTask(func() {
			w.each(func(c *session) {
				if c.endpoint == e {
					c.close(ServerShutdown)
				}
			})
		})
	}
}

// adapt gives a new session the protocol of t.
func adapt(s *session, t *listener.ClientType) adaptedSession {
	c := adaptedSession{s}
	c.speaksNATS = false
	c.protocol = t.NewProtocol(c)
	return c
}

func (c adaptedSession) Data(conn *loop.Conn, b []byte, sh *loop.Shared) (consumed, need int) {
	if c.preface.phase != speaking {
		var open bool
		consumed, open = c.early(b)
		if !open {
			return consumed, 0
		}
	}
	n, need := c.protocol.Data(conn, b[consumed:], sh)
	if n > 0 {
		c.lastSeen.Store(c.w.Loop.Now())
	}
	return consumed + n, need
}

func (c adaptedSession) Login(given account.Credentials, done func()) {
	c.setConnect(c.w.shareConnect(connectOptions{
		User: given.User, Pass: given.Pass, Token: given.Token,
		Nkey: given.Nkey, JWT: given.JWT, Sig: given.Sig, ProxySig: given.ProxySig, Echo: true,
	}))
	c.stage.connected = true
	c.authenticate(func() {
		c.identify(true)
		done()
	})
}

func (c adaptedSession) Limits() listener.Limits {
	o := c.w.srv.options()
	return listener.Limits{
		Payload: int(c.parser.MaxPayload), Subscriptions: c.auth.maxSubs, Tokens: o.MaxSubTokens,
		AccountPayload: int(tighter(int64(o.MaxPayload), c.Account.Definition.Load().Limits.Payload)),
	}
}

func (c adaptedSession) Delivery() *delivery.Client { return &c.Client }
func (c adaptedSession) User() string               { return c.whoText() }
func (c adaptedSession) Spend(size int)             { c.spend(size) }
func (c adaptedSession) Close(r Reason)             { c.closeNow(r) }
