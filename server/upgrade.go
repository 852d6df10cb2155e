package server

import (
	"bytes"
	"errors"
	"io"
	"net/netip"
	"time"

	"peregrine/codec/proxyproto"
	"peregrine/codec/websocket"
	"peregrine/internal/base/fair"
	"peregrine/internal/base/memory"
	"peregrine/loop"
)

// webUpgrade is the handler of a connection for WebSocket until its request was answered:
//
//	PROXY header, if it may come ─▶ TLS, if it is on ─▶ request ─▶ session
//	                                                      │ ▲
//	                                                      ▼ │ another try
//	                                                     refusal
type webUpgrade struct {
	listener *webSocketListener
	w        *worker
	conn     *loop.Conn
	peer     netip.AddrPort
	tls      *listenerTLS // nil: none, or the handshake is over
	proxy    bool         // a PROXY header may come
	skip     int          // bytes of that header that say nothing
	buf      []byte       // the part of a request that is there
	held     int          // bytes of it that webSocketListener.held counts
	timer    loop.Timer
	secure   bool // TLS is on and the handshake is not over
	ended    bool
}

// openUpgrade returns the handler of a new connection.
func (w *worker) openUpgrade(l *webSocketListener, c *loop.Conn, peer netip.AddrPort) loop.Handler {
	s := w.srv
	o := s.options()
	u := &webUpgrade{listener: l, w: w, conn: c, peer: peer, tls: l.tls.Load(), proxy: o.takesHeaderFrom(peer.Addr())}
	u.secure = u.tls != nil
	c.SetLimits(s.clientLimits.Load())
	timeout := o.WebSocket.HandshakeTimeout
	if timeout <= 0 {
		timeout = upgradeTimeout
	}
	w.Loop.AfterFunc(&u.timer, timeout, func() {
		if u.secure {
			s.log.Errorf("websocket: TLS handshake error from %s: timeout", u.peer)
		}
		c.Abort(io.EOF)
	})
	return u
}

// Data implements loop.Handler.
func (u *webUpgrade) Data(c *loop.Conn, b []byte, _ *loop.Shared) (consumed, need int) {
	if u.proxy {
		n, done := u.proxyHeader(b)
		consumed = n
		if !done {
			return consumed, 0
		}
		u.proxy = false
	}
	rest := b[consumed:]
	switch {
	case len(rest) == 0:
	case u.tls != nil:
		u.startTLS(rest)
	default:
		kept := len(u.buf) > 0
		if kept {
			u.buf = append(u.buf, rest...)
			rest = u.buf
		}
		if left := u.answer(rest); !kept || len(left) < len(rest) {
			u.buf = bytes.Clone(left)
		}
		u.hold(len(u.buf))
	}
	return len(b), 0
}

// hold counts n bytes of an incomplete request. It closes the connection if all
// connections together hold too many: a request that comes in one piece is never held.
func (u *webUpgrade) hold(n int) {
	if u.ended {
		n = 0
	}
	all := u.listener.held.Add(int64(n - u.held))
	u.held = n
	if n > 0 && all > min(requestsMax, u.w.srv.memory.Pool(memory.HTTPRequests).Limit()) {
		u.conn.Close(io.EOF)
	}
}

// proxyHeader takes the header of a proxy from the front of b. done tells that it is over,
// or that there is none.
func (u *webUpgrade) proxyHeader(b []byte) (used int, done bool) {
	if u.skip > 0 {
		used = min(u.skip, len(b))
		u.skip -= used
		return used, u.skip == 0
	}
	h, n, err := proxyproto.Parse(b)
	switch {
	case errors.Is(err, proxyproto.ErrShort):
		return 0, false
	case errors.Is(err, proxyproto.ErrNone):
		return 0, true
	case err != nil:
		u.w.srv.log.Warnf("Error reading PROXY protocol header from %s: %v", u.peer, err)
		u.conn.Abort(err)
		return len(b), false
	}
	if h.Source.IsValid() {
		u.peer = h.Source
	}
	more := min(h.Skip, len(b)-n)
	u.skip = h.Skip - more
	return n + more, u.skip == 0
}

