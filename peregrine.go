package peregrine

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"peregrine/config"
	"peregrine/internal/assembly"
	"peregrine/internal/base/logging"
	"peregrine/monitor"
	"peregrine/server"
)

// Options say how a server runs. The zero value is a server without JetStream on a free
// port of 127.0.0.1 that logs nothing.
type Options struct {
	// ConfigFile is the path of a configuration file. Config is the text of one, for a
	// program that has no file. Only one of them may be set.
	ConfigFile, Config string

	// The other fields take precedence over the configuration.

	// Host is the address to listen on, Port the port for clients: -1 is any free one.
	// Without a configuration, "" is 127.0.0.1 and 0 is any free port. With one, they stand
	// for its values, whose defaults are those of nats-server: all addresses, and port 4222.
	Host string
	Port int
	// DontListen opens no port for clients, whatever Host, Port and the configuration say. Only this
	// process can connect, through InProcessConn. Other ports of a configuration, such as that for
	// monitoring, still open.
	DontListen bool
	// StoreDir turns JetStream on and is the folder for its data.
	StoreDir string
	// Log receives the server's log. It is written to from one goroutine. Without it, the
	// log goes where a configuration sends it, or nowhere.
	Log io.Writer
}

// Server is a running server.
type Server struct {
	server    *server.Server
	monitor   *monitor.Monitor
	log       *logging.Logger
	effective atomic.Pointer[assembly.Effective]
	watching  sync.WaitGroup // the files of certificates
	shutdown  sync.Once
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
	s := new(Server)
	s.effective.Store(assembly.NewEffective(c))
	if s.log, err = o.openLog(c, s); err != nil {
		return nil, err
	}
	for _, w := range warnings {
		s.log.Warnf("%s", w)
	}
	options.Program, options.DontListen = program{s}, o.DontListen
	options.BeforeListen = s.listen
	if s.server, err = server.New(options, s.log); err != nil {
		s.log.Close()
		return nil, err
	}
	source := assembly.Source{Server: s.server, Effective: &s.effective}
	s.monitor = monitor.New(source, s.log)
	if err = s.server.Start(); err != nil {
		s.Shutdown()
		return nil, err
	}
	s.watching.Go(func() { source.WatchCertificates(new(sync.Mutex), s.log) })
	return s, nil
}

// lineError is an error without the line end that messages about files have for the command line.
type lineError struct{ error }

func (e lineError) Error() string { return strings.TrimRight(e.error.Error(), "\n") }

func (e lineError) Unwrap() error { return e.error }

// configuration reads the configuration and puts the other fields on top of it.
func (o *Options) configuration() (c *config.Options, warnings []config.Problem, err error) {
	switch {
	case o.ConfigFile != "" && o.Config != "":
		return nil, nil, errors.New("peregrine: ConfigFile and Config are both set")
	case o.ConfigFile != "":
		c, warnings, err = config.Load(o.ConfigFile, config.Env{})
	case o.Config != "":
		c, warnings, err = config.Parse(o.Config, "Options.Config", config.Env{})
		if err == nil && c.Empty() && !onlyComments(o.Config) {
			err = errors.New(warnings[0].String()) // such as "{", which a file may contain
		}
	default:
		c = config.New()
	}
	if err == nil {
		err = c.ApplyFlags(o.flags(), config.Env{})
	}
	if err == nil {
		err = c.Complete()
	}
	if err != nil {
		return nil, nil, err
	}
	if missing := c.Missing(); len(missing) > 0 {
		return nil, nil, errors.New(missing[0])
	}
	return c, warnings, nil
}

func onlyComments(text string) bool {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") && !strings.HasPrefix(line, "//") {
			return false
		}
	}
	return true
}

// flags are the options of the command peregrine that o stands for.
func (o *Options) flags() (all []config.Flag) {
	host, port := o.Host, o.Port
	if o.ConfigFile == "" && o.Config == "" {
		if host == "" {
			host = "127.0.0.1"
		}
		if port == 0 {
			port = -1
		}
	}
	if host != "" {
		all = append(all, config.Flag{Name: "addr", Value: host})
	}
	if port != 0 {
		all = append(all, config.Flag{Name: "port", Value: strconv.Itoa(port)})
	}
	if o.StoreDir != "" {
		all = append(all, config.Flag{Name: "js", Value: "true"}, config.Flag{Name: "store_dir", Value: o.StoreDir})
	}
	return all
}

func (o *Options) openLog(c *config.Options, s *Server) (*logging.Logger, error) {
	options := assembly.LogOptions(c)
	// A server that cannot go on ends; the program does not.
	options.Exit = func(int) { go s.Shutdown() }
	switch {
	case o.Log != nil:
		return logging.New(o.Log, options), nil
	case options.File == "" && !options.Syslog && options.RemoteSyslog == "":
		return logging.New(io.Discard, options), nil
	}
	return logging.Open(options)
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
	s.shutdown.Do(func() {
		s.server.Shutdown()
		s.watching.Wait()
		s.monitor.Close()
		s.log.Close()
	})
}

// program answers requests in the system account.
type program struct{ s *Server }

func (p program) Answer(service, account string, options []byte) (any, error) {
	return p.s.monitor.Answer(service, account, options)
}

func (p program) Reload() error { return errors.New("a server within a program does not reload") }
