package route

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"peregrine/cluster/internal/detector"
	"peregrine/cluster/internal/dial"
	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/wire"
	"peregrine/codec"
	"peregrine/loop"
)

// Two servers that announce RouteInfo.Reports have one further connection, the channel of package detector. A server that has
// dialled a route dials it, with the same login.
//
//	dialler                                     cluster port
//	                                       ◀──  INFO {…}
//	CONNECT {login, lang, "to": process}   ──▶
//	reports                                ◀─▶  the same; this side begins

// reportsConnect is the CONNECT of a channel.
type reportsConnect struct {
	wire.Connect
	To string `json:"to"`
}

// channelKeepAlive lets the system find a dead channel while the detector is idle.
var channelKeepAlive = net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 1}

// watches reports whether the detector covers the connections to a server.
func (r *Routes) watches(j *Joined) bool { return r.o().Self.Reports && j.Peer.Reports }

// track has the detector watch a route that has just joined.
func (r *Routes) track(l *link.Link, j *Joined) {
	if !r.watches(j) {
		return
	}
	role := poolRole(j.slot)
	if j.Account != "" {
		role = accountRole(j.Account)
	}
	l.Track(detector.Spec{Process: j.Peer.ID, Name: j.Peer.Name, Key: j.nonce, Role: role, Wanted: r.wantedRoles(j)})
}

func poolRole(slot int) string { return fmt.Sprintf("route %d", slot) }

func accountRole(name string) string { return fmt.Sprintf("route of account %q", name) }

// wantedRoles returns the roles of the routes that this server needs to the server of j. An unknown account needs none.
func (r *Routes) wantedRoles(j *Joined) (roles []string) {
	for slot := range max(j.own, 1) {
		roles = append(roles, poolRole(slot))
	}
	for _, name := range j.pinned {
		if j.own > 0 && r.registry.Config.Account(name) != nil {
			roles = append(roles, accountRole(name))
		}
	}
	return roles
}

// offerChannel lets the detector dial the other server, which has confirmed a route of this one.
func (t *dialect) offerChannel(l *link.Link, j *Joined) {
	r := t.r
	if t.dial == nil || !r.watches(j) {
		return
	}
	// Behind a load balancer, only the address that the server announces is sure to reach it again. That address is no first choice:
	// if it avoided a proxy that is down, the routes would count as dead.
	var balanced atomic.Bool
	announced := addressOf(j.Peer.IP)
	r.registry.Detector.SetDialer(j.Peer.ID, func(attempt int) {
		address := l.Peer.String()
		if balanced.Load() && announced != "" && attempt%2 == 1 {
			address = announced
		}
		go r.conns.Attempt(func() { r.dialChannel(t.dial, j.Peer.ID, address, &balanced) })
	})
}

// dialChannel makes one attempt, which the detector repeats. It sets balanced if another server answers.
func (r *Routes) dialChannel(route *Dial, process, address string, balanced *atomic.Bool) {
	r.conns.Mu.Lock()
	d := *route
	r.mesh.setLogin(&d)
	login := wire.Connect{User: d.User, Password: d.Password, Name: r.mesh.self.ID, Cluster: r.mesh.o.Name, Lang: link.ReportsLang}
	r.conns.Mu.Unlock()
	secure := r.clientTLS(&d)
	login.TLSRequired = secure != nil
	socket, _, err := r.registry.Dialer.Dial(r.conns.Life, address, dial.Timeout)
	if err != nil {
		r.registry.Config.Log.Debugf("Error trying to open a connection for progress reports to %s: %v", address, err)
		return
	}
	if tcp, ok := socket.(*net.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(channelKeepAlive) // without it, the next write of this server finds the fault
	}
	fd, to, err := loop.Descriptor(socket)
	if err != nil {
		return
	}
	connect, _ := json.Marshal(reportsConnect{login, process}) // texts can always be encoded
	adopted := r.group.AdoptLink(fd, r.group.NextID(), func(conn *loop.Conn) loop.Handler {
		c := r.registry.NewChannel(conn, process, codec.AppendConnect(nil, connect))
		c.OnLine = func(line []byte) {
			if bytes.HasPrefix(line, []byte("INFO ")) && !bytes.Contains(line, []byte(process)) {
				balanced.Store(true)
			}
		}
		switch {
		case !c.Attach(login.Name < process):
			return nil
		case secure != nil:
			conn.StartTLS(secure, to.Addr(), nil)
		default:
			c.Secured(conn, nil)
		}
		return c
	})
	if !adopted {
		loop.CloseFD(fd)
	}
}

// acceptChannel takes over a connection with a valid login.
func (r *Routes) acceptChannel(conn *loop.Conn, arg []byte) {
	var request reportsConnect
	err := json.Unmarshal(arg, &request)
	c := r.registry.NewChannel(conn, request.Name, nil)
	conn.SetHandler(c)
	if err != nil || request.To != r.o().Self.ID || !c.Attach(request.To < request.Name) {
		conn.Close(link.WrongPort)
	}
}