// httpOnTLS answers a client that speaks HTTP where TLS is expected.
const httpOnTLS = "HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"

// startTLS starts the handshake, which b begins.
func (u *webUpgrade) startTLS(b []byte) {
	t := u.tls
	u.tls = nil
	if 'A' <= b[0] && b[0] <= 'Z' {
		u.send([]byte(httpOnTLS))
		u.conn.Close(io.EOF)
		return
	}
	u.conn.StartTLS(t.loop, fair.Site(u.peer.Addr()), b)
}

// Secured implements loop.SecureHandler.
func (u *webUpgrade) Secured(_ *loop.Conn, err error) {
	u.secure = false
	u.checkHandshake(err)
}

// checkHandshake closes the connection if its handshake has failed with err, or if its certificate is not accepted now.
func (u *webUpgrade) checkHandshake(err error) (ok bool) {
	if o := u.w.srv.options().WebSocket.TLS; err == nil && o != nil {
		state, _ := u.conn.TLSState()
		err = o.verifyPeer(state)
	}
	if err != nil {
		u.w.srv.log.Errorf("websocket: TLS handshake error from %s: %v", u.peer, err)
		u.conn.Close(err)
	}
	return err == nil
}

func (u *webUpgrade) send(b []byte) {
	if q := u.w.Loop.Queue(u.conn, len(b)); q != nil {
		u.w.Loop.Append(q, b)
	}
}

// answer answers the requests at the front of b, which is borrowed. It returns the part of b
// that is no whole request yet.
func (u *webUpgrade) answer(b []byte) (left []byte) {
	s := u.w.srv
	for len(b) > 0 {
		r := u.listener.terms.Answer(b, u.peer.Addr(), time.Now())
		if r.Used == 0 {
			return b
		}
		if r.Reason != "" {
			s.log.Errorf("%s - websocket handshake error: %s", u.peer, r.Reason)
		}
		u.send(r.Answer)
		switch {
		case r.Close:
			u.conn.Close(io.EOF)
			return nil
		case r.Peer != nil:
			u.accept(r.Peer)
			return nil
		}
		b = b[r.Used:]
	}
	return nil
}

// accept makes the connection a client's.
func (u *webUpgrade) accept(p *websocket.Peer) {
	s := u.w.srv
	u.end()
	if !u.checkHandshake(nil) { // a reload may have come since the handshake
		return
	}
	if p.Kind != websocket.NATS && s.leaving.Load() {
		u.conn.Close(io.EOF)
		return
	}
	if n := s.leafNodes.Load(); p.Kind == websocket.Leaf && n != nil && n.AdoptWeb(u.conn, u.peer, p) {
		return
	}
	if p.Kind == websocket.Leaf {
		s.log.Errorf("%s - Not configured to accept leaf node connections", u.peer)
		u.conn.Close(io.EOF)
		return
	}
	full := s.countConnection()
	frames := newWebFrames(p, s.options().MaxPayload)
	u.conn.StartFraming(frames)
	if open := u.listener.protocols[p.Kind]; open != nil {
		c := open(u, p, full)
		frames.client = c.session
		frames.BinaryOnly = true
		u.conn.SetHandler(c)
		return
	}
	frames.client = u.w.openWeb(u.listener.endpoint, u.conn, u.peer, p, full)
	u.conn.SetHandler(frames.client)
}

// end stops the clock of the handshake.
func (u *webUpgrade) end() {
	if u.ended {
		return
	}
	u.ended = true
	u.hold(0)
	u.w.Loop.Cancel(&u.timer)
	u.listener.waiting.Add(-1)
}

// Closed implements loop.Handler.
func (u *webUpgrade) Closed(*loop.Conn, error) { u.end() }
