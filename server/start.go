package server

import (
	"errors"

	"peregrine/server/internal/listener"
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
	s.group = group
	s.running = true
	s.mu.Unlock()
	s.hub.Start()
	s.configureClientAccess(s.options())
	s.info.refresh() // the first event of the system account may leave before the client port is chosen
	s.api.start()
	s.hub.Go(s.watch)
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
	open, serve := listener.Listener.Open, listener.Listener.Serve
	for _, step := range []func() error{
		s.chooseClientPort, s.startResolver, s.startJetStream, s.extension.awaitHub,
		s.startStep(open, startsBeforeLinks), s.startStep(open, startsAfterLinks),
		s.startGateways, s.startLeafNodes, s.startCluster,
		s.startStep(open, startsLast),
		func() error { s.tls.start(s.options().TLS); return nil },
		s.startStep(serve, startsBeforeLinks), s.serveLinks, s.synchronizeResolver,
		s.startStep(serve, startsAfterLinks), s.startStep(serve, startsLast),
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// serveLinks accepts the links of other servers and dials the configured ones.
func (s *Server) serveLinks() error {
	if n := s.leafNodes.Load(); n != nil {
		if err := n.Start(); err != nil {
			return err
		}
		s.extension.startWatchingHubs()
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

// Ready reports whether Start has started all parts.
func (s *Server) Ready() bool { return s.ready.Load() }
