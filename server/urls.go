package server

import (
	"cmp"
	"net"
	"slices"
	"strconv"

	"peregrine/config"
)

// peerURLs are the addresses of the other servers of the cluster.
type peerURLs struct {
	clients, web []string // for clients over TCP and over WebSocket
	known        bool     // there was another server; before, clients need no addresses
}

// urlsOf returns the addresses of a listener for others: host itself, or those of this machine if the listener is open
// on all of them.
func urlsOf(host string, port int) []string {
	text := strconv.Itoa(port)
	if ip := net.ParseIP(host); ip == nil || !ip.IsUnspecified() {
		return []string{net.JoinHostPort(host, text)}
	}
	var all []string
	addresses, _ := net.InterfaceAddrs()
	for _, a := range addresses {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			all = append(all, net.JoinHostPort(n.IP.String(), text))
		}
	}
	return all
}

// clientURLs returns the addresses of this server for clients.
func (s *Server) clientURLs(info *Info) []string {
	if s.options().DontListen {
		return nil
	}
	return urlsOf(info.Host, info.Port)
}

// webSocketURLs returns the addresses of this server for clients over WebSocket.
func (s *Server) webSocketURLs() []string {
	bound := s.WebSocketAddr()
	if bound == nil {
		return nil
	}
	o := s.options().WebSocket
	host, port, _ := config.SplitAdvertised(o.Advertise) // checked by webSocketListener.Open
	return urlsOf(cmp.Or(host, o.Host), cmp.Or(port, bound.Port))
}

// listURLs tells clients the servers of the cluster, unless that is turned off. In lame duck mode, this one is not among
// them. The caller holds infoMu, or the server starts.
func (s *Server) listURLs(info *Info) {
	if c := s.options().Cluster; c == nil || c.Port == 0 || c.NoAdvertise || !s.peers.known {
		return
	}
	if !s.InLameDuck() {
		info.ConnectURLs, info.webURLs = s.clientURLs(info), s.webSocketURLs()
	}
	info.ConnectURLs, info.webURLs = append(info.ConnectURLs, s.peers.clients...), append(info.webURLs, s.peers.web...)
}

// setPeerURLs tells clients about the other servers of the cluster.
func (s *Server) setPeerURLs(clients, web []string) {
	for _, list := range []*[]string{&clients, &web} {
		slices.Sort(*list)
		*list = slices.Compact(*list)
	}
	s.infoMu.Lock()
	old := s.peers
	s.peers = peerURLs{clients, web, old.known || len(clients)+len(web) > 0}
	s.infoMu.Unlock()
	changed, webChanged := !slices.Equal(old.clients, clients), !slices.Equal(old.web, web)
	if changed || webChanged {
		s.refreshInfo()
		s.tellInfo(func(c *session) bool { return c.overWeb() && webChanged || !c.overWeb() && changed })
	}
}

// refreshInfo makes the INFO for clients again.
func (s *Server) refreshInfo() {
	s.infoMu.Lock()
	defer s.infoMu.Unlock()
	info := s.baseInfo()
	s.info.Store(&info)
}

// takesInfo reports whether the client accepts an INFO that it has not asked for.
func (c *session) takesInfo() bool {
	return c.connect.Protocol >= 1 && c.stage.ponged && !c.stage.closing
}

// tellInfo sends INFO to the clients that want chooses, if they accept it at any time.
func (s *Server) tellInfo(want func(c *session) bool) {
	for _, w := range s.workers {
		w.Loop.Post(func() {
			w.each(func(c *session) {
				if c.takesInfo() && want(c) {
					c.sendInfo(s.infoFor(c))
				}
			})
		})
	}
}

// hostPort returns an address that other servers are told as "host:port". Port 0 stands for that of the listener.
func hostPort(address string) string {
	if address == "" {
		return ""
	}
	host, port, _ := config.SplitAdvertised(address) // Options.Check has refused wrong ones
	return net.JoinHostPort(host, strconv.Itoa(port))
}
