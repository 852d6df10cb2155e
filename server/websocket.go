package server

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"strconv"
	"sync/atomic"
	"time"

	"peregrine/account"
	"peregrine/codec/websocket"
	"peregrine/internal/base/memory"
	"peregrine/internal/config"
	"peregrine/internal/delivery"
	"peregrine/loop"
	"peregrine/server/internal/listener"
)

// WebSocketOptions describe the listener for WebSocket clients. It does not change while
// the server runs, except for certificates.
type WebSocketOptions struct {
	Host      string `option:"websocket.host"`
	Port      int    `option:"websocket.port"` // -1 is any free one
	Advertise string `option:"websocket.advertise"`

	TLS              *TLSOptions   // nil is without
	HandshakeTimeout time.Duration `option:"websocket.handshake_timeout"` // for TLS and the request; 0 is upgradeTimeout

	SameOrigin     bool              `option:"websocket.same_origin"`
	AllowedOrigins []string          `option:"websocket.allowed_origins"`
	Compression    bool              `option:"websocket.compression"`
	Headers        map[string]string `option:"websocket.headers"`

	// User and Password, Token or NoAuthUser take the place of all four of the server.
	User        string        `option:"websocket.authorization.user"`
	Password    string        `option:"websocket.authorization.password"`
	Token       string        `option:"websocket.authorization.token"`
	NoAuthUser  string        `option:"websocket.no_auth_user"`
	AuthTimeout time.Duration `option:"websocket.authorization.timeout"` // 0 is the server's

	// Names of cookies that stand for what a CONNECT leaves out.
	JWTCookie   string `option:"websocket.jwt_cookie"`
	UserCookie  string `option:"websocket.user_cookie"`
	PassCookie  string `option:"websocket.pass_cookie"`
	TokenCookie string `option:"websocket.token_cookie"`

	PingInterval time.Duration `option:"websocket.ping_interval"` // 0 is the server's

	directory *account.Directory // the users that may connect here
}

// upgradeTimeout is the time for TLS and the request if none is configured. nats-server
// waits for ever.
const upgradeTimeout = time.Minute

// requestsMax bounds the bytes of all incomplete requests together.
const requestsMax = 32 << 20

// completeWebSocket works out who may come in.
func completeWebSocket(o *Options) (err error) {
	if o.WebSocket == nil {
		return nil
	}
	w := new(*o.WebSocket)
	o.WebSocket = w
	w.directory, err = o.Directory.Variant(func(c *account.Contents) {
		if w.authorizes() {
			c.User = w.User
			c.Password = w.Password
			c.Token = w.Token
			c.NoAuthUser = w.NoAuthUser
		}
		c.CertificateMap = w.TLS.maps()
	})
	return err
}

// authorizes tells whether the block has rules of its own about who may come in.
func (w *WebSocketOptions) authorizes() bool {
	return w.User != "" || w.Token != "" || w.NoAuthUser != ""
}

// guard returns the directory for the leaf nodes or MQTT clients on this port. d is the directory of their own listener. If d admits
// them without credentials, the user or token of this port applies. w may be nil.
func (w *WebSocketOptions) guard(o *Options, d *account.Directory) (*account.Directory, error) {
	if w == nil || (w.User == "" && w.Token == "") || !o.admitsStrangers(d) {
		return d, nil
	}
	return d.Variant(func(c *account.Contents) {
		c.User = w.User
		c.Password = w.Password
		c.Token = w.Token
		c.NoAuthUser = ""
	})
}

// withGuest returns d with the no_auth_user of this port, if it has one. w may be nil.
func (w *WebSocketOptions) withGuest(d *account.Directory) (*account.Directory, error) {
	if w == nil || w.NoAuthUser == "" {
		return d, nil
	}
	return d.Variant(func(c *account.Contents) { c.NoAuthUser = w.NoAuthUser })
}

// admitsStrangers reports whether a listener with the directory d serves clients without credentials.
func (o *Options) admitsStrangers(d *account.Directory) bool {
	return !o.login().Required(d) || (!o.login().External() && d.Contents().NoAuthUser != "")
}

// anonymous implements websocket.Terms.Anonymous.
func (l *webSocketListener) anonymous(kind websocket.Kind) bool {
	switch o := l.srv.options(); kind {
	case websocket.MQTT:
		return o.admitsStrangers(o.MQTT.webDirectory)
	case websocket.Leaf:
		return o.LeafNode != nil && o.admitsStrangers(o.LeafNode.webDirectory)
	default:
		return o.admitsStrangers(o.WebSocket.directory)
	}
}

// terms are what the listener asks of requests.
func (w *WebSocketOptions) terms() *websocket.Terms {
	return &websocket.Terms{
		Packs: w.Compression, Secure: w.TLS != nil, SameOrigin: w.SameOrigin, Origins: w.AllowedOrigins, Headers: w.Headers,
		Verifies: w.TLS != nil && (w.TLS.Verify || w.TLS.Map),
	}
}

func webSocketSettings(o *Options) clientSettings {
	w := o.WebSocket
	if w == nil {
		return clientSettings{}
	}
	return clientSettings{tls: w.TLS, directory: w.directory, authTimeout: w.AuthTimeout, pingInterval: w.PingInterval}
}

// webSocketListener is the listener for WebSocket clients.
type webSocketListener struct {
	*endpoint
	listener.Defaults
	listener.Socket

	// Fixed before the first connection.
	terms     *websocket.Terms
	protocols map[websocket.Kind]webProtocol // of other listeners

	waiting atomic.Int64   // connections that have not sent their whole request
	held    memory.Counter // bytes of requests that are not complete
}

// webProtocol starts the session of a client that has asked for a protocol other than NATS.
type webProtocol func(u *webUpgrade, p *websocket.Peer, full bool) adaptedSession

