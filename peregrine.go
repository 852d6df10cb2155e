package peregrine

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"

	"peregrine/internal/assembly"
	"peregrine/internal/base/logging"
	"peregrine/internal/config"
	"peregrine/internal/monitor"
	"peregrine/server"
)

// Server is a running server. Its methods are safe for concurrent use.
type Server struct {
	options   Options
	server    *server.Server
	monitor   *monitor.Monitor
	pages     http.Handler
	log       *logging.Logger
	effective atomic.Pointer[assembly.Effective]
	reloading sync.Mutex     // serializes changes of the configuration
	watching  sync.WaitGroup // the files of certificates, and the counters for findings

	cause atomic.Pointer[error] // the first reason to stop; it points to nil for Shutdown and LameDuck
	done  chan struct{}
}

// Start runs a server. It returns when clients can connect.
func Start(o Options) (*Server, error) {
	c, warnings, err := o.configuration()
	if err != nil {
		return nil, lineError{err}
	}
	options, err := assembly.ServerOptions(c)
	if err != nil {
		return nil, err
	}
	s := &Server{options: o, done: make(chan struct{})}
	s.effective.Store(assembly.NewEffective(c))
	if s.log, err = o.openLog(c, s.fail); err != nil {
		return nil, err
	}
	for _, w := range warnings {
		s.log.Warnf("%s", w)
	}
	o.adapt(&options)
	options.Program = program{s}
	options.BeforeListen = s.listen
	if err = o.importData(options.JetStream, s.log); err == nil {
		s.server, err = server.New(options, s.log)
	}
	if err != nil {
		s.log.Close()
		return nil, err
	}
	source := assembly.Source{Server: s.server, Effective: &s.effective, Adapt: o.adapt}
	s.monitor = monitor.New(source, s.log)
	s.pages = s.monitor.Handler(assembly.MonitorOptions(c, nil))
	if err = s.server.Start(); err != nil {
		s.server.Shutdown()
		s.release()
		return nil, err
	}
	s.watching.Go(func() { source.WatchCertificates(&s.reloading, s.log) })
	s.watching.Go(func() { s.monitor.Watch(s.server.Ended()) })
	go s.release()
	return s, nil
}

// fail ends a server that cannot go on. The program continues.
func (s *Server) fail(text string) {
	s.setCause(errors.New("peregrine: " + text))
	go s.server.Shutdown()
}

func (s *Server) setCause(err error) { s.cause.CompareAndSwap(nil, &err) }

// release waits for the end of the server, and closes the other parts.
func (s *Server) release() {
	s.server.Wait()
	s.setCause(errors.New("peregrine: the server has stopped itself; its log has the reason"))
	s.watching.Wait()
	s.monitor.Close()
	s.log.Close()
	close(s.done)
}

// listen opens the port for monitoring, if the configuration has one.
func (s *Server) listen() error {
	c := s.effective.Load().Options
	if c.HTTPPort == 0 && c.HTTPSPort == 0 {
		return nil
	}
	if err := assembly.CheckMonitor(c); err != nil {
		return err
	}
	return s.monitor.Listen(assembly.MonitorOptions(c, s.server.MonitorTLS()))
}

// ClientURL returns the URL that clients connect to. With DontListen it is empty.
func (s *Server) ClientURL() string {
	addr := s.server.Addr()
	if addr == nil {
		return ""
	}
	scheme := "nats"
	if s.server.Options().TLS != nil {
		scheme = "tls"
	}
	if addr.IP.IsUnspecified() {
		return fmt.Sprintf("%s://127.0.0.1:%d", scheme, addr.Port)
	}
	return scheme + "://" + addr.String()
}

// InProcessConn returns a connection that does not use the network. The option
// nats.InProcessServer calls it.
func (s *Server) InProcessConn() (net.Conn, error) { return s.server.InProcessConn() }

// Shutdown closes all connections and returns when nothing of the server is left, or after
// peregrine.stop_timeout with an error in the log. It may be called again.
func (s *Server) Shutdown() {
	s.setCause(nil)
	s.server.Shutdown()
	<-s.done
}

