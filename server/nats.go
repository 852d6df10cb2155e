package server

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"

	"peregrine/account"
	"peregrine/loop"
	"peregrine/server/internal/listener"
)

// natsListener is the listener for NATS clients over TCP. Clients within the process also belong to it.
type natsListener struct {
	*endpoint
	listener.Defaults
	listener.Socket
}

func newNATSListener(e *endpoint) listener.Listener { return &natsListener{endpoint: e} }

func natsSettings(o *Options) clientSettings {
	return clientSettings{tls: o.TLS, directory: o.Directory}
}

func (s *Server) nats() *natsListener { return listenerOf[*natsListener](s) }

// Addr returns the address that clients connect to; nil before Start has opened the port, and with DontListen.
func (s *Server) Addr() *net.TCPAddr { return s.nats().Addr() }

// chooseClientPort finds the number of the client port, which the other parts announce. A random port has
// to be opened for that; nobody can wait for such a port before the server tells its number.
func (s *Server) chooseClientPort() error {
	switch o := s.options(); {
	case o.DontListen:
	case o.Port == -1:
		if err := s.nats().bind(0); err != nil {
			return err
		}
		s.port.Store(int32(s.Addr().Port))
	default:
		s.port.Store(int32(o.Port))
	}
	s.info.refresh()
	return nil
}

// Open implements listener.Listener.
func (l *natsListener) Open() error {
	o := l.srv.options()
	if o.DontListen {
		return nil
	}
	if l.Addr() == nil {
		if err := l.bind(o.Port); err != nil {
			return err
		}
	}
	l.srv.log.Noticef("Listening for client connections on %s", net.JoinHostPort(o.Host, strconv.Itoa(l.Addr().Port)))
	return nil
}

func (l *natsListener) bind(port int) error {
	host := l.srv.options().Host
	if err := l.Listen(host, port, l.srv.memory); err != nil {
		address := net.JoinHostPort(host, strconv.Itoa(port))
		return fmt.Errorf("Error listening on port: %s, %q", address, err.Error()) //nolint:staticcheck // the text is the reference's
	}
	return nil
}

// Serve implements listener.Listener.
func (l *natsListener) Serve() error {
	log := listener.AcceptLog{Log: l.srv.log, Clients: "Client", Fatal: "Client Accept error"}
	return l.Accept(log, func(fd int, peer netip.AddrPort) { l.startSession(fd, peer, account.Standard) })
}

// startSession is Server.adopt for a NATS client.
func (l *natsListener) startSession(fd int, peer netip.AddrPort, kind account.ConnectionTypes) bool {
	return l.srv.adopt(fd, func(w *worker, conn *loop.Conn, full bool) loop.Handler {
		c := w.newSession(l.endpoint, conn, peer, kind, nil)
		if !c.tooLate() {
			c.greet(full)
		}
		return c
	})
}
