package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"

	"peregrine/account"
	"peregrine/internal/base/machine/descriptors"
	"peregrine/internal/base/machine/sockets"
	"peregrine/internal/base/memory"
	"peregrine/internal/certs"
	"peregrine/internal/delivery"
	"peregrine/internal/protocols/httpapi"
	"peregrine/loop"
	"peregrine/server/internal/listener"
)

// HTTPOptions describe the listener of the HTTP API.
type HTTPOptions struct {
	Host           string      `option:"peregrine.http_api.host"`
	Port           int         `option:"peregrine.http_api.port"` // -1 is any free one
	AllowedOrigins []string    `option:"peregrine.http_api.allowed_origins"`
	AllowedHosts   []string    `option:"peregrine.http_api.allowed_hosts"` // the only accepted values of the Host header, if set
	PassHeaders    []string    `option:"peregrine.http_api.pass_headers"`
	TLS            *TLSOptions // nil is without

	// These name the cookies with credentials, if there is no listener for WebSocket clients whose options name them.
	JWTCookie, UserCookie, PassCookie, TokenCookie string

	directory *account.Directory // the users that may log in here
}

// completeHTTP works out who may come in.
func completeHTTP(o *Options) (err error) {
	if o.HTTP == nil {
		return nil
	}
	h := new(*o.HTTP)
	o.HTTP = h
	if o.NoHeaders {
		return errors.New("http_api cannot be used with no_header_support")
	}
	h.directory, err = o.Directory.Variant(func(c *account.Contents) {
		// Requests count as WebSocket clients, so the logins of that listener apply. Its no_auth_user only replaces
		// another one: a port for guests does not open the API.
		if w := o.WebSocket; w != nil && w.authorizes() {
			c.User = w.User
			c.Password = w.Password
			c.Token = w.Token
			if c.NoAuthUser != "" {
				c.NoAuthUser = w.NoAuthUser
			}
		}
		c.CertificateMap = h.TLS.maps()
	})
	return err
}

func httpSettings(o *Options) clientSettings {
	if o.HTTP == nil {
		return clientSettings{}
	}
	return clientSettings{tls: o.HTTP.TLS, directory: o.HTTP.directory}
}

// checkHTTPReload returns an error for the first option of the HTTP API that cannot change.
func checkHTTPReload(before, after *Options) error {
	old, o := before.HTTP, after.HTTP
	if old != nil && o != nil && ((old.TLS == nil) != (o.TLS == nil) || old.TLS.maps() != o.TLS.maps()) {
		return errors.New("config reload not supported for turning TLS or verify_and_map of http_api on or off")
	}
	return checkBlockReload("peregrine.http_api", old, o)
}

// httpListener is the listener of the HTTP API.
type httpListener struct {
	*endpoint
	listener.Defaults
	open atomic.Pointer[openHTTP] // nil until the port is open
}

func newHTTPListener(e *endpoint) listener.Listener { return &httpListener{endpoint: e} }

type openHTTP struct {
	listener net.Listener
	api      *httpapi.API
}

// HTTPAddr returns the address of the HTTP API, or nil if its port is not open.
func (s *Server) HTTPAddr() net.Addr {
	if h := listenerOf[*httpListener](s).open.Load(); h != nil {
		return h.listener.Addr()
	}
	return nil
}

