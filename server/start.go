package server

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"peregrine/loop"
)

// Start starts all parts of the server. It returns when clients can connect. The client port opens
// last, because scripts and health checks take it as the sign that the server is up.
func (s *Server) Start() error {
	s.banner()
	if f := s.options().BeforeListen; f != nil {
		if err := f(); err != nil {
			return err
		}
	}
	s.hub.SetSenderInfo(s.options().SenderInfo) // the loops take it over when they start
	group, err := s.startLoops()
	if err != nil {
		return err
	}
	s.mu.Lock()
	if s.stopped {
		s.mu.Unlock()
		group.Stop()
		return errors.New("server was shut down while it started")
	}
	s.group, s.running = group, true
	s.mu.Unlock()
	s.hub.Start()
	s.configureDoors(s.options())
	s.refreshInfo() // the first event of the system account may leave before the client port is chosen
	s.startQueues()
	s.hub.Go(func() { s.watchdog.Run(s.quit) })
	if err = s.startParts(); err == nil {
		s.ready.Store(true)
		s.log.Noticef("Server is ready")
	}
	close(s.prepared)
	if err != nil {
		s.Shutdown()
	}
	return err
}

// startParts opens all ports before it serves any of them, so a server with an occupied port
// never joins a cluster.
func (s *Server) startParts() error {
	for _, step := range []func() error{
		s.chooseClientPort, s.startResolver, s.startJetStream, s.awaitHub, s.startWebSocket, s.startMQTT, s.startHTTP, s.startGateways, s.startLeafNodes, s.startCluster,
		s.openClientPort, s.serveWebSocket, s.serveLinks, s.serveMQTT, s.serveHTTP, s.serveClients,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// chooseClientPort finds the number of the client port, which the other parts announce. A random port has
// to be opened for that; nobody can wait for such a port before the server tells its number.
func (s *Server) chooseClientPort() error {
	switch o := s.options(); {
	case o.DontListen:
	case o.Port == -1:
		if err := s.listen(0); err != nil {
			return err
		}
		s.port.Store(int32(s.Addr().Port))
	default:
		s.port.Store(int32(o.Port))
	}
	s.refreshInfo()
	return nil
}

func (s *Server) openClientPort() error {
	if o := s.options(); !o.DontListen {
		if s.Addr() == nil {
			if err := s.listen(o.Port); err != nil {
				return err
			}
		}
		s.log.Noticef("Listening for client connections on %s", net.JoinHostPort(o.Host, strconv.Itoa(s.Addr().Port)))
	}
	s.startTLS()
	return nil
}

func (s *Server) listen(port int) error {
	address := net.JoinHostPort(s.options().Host, strconv.Itoa(port))
	ln, err := loop.Listen(address)
	if err != nil {
		return fmt.Errorf("Error listening on port: %s, %q", address, err.Error()) //nolint:staticcheck // the text is the reference's
	}
	s.listener.Store(ln)
	return nil
}

// serveLinks accepts the links of other servers and dials the configured ones.
func (s *Server) serveLinks() error {
	if n := s.leafNodes.Load(); n != nil {
		if err := n.Start(); err != nil {
			return err
		}
		s.startWatchingHubs()
	}
	if r := s.routes.Load(); r != nil {
		if err := r.Start(); err != nil {
			return err
		}
	}
	if g := s.gateways.Load(); g != nil {
		return g.Start()
	}
	return nil
}

func (s *Server) serveClients() error {
	ln := s.listener.Load()
	if ln == nil {
		return nil
	}
	return ln.Serve(s.accept, func(err error, retry time.Duration) {
		if retry == 0 {
			s.log.Fatalf("Client Accept error: %v", err)
			return
		}
		s.log.Errorf("Temporary Client Accept Error (%v), sleeping %dms", err, retry.Milliseconds())
	})
}

func (s *Server) closeClientPort() {
	if ln := s.listener.Load(); ln != nil {
		ln.Close()
	}
}

// Addr returns the address that clients connect to; nil before Start has opened the port, and with DontListen.
func (s *Server) Addr() *net.TCPAddr {
	if ln := s.listener.Load(); ln != nil {
		return ln.Addr()
	}
	return nil
}

// Ready reports whether Start has started all parts.
func (s *Server) Ready() bool { return s.ready.Load() }
