package route

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"peregrine/account"
	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/wire"
	"peregrine/internal/seams/peers"
	"peregrine/loop"
)

// announceLanes adds the protocol of replicated JetStream to the INFO of a server that has lanes.
func (r *Routes) announceLanes(o *Options) {
	if r.registry.Lanes() != nil {
		o.Self.JetStream = true
		o.Self.PeerProtocol = wire.PeerProtocol
	}
}

// foreignStreams returns why a server cannot be in one cluster with this one, or "". Two kinds of JetStream
// would both store each message and answer each request.
func (m *Mesh) foreignStreams(i *wire.RouteInfo) string {
	if m.self.PeerProtocol != 0 && i.PeerProtocol != 0 && m.self.Status && !i.Status { // version 0.4.0 is the first to set it
		return "Rejecting route, " + peers.Outdated(i.Name)
	}
	if m.self.PeerProtocol == 0 || !i.JetStream || i.PeerProtocol != 0 {
		return ""
	}
	return fmt.Sprintf("Rejecting route, server %q runs the JetStream of nats-server, which cannot share a cluster with that of Peregrine: "+
		"turn JetStream off on that server, or give each kind a cluster and a domain of its own and connect them as leaf nodes", i.Name)
}

// noteDomain logs a server of the cluster with another domain. That is no reason to refuse it: a cluster gets a new domain
// by restarting one server after another.
func (m *Mesh) noteDomain(r *conn, i *wire.RouteInfo, out []Effect) []Effect {
	if m.self.PeerProtocol == 0 || i.PeerProtocol == 0 || i.Domain == m.self.Domain || m.peers[i.ID] != nil {
		return out
	}
	return append(out, Effect{Do: logWarning, Link: r.id, Text: fmt.Sprintf(
		"Server %q has the JetStream domain %q and server %q has %q. Clients and leaf nodes can rely on a domain when all servers have it",
		i.Name, i.Domain, m.self.Name, m.self.Domain)})
}

// detach checks the login of a connection that is no route, and hands the connection over to accept.
func (t *dialect) detach(l *link.Link, c *wire.Connect, arg []byte, accept func(arg []byte)) {
	r := t.r
	o := r.o()
	done := func(matches bool) {
		_, cluster := clusterView{r}.Process()
		switch {
		case o.User != r.o().User || o.Password != r.o().Password || (o.asksForLogin() && (c.User != o.User || !matches)):
			l.Refuse(link.AuthenticationFailure, "Authorization Violation")
		case c.Cluster != cluster:
			l.Refuse(link.ClusterNameConflict, fmt.Sprintf("Rejecting connection, cluster name %q does not match %q", c.Cluster, cluster))
		default:
			l.Detach()
			t.leaveMesh(l)
			accept(arg)
		}
	}
	if o.asksForLogin() && account.IsBcrypt(o.Password) {
		arg = slices.Clone(arg)
		l.CheckPassword(o.Password, c.Password, done)
		return
	}
	done(!o.asksForLogin() || account.SamePassword(o.Password, c.Password))
}

func (o *Options) asksForLogin() bool { return o.User != "" && !o.ByCertificate }

// recheckLanes closes the lanes to the dropped servers, and those whose login a reload has made invalid. Lanes also end soon
// after the last route to their server, which covers all other changes.
func (r *Routes) recheckLanes(old, o *Options, dropped []string) {
	lanes := r.registry.Lanes()
	if lanes == nil {
		return
	}
	lanes.Drop(dropped)
	if o.asksForLogin() && (!old.asksForLogin() || old.User != o.User || old.Password != o.Password) {
		lanes.CheckLogins(func(c *wire.Connect) bool { return c.User == o.User && account.SamePassword(o.Password, c.Password) })
	}
}

// Process implements link.LaneRoutes.
func (c clusterView) Process() (id, cluster string) {
	c.r.conns.Mu.Lock()
	defer c.r.conns.Mu.Unlock()
	return c.r.mesh.self.ID, c.r.mesh.o.Name
}

// LaneTargets implements link.LaneRoutes.
func (c clusterView) LaneTargets() (all []link.LaneTarget) {
	r := c.r
	r.conns.Mu.Lock()
	defer r.conns.Mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(r.mesh.peers)) {
		p := r.mesh.peers[id]
		if p.info.PeerProtocol == 0 {
			continue
		}
		target := link.LaneTarget{Process: id}
		for _, route := range p.routes() {
			if l, _ := r.conns.FindLocked(route.id); l != nil && route.solicited && route.dial != nil && !route.closing {
				d := *route.dial
				r.mesh.setLogin(&d)
				target.User, target.Password, target.TLS = d.User, d.Password, r.clientTLS(&d)
				// Behind a load balancer, only the address that the server announces is sure to reach it again.
				target.Addresses = []string{l.Peer.String()}
				if own := addressOf(p.info.IP); own != "" {
					target.Addresses = append(target.Addresses, own)
				}
				break
			}
		}
		all = append(all, target)
	}
	return all
}

// CountServers implements link.LaneRoutes.
func (c clusterView) CountServers() peers.ServerCount {
	r := c.r
	r.conns.Mu.Lock()
	count, silent := r.mesh.countServers(time.Since(r.started))
	news := slices.ContainsFunc(silent, func(at string) bool { return !slices.Contains(r.silent, at) })
	r.silent = silent
	r.conns.Mu.Unlock()
	if news {
		r.registry.Config.Log.Warnf("These addresses of routes have never answered, but count as servers of the cluster: %v", silent)
	}
	return count
}

// clientTLS returns the settings for a connection that this server dials, or nil without TLS.
func (r *Routes) clientTLS(d *Dial) *loop.TLS {
	own := r.o().TLS
	if own == nil {
		return nil
	}
	side := &loop.TLS{Config: own.Config.Clone(), Client: true, Timeout: own.Timeout, Verify: own.Verify}
	host, _, _ := net.SplitHostPort(d.Address)
	side.Config.ServerName = r.registry.Dialer.CertificateName(d.Address, r.serverName(host))
	return side
}
