package server

import (
	"errors"
	"net"
	"net/netip"

	"peregrine/account"
	"peregrine/loop"
)

// InProcessConn returns a connection to the server within the process, without TLS. It is
// a client like any other: the name of its kind is IN_PROCESS.
func (s *Server) InProcessConn() (net.Conn, error) {
	s.mu.Lock()
	group := s.group
	s.mu.Unlock()
	if group == nil {
		return nil, errors.New("the server does not run")
	}
	fd, far, err := loop.Pipe()
	if err != nil {
		return nil, err
	}
	// Logs and monitors show an address for every client.
	if !s.nats().startSession(fd, netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), 0), account.InProcess) {
		_ = far.Close()
		return nil, errors.New("the server has stopped")
	}
	return far, nil
}