// Open implements listener.Listener.
func (l *httpListener) Open() error {
	s := l.srv
	o := s.options().HTTP
	if o == nil {
		return nil
	}
	var lc net.ListenConfig
	lc.SetMultipathTCP(false) // its buffers cannot be bounded
	ln, err := lc.Listen(context.Background(), "tcp", net.JoinHostPort(o.Host, strconv.Itoa(max(o.Port, 0))))
	if err != nil {
		return fmt.Errorf("cannot listen for HTTP requests: %w", err)
	}
	healthy := func() bool { return s.Ready() && len(s.Stuck()) == 0 }
	gate := descriptors.NewGate(descriptors.Clients, "HTTP", s.log.Warnf).Within(s.memory)
	set := sockets.NewSet(s.memory)
	sockets.PrepareListener(s.memory, ln)
	api := httpapi.New(httpHost{l.endpoint, gate, set}, healthy, s.log)
	api.Within(s.memory)
	l.open.Store(&openHTTP{set.Listener(gate.Listener(ln), httpConnectionBytes), api})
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

// Serve implements listener.Listener.
func (l *httpListener) Serve() error {
	s := l.srv
	h := l.open.Load()
	if h == nil {
		return nil
	}
	var secure func() *tls.Config
	if s.options().HTTP.TLS != nil {
		secure = func() *tls.Config { return l.tls.Load().pages }
	}
	s.hub.Go(func() {
		if err := h.api.Serve(h.listener, secure); !errors.Is(err, net.ErrClosed) && !errors.Is(err, http.ErrServerClosed) {
			s.log.Fatalf("HTTP listener error: %v", err)
		}
	})
	return nil
}

// adaptHTTPTLS sets c.pages, with which net/http makes the handshakes of the HTTP API.
func adaptHTTPTLS(c *listenerTLS) {
	c.pages = c.loop.Config.Clone()
	c.pages.NextProtos = []string{"h2", "http/1.1"}
	c.pages.VerifyConnection = func(peer tls.ConnectionState) error {
		if _, err := c.o.CheckPinned(peer.PeerCertificates); err != nil || !c.peers {
			return err
		}
		return c.loop.Verify(peer)
	}
}

// StopAccepting implements listener.Listener. It also refuses new requests on open connections.
func (l *httpListener) StopAccepting() {
	if h := l.open.Load(); h != nil {
		h.api.Leave()
		h.listener.Close()
	}
}

// Close ends all connections. Their sessions have ended before, so the last responses can tell that.
func (l *httpListener) Close() {
	if h := l.open.Load(); h != nil {
		h.api.Close()
	}
}

// httpHost implements httpapi.Host.
type httpHost struct {
	*endpoint
	gate    *descriptors.Gate
	sockets *sockets.Set
}

func (h httpHost) Settings() httpapi.Settings {
	o := h.srv.options()
	s := httpapi.Settings{
		AllowedOrigins: o.HTTP.AllowedOrigins, AllowedHosts: o.HTTP.AllowedHosts,
		PassHeaders: o.HTTP.PassHeaders, CalloutHeaders: o.CalloutHeaders,
		MaxConnections: o.MaxConn, MaxControlLine: int(o.MaxControlLine), WriteDeadline: o.WriteDeadline,
	}
	if w := o.WebSocket; w != nil {
		s.Cookies = httpapi.Cookies{User: w.UserCookie, Pass: w.PassCookie, Token: w.TokenCookie, JWT: w.JWTCookie}
	} else {
		s.Cookies = httpapi.Cookies{User: o.HTTP.UserCookie, Pass: o.HTTP.PassCookie, Token: o.HTTP.TokenCookie, JWT: o.HTTP.JWTCookie}
	}
	return s
}

// httpTransport has the type of WebSocket, because user JWTs know no other one for the web.
var httpTransport = &delivery.Transport{Type: "websocket", Tag: "hid"}

var errNoDescriptors = errors.New("the server has no file descriptors or no memory for more clients")

// These are about the goroutines and buffers of the HTTP API, in bytes.
const httpConnectionBytes, httpSessionBytes = 20 << 10, 8 << 10

func (h httpHost) Open(l *httpapi.Login) (httpapi.Session, error) {
	s := h.srv
	secured := h.tls.Load()
	refusal := secured.verifyAgain(l.TLS)
	fd, far, err := loop.Pipe()
	if err != nil {
		s.log.Errorf("Cannot open a session for an HTTP request: %v", err)
		return nil, err
	}
	if !h.gate.Admits(fd) {
		loop.CloseFD(fd)
		far.Close()
		return nil, errNoDescriptors
	}
	p := &httpPipe{Conn: h.sockets.Wrap(far, httpSessionBytes), tls: l.TLS, shared: l.Shared}
	r := &request{jwt: l.JWT, user: l.User, pass: l.Pass, token: l.Token, headers: l.Headers, http: p}
	p.verified = secured
	p.refusal = refusal
	if !s.adopt(fd, func(w *worker, c *loop.Conn, full bool) loop.Handler { return w.openHTTP(h.endpoint, c, l, r, full) }) {
		p.Close()
		return nil, net.ErrClosed
	}
	return p, nil
}

// openHTTP starts the session for a login of the HTTP API.
func (w *worker) openHTTP(e *endpoint, conn *loop.Conn, l *httpapi.Login, r *request, full bool) *session {
	c := w.newSession(e, conn, l.Peer, account.WebSocket, httpTransport)
	c.request = r
	r.http.session.Store(c)
	r.http.account.Store(&c.Account.Memory)
	switch now := e.tls.Load(); {
	case !c.admit(full):
	case r.http.refusal != nil:
		c.debugf("Failed certificate test: %v", r.http.refusal)
		c.close(TLSHandshakeError)
	case l.TLS == nil || now == r.http.verified || c.isTrusted(now.o, l.TLS):
		c.begin()
	}
	return c
}

// verifyAgain checks the certificate of an HTTP connection for a new session, because the connection outlives sessions and reloads.
// It may wait for OCSP responders. state is nil without TLS.
func (c *listenerTLS) verifyAgain(state *tls.ConnectionState) error {
	if state == nil {
		return nil
	}
	if err := certs.Decide(c.o.verifyPeer(*state)); err != nil || !c.peers {
		return err
	}
	return c.loop.Verify(*state)
}

// httpPipe is the far end of a session of the HTTP API. It implements httpapi.Session.
type httpPipe struct {
	net.Conn
	tls    *tls.ConnectionState // of the HTTP connection; nil: without TLS
	shared bool                 // serves several requests, so it refuses messages beyond its rate

	verified *listenerTLS // the settings that have checked the certificate
	refusal  error        // the result of that check

	// Written by the session's loop.
	session    atomic.Pointer[session]
	maxPayload atomic.Int32
	account    atomic.Pointer[memory.Account]
}

func (p *httpPipe) Account() *memory.Account { return p.account.Load() }

func (p *httpPipe) MaxPayload() int { return int(p.maxPayload.Load()) }

func (p *httpPipe) CloseSlow() {
	c := p.session.Load()
	closed := make(chan struct{})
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
