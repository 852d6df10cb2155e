package server

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"

	"peregrine/account"
	"peregrine/config"
	"peregrine/delivery"
	"peregrine/internal/parts/httpapi"
	"peregrine/loop"
)

// HTTPOptions describe the listener of the HTTP API.
type HTTPOptions struct {
	Host           string      `option:"peregrine.http_api.host"`
	Port           int         `option:"peregrine.http_api.port"` // -1 is any free one
	AllowedOrigins []string    `option:"peregrine.http_api.allowed_origins"`
	TLS            *TLSOptions // nil is without

	directory *account.Directory // the users that may log in here
}

// complete works out who may come in.
func (h *HTTPOptions) complete(o *Options) (err error) {
	if o.NoHeaders {
		return errors.New("http_api cannot be used with no_header_support")
	}
	if h.directory = o.Directory; h.TLS.maps() != o.TLS.maps() {
		h.directory, err = o.Directory.Variant(func(c *account.Contents) { c.CertificateMap = h.TLS.maps() })
	}
	return err
}

func (h *HTTPOptions) tls() *TLSOptions {
	if h == nil {
		return nil
	}
	return h.TLS
}

// checkHTTPReload returns an error for the first option of the HTTP API that cannot change.
func checkHTTPReload(old, o *HTTPOptions) error {
	switch {
	case (old == nil) != (o == nil):
		return fmt.Errorf("config reload not supported for HTTPAPI: old=%v, new=%v", old != nil, o != nil)
	case old == nil:
		return nil
	case (old.TLS == nil) != (o.TLS == nil) || old.TLS.maps() != o.TLS.maps():
		return errors.New("config reload not supported for turning TLS or verify_and_map of http_api on or off")
	}
	return config.CheckReload(old, o)
}

// httpListener is the listener of the HTTP API. The zero value has none.
type httpListener struct {
	open atomic.Pointer[openHTTP]
	tls  atomic.Pointer[listenerTLS] // nil: none
}

type openHTTP struct {
	listener net.Listener
	api      *httpapi.API
}

// startHTTP opens the listener, if there is to be one. Nothing is accepted yet.
func (s *Server) startHTTP() error {
	o := s.options().HTTP
	if o == nil {
		return nil
	}
	ln, err := net.Listen("tcp", net.JoinHostPort(o.Host, strconv.Itoa(max(o.Port, 0))))
	if err != nil {
		return fmt.Errorf("cannot listen for HTTP requests: %w", err)
	}
	s.http.open.Store(&openHTTP{ln, httpapi.New(httpHost{s}, s.log)})
	scheme := "http"
	if o.TLS != nil {
		scheme = "https"
	}
	s.log.Noticef("Listening for HTTP requests on %s://%s", scheme, net.JoinHostPort(o.Host, strconv.Itoa(ln.Addr().(*net.TCPAddr).Port)))
	if o.TLS == nil {
		s.log.Warnf("The HTTP API has no TLS, so credentials and messages can be read in the network")
	}
	return nil
}

// serveHTTP begins to accept.
func (s *Server) serveHTTP() error {
	h := s.http.open.Load()
	if h == nil {
		return nil
	}
	var secure func() *tls.Config
	if s.options().HTTP.TLS != nil {
		secure = func() *tls.Config { return s.http.tls.Load().pages }
	}
	s.hub.Go(func() {
		if err := h.api.Serve(h.listener, secure); !errors.Is(err, net.ErrClosed) && !errors.Is(err, http.ErrServerClosed) {
			s.log.Fatalf("HTTP listener error: %v", err)
		}
	})
	return nil
}

