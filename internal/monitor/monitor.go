package monitor

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"peregrine/internal/base/logging"
	"peregrine/internal/base/machine/descriptors"
	"peregrine/internal/monitor/internal/findings"
	"peregrine/internal/monitor/internal/sample"
)

// Limits on HTTP clients. The limits on headers are nats-server's. The time
// limits keep a client that stops reading or writing from holding its
// connection for ever.
const (
	headerTimeout  = 5 * time.Second
	headerBytesMax = 1 << 20
	readTimeout    = 30 * time.Second
	writeTimeout   = 60 * time.Second
	idleTimeout    = 2 * time.Minute
	closePatience  = time.Second
)

// Logger receives the monitor's log lines.
type Logger = logging.NoticeLog

// Options are the address and the paths of the HTTP pages.
type Options struct {
	Host string
	Port int // -1: any free port
	// BasePath is the beginning of all paths.
	BasePath string
	TLS      *tls.Config // nil: without TLS

	AllowedOrigins []string `option:"peregrine.monitor_origins"` // whose pages may read the answers
	AllowedHosts   []string `option:"peregrine.monitor_hosts"`   // the only accepted values of the Host header, if set

	NoDashboard bool `option:"peregrine.no_dashboard"` // turns /dashboard/ off
	NoMetrics   bool `option:"peregrine.no_metrics"`   // turns /metrics off
	// MetricsLimit is the number of streams, of consumers and so on that have series; 0: the default.
	MetricsLimit int `option:"peregrine.metrics_limit"`
	// MetricsPrefix replaces the first word of the names of prometheus-nats-exporter, unless it is empty.
	MetricsPrefix      string `option:"peregrine.metrics_prefix"`
	MetricsConnections bool   `option:"peregrine.metrics_connections"` // adds series for single connections
}

// Monitor answers questions about one source. With Listen it also serves the
// answers over HTTP.
type Monitor struct {
	source  Source
	log     Logger
	process processSampler
	visits  visits
	checks  memberChecks
	sampler *sample.Sampler
	board   *findings.Board

	// Set by Listen.
	options   Options
	listener  net.Listener
	server    *http.Server
	dashboard string // its URL; "" if there is none

	mu       sync.Mutex // guards requests
	requests map[string]uint64
}

// New returns a monitor. Without Listen it has no HTTP pages, and only Answer
// works.
func New(source Source, log Logger) *Monitor {
	m := &Monitor{source: source, log: log, requests: map[string]uint64{}, visits: visits{turn: make(chan struct{}, 1)}}
	m.sampler = sample.New(surveyor{m})
	m.board = findings.New(m.sampler)
	return m
}

// Listen serves the pages until Close. It may be called once, and only before
// other goroutines use the monitor. The error has the text that nats-server
// prints after "Can't start monitoring: ".
func (m *Monitor) Listen(o Options) error {
	port := o.Port
	if port == -1 {
		port = 0
	}
	l, err := net.Listen("tcp", net.JoinHostPort(o.Host, strconv.Itoa(port)))
	if err != nil {
		return fmt.Errorf("can't listen to the monitor port: %w", err)
	}
	if tcp, ok := l.Addr().(*net.TCPAddr); ok {
		port = tcp.Port
	}
	l = descriptors.NewGate(descriptors.Monitoring, "Monitoring", m.log.Errorf).Listener(l)
	scheme := "http"
	if o.TLS != nil {
		scheme = "https"
		l = tls.NewListener(l, o.TLS)
	}
	m.options, m.listener = o, l
	m.server = newHTTPServer(o.forNamedSites(l.Addr(), m.withObservers(m.handler())), m.log)
	m.log.Noticef("Starting %s monitor on %s", scheme, net.JoinHostPort(o.Host, strconv.Itoa(port)))
	if !o.NoDashboard {
		m.dashboard = m.dashboardURL(scheme, o.Host, port)
		m.log.Noticef("Dashboard at %s", m.dashboardURL(scheme, localHost(o.Host), port))
	}
	go m.serve()
	return nil
}

// Handler returns the pages for another HTTP server, and ignores the address in o. Like Listen, which may follow, it must
// be called before other goroutines use the monitor.
func (m *Monitor) Handler(o Options) http.Handler {
	o.Host, o.Port, o.TLS = "", 0, nil
	m.options = o
	return o.forNamedSites(nil, m.withObservers(m.handler()))
}

// Addr returns the address of the HTTP pages, or nil without Listen.
func (m *Monitor) Addr() net.Addr {
	if m.listener == nil {
		return nil
	}
	return m.listener.Addr()
}

// Close stops listening. Answers in progress have a moment to finish; then
// their connections are closed.
func (m *Monitor) Close() {
	if m.server != nil {
		shutdown(m.server)
	}
}

func (m *Monitor) serve() {
	if err := m.server.Serve(m.listener); err != nil && !errors.Is(err, http.ErrServerClosed) {
		m.log.Errorf("monitoring: %v", err)
	}
}

func newHTTPServer(h http.Handler, l Logger) *http.Server {
	return &http.Server{
		Handler:           h,
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      writeTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    headerBytesMax,
		ErrorLog:          log.New(errorWriter{l}, "", 0),
	}
}

func shutdown(s *http.Server) {
	ctx, cancel := context.WithTimeout(context.Background(), closePatience)
	defer cancel()
	if s.Shutdown(ctx) != nil {
		s.Close()
	}
}

// errorWriter passes the log lines of net/http to Logger.
type errorWriter struct{ log Logger }

func (w errorWriter) Write(p []byte) (int, error) {
	w.log.Errorf("monitoring: %s", p)
	return len(p), nil
}
