package server

import (
	"cmp"
	"net"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"peregrine/internal/config"
)

// infoSource makes the INFO for clients, and sends it when the servers of the cluster change.
type infoSource struct {
	srv     *Server
	current atomic.Pointer[Info]

	mu    sync.Mutex // guards changes of current and of the cluster's name, and peers
	peers peerURLs
}

// Load returns the part of INFO that is the same for all clients.
func (src *infoSource) Load() *Info { return src.current.Load() }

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
func (src *infoSource) clientURLs(info *Info) []string {
	if src.srv.options().DontListen {
		return nil
	}
	return urlsOf(info.Host, info.Port)
}

// webSocketURLs returns the addresses of this server for clients over WebSocket.
func (src *infoSource) webSocketURLs() []string {
	bound := src.srv.WebSocketAddr()
	if bound == nil {
		return nil
	}
	o := src.srv.options().WebSocket
	host, port, _ := config.SplitAdvertised(o.Advertise) // checked by webSocketListener.Open
	return urlsOf(cmp.Or(host, o.Host), cmp.Or(port, bound.Port))
}

// listURLs tells clients the servers of the cluster, unless that is turned off. In lame duck mode, this one is not among
// them. The caller holds mu, or the server starts.
func (src *infoSource) listURLs(info *Info) {
	if c := src.srv.options().Cluster; c == nil || c.Port == 0 || c.NoAdvertise || !src.peers.known {
		return
	}
	if !src.srv.InLameDuck() {
		info.ConnectURLs, info.webURLs = src.clientURLs(info), src.webSocketURLs()
	}
	info.ConnectURLs = append(info.ConnectURLs, src.peers.clients...)
	info.webURLs = append(info.webURLs, src.peers.web...)
}

// setPeerURLs tells clients about the other servers of the cluster.
func (src *infoSource) setPeerURLs(clients, web []string) {
	for _, list := range []*[]string{&clients, &web} {
		slices.Sort(*list)
		*list = slices.Compact(*list)
	}
	src.mu.Lock()
	old := src.peers
	src.peers = peerURLs{clients, web, old.known || len(clients)+len(web) > 0}
	src.mu.Unlock()
	changed := !slices.Equal(old.clients, clients)
	webChanged := !slices.Equal(old.web, web)
	if changed || webChanged {
		src.refresh()
		src.tell(func(c *session) bool { return (c.overWeb() && webChanged) || (!c.overWeb() && changed) })
	}
}

// refresh makes the INFO for clients again.
func (src *infoSource) refresh() {
	src.mu.Lock()
	defer src.mu.Unlock()
	info := src.baseInfo()
	src.current.Store(&info)
}

// takesInfo reports whether the client accepts an INFO that it has not asked for.
func (c *session) takesInfo() bool {
	return c.connect.Protocol >= 1 && c.stage.ponged && !c.stage.closing
}

// tell sends INFO to the clients that want chooses, if they accept it at any time.
func (src *infoSource) tell(want func(c *session) bool) {
	for _, w := range src.srv.workers {
		w.Loop.Post(func() {
			w.each(func(c *session) {
				if c.takesInfo() && want(c) {
					c.sendInfo(src.forClient(c))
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

func (src *infoSource) baseInfo() Info {
	s := src.srv
	info := Info{
		ID: s.id, Name: s.options().ServerName, Version: Version, Proto: 1, Go: runtime.Version(),
		Host: s.options().Host, Port: int(s.port.Load()), Headers: !s.options().NoHeaders,
		MaxPayload: s.options().MaxPayload, APILevel: jsAPILevel, XKey: s.logins.XKey(),
	}
	info.Cluster = s.clusterName()
	info.JetStream = s.options().JetStream != nil
	info.Domain = s.options().domain()
	if t := s.options().TLS; t != nil {
		info.TLSRequired = !t.AllowNonTLS
		info.TLSAvailable = t.AllowNonTLS
		info.TLSVerify = t.Verify
	}
	if c := gitCommit(); c != "not set" {
		info.GitCommit = c
	}
	if host, port, err := net.SplitHostPort(s.options().ClientAdvertise); err == nil {
		info.Host = host
		if n, err := strconv.Atoi(port); err == nil && n != 0 {
			info.Port = n
		}
	}
	src.listURLs(&info)
	return info
}