// prepareHTTPTLS is prepareTLS for the HTTP API, whose handshakes net/http makes with the result's pages.
func (s *Server) prepareHTTPTLS(o *Options) (*listenerTLS, error) {
	c, err := s.prepareTLS(o, o.HTTP.tls(), "HTTP")
	if c == nil {
		return nil, err
	}
	c.pages = c.loop.Config.Clone()
	c.pages.NextProtos = []string{"h2", "http/1.1"}
	c.pages.VerifyConnection = func(peer tls.ConnectionState) error {
		if _, err := c.o.CheckPinned(peer.PeerCertificates); err != nil || !c.peers {
			return err
		}
		return c.loop.Verify(peer)
	}
	return c, nil
}

// leave stops accepting connections and requests.
func (l *httpListener) leave() {
	if h := l.open.Load(); h != nil {
		h.api.Leave()
		h.listener.Close()
	}
}

// close ends all connections. Their sessions have ended before, so the last responses can tell that.
func (l *httpListener) close() {
	if h := l.open.Load(); h != nil {
		h.api.Close()
	}
}

// httpHost implements httpapi.Host.
type httpHost struct{ srv *Server }

func (h httpHost) Settings() httpapi.Settings {
	o := h.srv.options()
	s := httpapi.Settings{
		AllowedOrigins: o.HTTP.AllowedOrigins, CalloutHeaders: o.CalloutHeaders,
		MaxConnections: o.MaxConn, MaxControlLine: int(o.MaxControlLine), WriteDeadline: o.WriteDeadline,
	}
	if w := o.WebSocket; w != nil {
		s.Cookies = httpapi.Cookies{User: w.UserCookie, Pass: w.PassCookie, Token: w.TokenCookie, JWT: w.JWTCookie}
	}
	return s
}

// doorHTTP has the type of WebSocket, because user JWTs know no other one for the web.
var doorHTTP = &delivery.Door{Type: "websocket", Tag: "hid"}

func (h httpHost) Open(l *httpapi.Login) (httpapi.Session, error) {
	s := h.srv
	fd, far, err := loop.Pipe()
	if err != nil {
		s.log.Errorf("Cannot open a session for an HTTP request: %v", err)
		return nil, err
	}
	p := &httpPipe{Conn: far, tls: l.TLS, shared: l.Shared}
	r := &request{jwt: l.JWT, user: l.User, pass: l.Pass, token: l.Token, headers: l.Headers, http: p}
	if !s.adoptWith(fd, func(w *worker, c *loop.Conn, full bool) loop.Handler { return w.openHTTP(c, l, r, full) }) {
		far.Close()
		return nil, net.ErrClosed
	}
	return p, nil
}

// openHTTP starts the session for a login of the HTTP API.
func (w *worker) openHTTP(conn *loop.Conn, l *httpapi.Login, r *request, full bool) *session {
	c := w.newSession(conn, l.Peer, account.WebSocket, doorHTTP)
	c.request = r
	r.http.session.Store(c)
	switch {
	case c.tooLate():
	case full:
		c.tooManyConnections()
	case l.TLS != nil && !c.isPinned(w.srv.options().HTTP.TLS, l.TLS): // a reload may have come since the handshake
	default:
		c.begin()
	}
	return c
}

// httpPipe is the far end of a session of the HTTP API. It implements httpapi.Session.
type httpPipe struct {
	net.Conn
	tls    *tls.ConnectionState // of the HTTP connection; nil: without TLS
	shared bool                 // see httpapi.Login

	// Written by the session's loop.
	session    atomic.Pointer[session]
	maxPayload atomic.Int32
}

func (p *httpPipe) MaxPayload() int { return int(p.maxPayload.Load()) }

func (p *httpPipe) CloseSlow() {
	c, closed := p.session.Load(), make(chan struct{})
	posted := c.w.Loop.Post(func() {
		c.Conn.Abort(loop.ErrWriteDeadline)
		close(closed)
	})
	if posted {
		select {
		case <-closed:
		case <-c.w.srv.quit:
		}
	}
}

// pipe returns nil unless the session belongs to the HTTP API.
func (c *session) pipe() *httpPipe {
	if c.request == nil {
		return nil
	}
	return c.request.http
}
