package httpapi

import (
	"context"
	"crypto/tls"
	"log"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"peregrine/internal/base/logging"
)

// Host is the server behind the API. Any goroutine may call its methods.
type Host interface {
	Settings() Settings
	// Open starts a client session. It takes its credentials from the login, and sends no INFO.
	Open(*Login) (Session, error)
}

// Settings are the present options of the server.
type Settings struct {
	AllowedOrigins []string
	AllowedHosts   []string // the only accepted values of the Host header, if set
	PassHeaders    []string
	Cookies        Cookies
	CalloutHeaders []string
	MaxConnections int
	MaxControlLine int
	WriteDeadline  time.Duration
}

// Session is the API's end of a client session.
type Session interface {
	net.Conn
	// MaxPayload returns the present limit of the session in bytes; a negative value is none.
	MaxPayload() int
	// CloseSlow ends the session as a slow consumer.
	CloseSlow()
}

// Limits of requests.
const (
	headerBytesMax = 32 << 10
	headerTimeout  = 10 * time.Second // includes the TLS handshake
	bodyTimeout    = 30 * time.Second
	idleTimeout    = time.Minute
	// exchangeTimeout is above the longest login and the longest wait for an answer together. Events have no such limit.
	exchangeTimeout = 5 * time.Minute
)

// API is the HTTP server.
type API struct {
	host    Host
	healthy func() bool
	server  *http.Server
	conns   connections
	memory  reservations
	headers partialHeaders
	callers callers
	leaving atomic.Bool

	responses  [statusMax]atomic.Int64 // by status
	openEvents atomic.Int64
}

const statusMax = 600

// New returns an API that does not serve yet. healthy reports whether the server is ready and makes progress; nil stands for always.
func New(host Host, healthy func() bool, logger logging.DebugLog) *API {
	a := &API{host: host, healthy: healthy, headers: partialHeaders{log: logger}}
	a.server = &http.Server{
		Handler: a, MaxHeaderBytes: headerBytesMax, ErrorLog: log.New(debugWriter{logger}, "", 0),
		ReadHeaderTimeout: headerTimeout, ReadTimeout: bodyTimeout, WriteTimeout: exchangeTimeout, IdleTimeout: idleTimeout,
		BaseContext: func(ln net.Listener) context.Context {
			return context.WithValue(context.Background(), listenerKey{}, ln.Addr())
		},
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, connectionKey{}, a.conns.admit(c, host.Settings().MaxConnections))
		},
		ConnState: func(c net.Conn, state http.ConnState) {
			a.headers.follow(c, state)
			if state == http.StateClosed {
				a.conns.remove(c)
			}
		},
	}
	return a
}

// debugWriter takes the lines of net/http. Port scanners cause most of them.
type debugWriter struct{ log logging.DebugLog }

func (w debugWriter) Write(line []byte) (int, error) {
	if text := strings.TrimSpace(string(line)); strings.Contains(text, "panic") {
		w.log.Errorf("%s", text)
	} else {
		w.log.Debugf("%s", text)
	}
	return len(line), nil
}

// Serve accepts connections until the listener is closed. secure returns the settings for each handshake; nil is without TLS.
func (a *API) Serve(ln net.Listener, secure func() *tls.Config) error {
	if a.headers.pool != nil {
		ln = headerListener{ln, &a.headers, secure != nil}
	}
	if secure != nil {
		ln = tls.NewListener(ln, &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return secure(), nil }})
	}
	return a.server.Serve(ln)
}

// Leave refuses further requests. Those under way go on until their sessions end.
func (a *API) Leave() {
	a.leaving.Store(true)
	a.server.SetKeepAlivesEnabled(false)
}

// closeGrace is the time for the last responses at a stop.
const closeGrace = 250 * time.Millisecond

// Close ends all connections.
func (a *API) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeGrace)
	defer cancel()
	if a.server.Shutdown(ctx) != nil {
		_ = a.server.Close() // its only errors are those of listeners that are closed already
	}
}

// Stats returns the numbers of responses by status, and of open event streams.
func (a *API) Stats() (responses map[int]int64, openEvents int64) {
	responses = make(map[int]int64)
	for status := range a.responses {
		if n := a.responses[status].Load(); n > 0 {
			responses[status] = n
		}
	}
	return responses, a.openEvents.Load()
}