func newWebSocketListener(e *endpoint) listener.Listener {
	return &webSocketListener{endpoint: e, protocols: make(map[websocket.Kind]webProtocol)}
}

func (s *Server) webSocket() *webSocketListener { return listenerOf[*webSocketListener](s) }

// Open implements listener.Listener.
func (l *webSocketListener) Open() error {
	s := l.srv
	o := s.options().WebSocket
	if o == nil {
		return nil
	}
	if _, _, err := config.SplitAdvertised(o.Advertise); err != nil {
		return fmt.Errorf("Unable to get websocket connect URLs: %w", err) //nolint:staticcheck // the text is the reference's
	}
	if err := l.Listen(o.Host, max(o.Port, 0), l.srv.memory); err != nil {
		return fmt.Errorf("Unable to listen for websocket connections: %w", err) //nolint:staticcheck // the text is the reference's
	}
	l.terms = o.terms()
	l.terms.Anonymous = l.anonymous
	s.info.refresh()
	scheme := "ws"
	if o.TLS != nil {
		scheme = "wss"
	}
	s.log.Noticef("Listening for websocket clients on %s://%s", scheme, net.JoinHostPort(o.Host, strconv.Itoa(l.Addr().Port)))
	if o.TLS == nil {
		s.log.Warnf("Websocket not configured with TLS. DO NOT USE IN PRODUCTION!")
	}
	return nil
}

// Serve implements listener.Listener.
func (l *webSocketListener) Serve() error {
	if l.Addr() == nil {
		return nil
	}
	l.held.Attach(l.srv.memory.Pool(memory.HTTPRequests))
	l.terms.MQTT = l.protocols[websocket.MQTT] != nil
	return l.Accept(listener.AcceptLog{Log: l.srv.log, Clients: "Client", Fatal: "websocket listener error"}, l.startUpgrade)
}

// WebSocketAddr returns the address for WebSocket clients, nil without one.
func (s *Server) WebSocketAddr() *net.TCPAddr { return s.webSocket().Addr() }

// startUpgrade runs on the listener's goroutines.
func (l *webSocketListener) startUpgrade(fd int, peer netip.AddrPort) {
	s := l.srv
	// A stranger who sends no request costs little, but does cost: there are at most as
	// many as there may be clients.
	if n := l.waiting.Add(1); n > int64(s.options().MaxConn) {
		l.waiting.Add(-1)
		loop.CloseFD(fd)
		return
	}
	ok := s.group.Adopt(fd, s.group.NextID(), func(c *loop.Conn) loop.Handler {
		return c.Loop().Local.(*worker).openUpgrade(l, c, peer)
	})
	if !ok {
		l.waiting.Add(-1)
		loop.CloseFD(fd)
	}
}

// webFrames puts the client protocol into WebSocket frames.
type webFrames struct {
	websocket.Reader
	websocket.Writer
	client *session // nil until the session is open
}

// strangerPacked is the limit in bytes for a packed message of a client that has to log in
// first. A packed message stays in memory until it is complete.
const strangerPacked = 64 << 10

func newWebFrames(p *websocket.Peer, maxPayload int32) *webFrames {
	return &webFrames{
		Unmasked: p.Unmasked, Unpacks: p.Packs, MaxPayload: int(maxPayload),
		Writer: websocket.WriterFor(p.Agent, p.Packs),
	}
}

// Read implements loop.Framing.
func (f *webFrames) Read(p []byte) (int, error) {
	f.PackedMax = 0
	if f.client == nil || f.client.auth.awaiting {
		f.PackedMax = strangerPacked
	}
	return f.Reader.Read(p)
}

// From, Pack and Last implement loop.Framing; the other methods are those of the fields.
func (f *webFrames) From(source io.Reader) { f.Source = source }

func (f *webFrames) Pack(dst, b []byte) []byte { return f.AppendPacked(dst, b) }

func (f *webFrames) Last(err error) []byte {
	r, own := err.(Reason)
	if b := f.Closing(); b != nil && !own {
		return b
	} else if !own {
		r = reasonOf(err, false)
	}
	return websocket.AppendClose(nil, closeStatus(r), r.String())
}

// closeStatus is the status that tells a client why it is closed.
func closeStatus(r Reason) websocket.Status {
	switch r {
	case ClientClosed:
		return websocket.StatusNormal
	case AuthenticationTimeout, AuthenticationFailure, AuthenticationExpired, SlowConsumerPendingBytes, SlowConsumerWriteDeadline,
		MaxConnectionsExceeded, MaxAccountConnectionsExceeded, MaxControlLineExceeded, MaxSubscriptionsExceeded, MissingAccount,
		CredentialsRevoked:
		return websocket.StatusPolicy
	case TLSHandshakeError:
		return websocket.StatusTLSHandshake
	case ParseError, ProtocolViolation, BadClientProtocolVersion:
		return websocket.StatusProtocolError
	case MaxPayloadExceeded:
		return websocket.StatusTooBig
	case WriteError, ReadError, StaleConnection, ServerShutdown:
		return websocket.StatusGoingAway
	}
	return websocket.StatusServerError
}

// webSocketTransport is the transport of clients that no proxy speaks for.
var webSocketTransport = &delivery.Transport{Type: "websocket", Tag: "wid"}

// forwarded returns names with the client's address as a proxy has reported it, if one has.
func forwarded(names *delivery.Transport, p *websocket.Peer) *delivery.Transport {
	if !p.Forwarded.IsValid() {
		return names
	}
	d := *names
	d.Via = p.Forwarded.String()
	if p.Forwarded.Is6() {
		d.Via = "[" + d.Via + "]"
	}
	return &d
}