// LameDuck is Shutdown for a member of a cluster. It first transfers its leaderships, and disconnects its clients
// gradually within lame_duck_duration.
func (s *Server) LameDuck() {
	s.setCause(nil)
	s.server.LameDuck()
	<-s.done
}

// Done is closed when the server has ended, for any reason.
func (s *Server) Done() <-chan struct{} { return s.done }

// Err returns the reason why the server has ended. It is nil until Done is closed, and after a clean Shutdown or LameDuck.
func (s *Server) Err() error {
	select {
	case <-s.done:
	default:
		return nil
	}
	err := *s.cause.Load()
	if err == nil && s.server.Abandoned() {
		return errors.New("peregrine: the server has not stopped within peregrine.stop_timeout")
	}
	if failure := s.server.BackupErr(); err == nil && failure != nil {
		return fmt.Errorf("peregrine: %w", failure)
	}
	return err
}

// Handler serves the monitoring pages, such as /healthz, /varz and /metrics, also without a monitoring port. It has no
// authentication. After the end of the server it answers 503.
func (s *Server) Handler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-s.server.Ended():
			http.Error(w, "the server has ended", http.StatusServiceUnavailable)
		default:
			s.pages.ServeHTTP(w, r)
		}
	})
}

// Ports are the TCP ports of a server. A listener that is off has 0.
type Ports struct {
	Client, Monitoring, WebSocket, MQTT, HTTPAPI, Cluster, Gateway, LeafNode int
}

// Ports returns the ports in use, including those that the server has chosen for -1.
func (s *Server) Ports() Ports {
	p := Ports{
		Client:     portOf(s.server.Addr()),
		Monitoring: portOf(s.monitor.Addr()),
		WebSocket:  portOf(s.server.WebSocketAddr()),
		MQTT:       portOf(s.server.MQTTAddr()),
		HTTPAPI:    portOf(s.server.HTTPAddr()),
		Gateway:    s.server.GatewaysInfo().Port,
	}
	if routes := s.server.Routes(); routes != nil {
		p.Cluster = portOf(routes.Addr())
	}
	if leaves := s.server.LeafNodes(); leaves != nil {
		p.LeafNode = portOf(leaves.Addr())
	}
	return p
}

func portOf(addr net.Addr) int {
	if tcp, _ := addr.(*net.TCPAddr); tcp != nil {
		return tcp.Port
	}
	return 0
}

// Reload reads the configuration and its files again. The fields of Options keep their precedence, and the log keeps its
// destination. After an error nothing has changed.
func (s *Server) Reload() (err error) {
	s.reloading.Lock()
	defer s.reloading.Unlock()
	if s.cause.Load() != nil {
		return errors.New("peregrine: the server is shut down")
	}
	defer func() { s.effective.Store(s.effective.Load().AfterReload(err)) }()
	next, warnings, err := s.options.configuration()
	if err != nil {
		return lineError{err}
	}
	if _, err := config.Diff(s.effective.Load().Options, next); err != nil {
		return err
	}
	options, err := assembly.ServerOptions(next)
	if err != nil {
		return err
	}
	s.options.adapt(&options)
	if err := s.server.Reload(options); err != nil {
		return err
	}
	s.effective.Store(assembly.NewEffective(next))
	s.log.SetLevels(s.options.logOptions(next))
	for _, w := range warnings {
		s.log.Warnf("%s", w)
	}
	s.log.Noticef("Reloaded server configuration")
	return nil
}

// program answers requests in the system account.
type program struct{ s *Server }

func (p program) Answer(service, account string, options []byte) (any, error) {
	return p.s.monitor.Answer(service, account, options)
}

func (p program) AnswerPeer(question []byte) []byte { return p.s.monitor.AnswerPeer(question) }

func (p program) AwaitSafeStop(ctx context.Context) { p.s.monitor.AwaitSafeStop(ctx) }

func (p program) Reload() error {
	return errors.New("a server within a program does not reload on request")
}
