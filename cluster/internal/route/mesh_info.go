package route

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"peregrine/account"
	"peregrine/cluster/internal/compress"
	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/wire"
	"peregrine/internal/delivery"
)

// refuse ends a connection. text is sent in an -ERR line, unless it is empty.
func (m *Mesh) refuse(r *conn, why link.Reason, text string, out []Effect) []Effect {
	r.closing = true
	return append(out, Effect{Do: Refuse, Link: r.id, Reason: why, Text: text})
}

// Connect handles a CONNECT line. matches tells whether its password is right; nil: the password in
// the options is not a hash, and Connect compares.
func (m *Mesh) Connect(id link.ID, arg []byte, matches *bool, out []Effect) []Effect {
	r := m.links[id]
	if r == nil || r.closing || r.solicited {
		return out
	}
	var c wire.Connect
	if err := json.Unmarshal(arg, &c); err != nil {
		return m.refuse(r, link.ProtocolViolation, "", append(out, Effect{Do: LogError, Link: id, Text: err.Error()}))
	}
	switch {
	case c.Lang != "":
		return m.refuse(r, link.WrongPort, "attempted to connect to route port", out)
	case c.Gateway != "":
		return m.refuse(r, link.WrongGateway, fmt.Sprintf("Rejecting connection from gateway %q on the Route port", c.Gateway), out)
	case m.o.User != "" && !m.o.ByCertificate &&
		(c.User != m.o.User || (matches == nil && !account.SamePassword(m.o.Password, c.Password)) || (matches != nil && !*matches)):
		return m.refuse(r, link.AuthenticationFailure, "Authorization Violation", out)
	}
	out, ok := m.reconcileName(r, c.Cluster, c.Dynamic, true, out)
	r.connected = ok
	r.login = c
	return out
}

// reconcileName compares the names of both clusters. If they differ, one server may take over the
// name of the other.
func (m *Mesh) reconcileName(r *conn, name string, dynamic, connect bool, out []Effect) ([]Effect, bool) {
	if name == m.o.Name {
		return out, true
	}
	if !m.o.Dynamic || (dynamic && strings.Compare(m.o.Name, name) > 0) {
		text := ""
		if connect {
			text = fmt.Sprintf("Rejecting connection, cluster name %q does not match %q", name, m.o.Name)
		}
		return m.refuse(r, link.ClusterNameConflict, text, out), false
	}
	m.o.Name = name
	m.o.Dynamic = dynamic
	m.self.Cluster = name
	m.self.Dynamic = dynamic
	out = append(out, Effect{Do: Rename, Text: name})
	for _, id := range m.ids() {
		if other := m.links[id]; other != r && !other.closing {
			out = m.refuse(other, link.ClusterNameConflict, "", out)
		}
	}
	return out, true
}

// Tell sends a line to each other server.
func (m *Mesh) Tell(line []byte, out []Effect) []Effect {
	for _, id := range slices.Sorted(maps.Keys(m.peers)) {
		out = append(out, Effect{Do: Send, Link: m.peers[id].routes()[0].id, Bytes: line})
	}
	return out
}

// Has reports whether a server of the cluster has a name.
func (m *Mesh) Has(name string) bool {
	for _, p := range m.peers {
		if p.info.Name == name {
			return true
		}
	}
	return false
}

// ids returns the connections in order.
func (m *Mesh) ids() []link.ID {
	return slices.Sorted(maps.Keys(m.links))
}

// poolMax bounds the pool that another server may ask for. An address has no more ports to dial from.
const poolMax = 1 << 16

// Info handles an INFO line. The first line ends the handshake, and later lines bring updates.
func (m *Mesh) Info(id link.ID, arg []byte, out []Effect) []Effect {
	r := m.links[id]
	if r == nil || r.closing {
		return out
	}
	var i wire.RouteInfo
	if err := json.Unmarshal(arg, &i); err != nil {
		return m.refuse(r, link.ProtocolViolation, "", append(out, Effect{Do: LogError, Link: id, Text: err.Error()}))
	}
	if r.peer != nil {
		return m.handleUpdate(r, &i, out)
	}
	switch {
	case !r.solicited && !r.connected:
		return m.refuse(r, link.AuthenticationFailure, "Authorization Violation", out)
	case i.ID == m.self.ID && r.dial != nil && r.dial.search:
		delete(m.dialling, r.dial.key())
		r.dial = nil
		return m.refuse(r, link.DuplicateRoute, "", out)
	case i.ID == m.self.ID:
		if r.dial != nil {
			out = m.noteAnswer(r.dial, i.ID, out)
		}
		if r.dial != nil && r.dial.server == "" { // else the address has led to another server, too, as a load balancer does
			m.itself[r.dial.target()] = true
			r.mirrored = true
		}
		return m.refuse(r, link.DuplicateRoute, "", out)
	case i.ID == "":
		return m.refuse(r, link.WrongPort, "", out)
	case i.PoolSize > poolMax:
		return m.refuse(r, link.ProtocolViolation, fmt.Sprintf("Invalid route pool size: %d", i.PoolSize), out)
	case i.Installation != "" && m.self.Installation != "" && i.Installation != m.self.Installation:
		return m.refuse(r, link.ClusterNameConflict,
			fmt.Sprintf("Rejecting connection, installation %.100q does not match %.100q", i.Installation, m.self.Installation), out)
	case i.Name == m.self.Name:
		if r.solicited { // so that the other server logs the reason, too
			out = append(out, Effect{Do: Send, Link: id, Bytes: m.info(r).Line()})
		}
		out = append(out, Effect{Do: LogError, Link: id, Text: fmt.Sprintf("Remote server has a duplicate name: %q", i.Name)})
		return m.refuse(r, link.DuplicateServerName, "", out)
	}
	if text := m.foreignStreams(&i); text != "" {
		return m.refuse(r, link.ProtocolViolation, text, out)
	}
	if i.Cluster != "" {
		var ok bool
		if out, ok = m.reconcileName(r, i.Cluster, i.Dynamic, false, out); !ok {
			return out
		}
	}
	if !r.compressed {
		mode, ok := compress.Agree(m.self.Compression, i.Compression)
		if !ok {
			return m.refuse(r, link.ProtocolViolation, fmt.Sprintf("unsupported route compression mode %q", i.Compression), out)
		}
		if compress.Compresses(mode) {
			return m.compress(r, mode, out)
		}
	}
	if r.solicited {
		r.nonce = i.Nonce
	}
	i.IP, i.Nonce = completeIP(&i, r.from), ""
	return m.register(r, &i, m.noteDomain(r, &i, out))
}

// compress turns on compression. The server that has dialled still says in clear text which mode it
// uses; all further lines of both are compressed, beginning with a second INFO of each.
func (m *Mesh) compress(r *conn, mode string, out []Effect) []Effect {
	r.compressed = true
	i := m.info(r)
	i.Compression = mode
	i.PoolIndex = 0
	info := Effect{Do: Send, Link: r.id, Bytes: i.Line()}
	start := Effect{Do: Compress, Link: r.id, Text: mode}
	if r.solicited {
		return append(out, info, start)
	}
	return append(out, start, info)
}

// register gives a route its slot among the routes to the other server.
func (m *Mesh) register(r *conn, i *wire.RouteInfo, out []Effect) []Effect {
	if r.solicited {
		out = m.noteAnswer(r.dial, i.ID, out)
		m.answered(r.dial, i.ID)
	}
	p := m.peers[i.ID]
	if p == nil {
		p = &peer{info: *i, hash: delivery.NodeHash(i.ID), pinned: make(map[string]*conn)}
	}
	pooling := m.o.PoolSize > 0 && i.PoolSize > 0
	if size := max(m.o.PoolSize, i.PoolSize); pooling && len(p.pool) < size {
		p.pool = append(p.pool, make([]*conn, size-len(p.pool))...)
	}
	if !r.solicited {
		r.account = i.Account
		r.slot = i.PoolIndex
	}
	var slot **conn
	var other *conn
	switch {
	case i.PoolIndex != 0 && (r.solicited || (!pooling && r.account == "")):
		return m.refuse(r, link.ProtocolViolation, fmt.Sprintf("Route pool index should not be set but is set to %d", i.PoolIndex), out)
	case r.account != "" && !pooling:
		if r.dial != nil {
			delete(m.dialling, r.dial.key())
			r.dial = nil
		}
		return m.refuse(r, link.ProtocolViolation,
			fmt.Sprintf("Not possible to have a dedicated route for account %q between those servers", r.account), out)
	case r.account != "":
		if !slices.Contains(m.o.Accounts, r.account) {
			return m.refuse(r, link.ProtocolViolation, fmt.Sprintf("No route for account %q", r.account), out)
		}
		other = p.pinned[r.account]
	case !pooling:
		slot = &p.single
	case r.solicited:
		if r.slot = p.free(); r.slot < 0 {
			return m.duplicate(r, p.pool[0], out)
		}
		slot = &p.pool[r.slot]
	case r.slot < 0 || r.slot >= len(p.pool):
		return m.refuse(r, link.ProtocolViolation, fmt.Sprintf("Invalid route pool index: %d - pool size is %d", r.slot, i.PoolSize), out)
	default:
		slot = &p.pool[r.slot]
	}
	if slot != nil {
		other = *slot
	}
	if other != nil {
		switch {
		case r.solicited || !other.solicited || other.confirmed:
			return m.duplicate(r, other, out)
		case m.self.ID < i.ID:
			r.held = i
			return append(out, Effect{Do: Hold, Link: r.id})
		}
		// The other server prefers its own route.
		other.peer = nil
		out = m.duplicate(other, r, out)
	}
	if slot != nil {
		*slot = r
	} else {
		p.pinned[r.account] = r
	}
	return m.join(r, p, i, out)
}

// duplicate closes a route because another route has its slot. The other route is dialled again if
// the closed one would have been.
func (m *Mesh) duplicate(r, other *conn, out []Effect) []Effect {
	if r.dial != nil {
		delete(m.dialling, r.dial.key())
		if other.dial == nil || r.dial.Explicit {
			other.dial = r.dial
		}
		r.dial = nil
	}
	return m.refuse(r, link.DuplicateRoute, "", out)
}

// decideHeld decides about the routes that have waited for r: both servers have dialled each other
// at the same time, and each has closed, or confirmed, one connection. Without r, the first
// waiting route takes its slot.
func (m *Mesh) decideHeld(p *peer, r *conn, out []Effect) []Effect {
	for _, id := range m.ids() {
		w := m.links[id]
		if w.held == nil || w.held.ID != p.info.ID || w.held.Account != r.account || (r.account == "" && w.held.PoolIndex != r.slot) {
			continue
		}
		i := w.held
		w.held = nil
		out = append(m.register(w, i, out), Effect{Do: Release, Link: id})
	}
	return out
}

// join completes a route that has its slot.
func (m *Mesh) join(r *conn, p *peer, i *wire.RouteInfo, out []Effect) []Effect {
	first := m.peers[i.ID] == nil
	m.peers[i.ID] = p
	r.peer = p
	j := &Joined{Peer: *i, Account: r.account, slot: r.slot, pinned: m.o.Accounts, nonce: r.nonce}
	if r != p.single {
		j.own = m.o.PoolSize
	}
	if r.solicited {
		delete(m.dialling, r.dial.key())
		r.dial.attempt = 0
		out = append(out, Effect{Do: Send, Link: r.id, Bytes: m.info(r).Line()})
	}
	out = append(out, Effect{Do: Join, Link: r.id, Route: j})
	if r.solicited {
		out = append(out, Effect{Do: Send, Link: r.id, Bytes: []byte("PING\r\n")})
	}
	if first {
		out = append(out, Effect{Do: URLs})
	}
	if r.account != "" || p.shared() == 1 {
		out = m.gossip(r, i, out)
	}
	return out
}

// Pong handles a PONG line: the other server accepts this route, so the next one of the pool may
// follow.
func (m *Mesh) Pong(id link.ID, out []Effect) []Effect {
	r := m.links[id]
	if r == nil || r.peer == nil || r.closing || r.confirmed {
		return out
	}
	r.confirmed = true
	out = m.decideHeld(r.peer, r, out)
	if r.dial != nil && r.account == "" && r.peer.free() >= 0 {
		out = m.dial(*r.dial, 0, out)
	}
	return out
}

// gossip announces the sender of i to the other servers.
func (m *Mesh) gossip(r *conn, i *wire.RouteInfo, out []Effect) []Effect {
	explicit := r.solicited && r.dial.Explicit
	if (r.solicited && !explicit && r.dial.gossip != gossipOverride) || i.GossipMode == gossipDisabled {
		return out
	}
	update := *i
	update.PoolIndex = 0
	update.Account = r.account
	for _, id := range slices.Sorted(maps.Keys(m.peers)) {
		p := m.peers[id]
		if p == r.peer {
			continue
		}
		to := p.pinned[r.account]
		if to == nil {
			all := p.routes()
			if len(all) == 0 || (r.account != "" && p.single != nil) {
				continue
			}
			to = all[0]
		}
		switch {
		case explicit, !r.solicited && to.dial != nil && to.dial.Explicit:
			update.GossipMode = gossipOverride
		case !r.solicited:
			update.GossipMode = gossipDisabled
		default:
			update.GossipMode = gossipDefault
		}
		out = append(out, Effect{Do: Send, Link: to.id, Bytes: update.Line()})
	}
	return out
}

// handleUpdate handles an INFO line on a route that is ready.
func (m *Mesh) handleUpdate(r *conn, i *wire.RouteInfo, out []Effect) []Effect {
	switch {
	case i.AccountRequest != "":
		return m.confirmAccountRoute(r, i, out)
	case i.Gateway != "" && m.o.Gateways:
		return append(out, Effect{Do: Neighbour, Text: i.Gateway, URLs: i.GatewayURLs, Login: i.GatewayLogin})
	case i.Gateway != "":
		return append(out, Effect{Do: LogError, Link: r.id,
			Text: fmt.Sprintf("Received information about gateway %q from %s, but gateway is not configured", i.Gateway, r.peer.info.ID)})
	case i.ID != r.peer.info.ID:
		return m.discover(i, r.peer.single != nil, out)
	}
	i.IP = completeIP(i, r.from)
	if !sameSubjects(r.peer.info.Export, i.Export) { // the other server may accept more interest now
		for _, route := range r.peer.routes() {
			out = append(out, Effect{Do: ResendInterest, Link: route.id})
		}
	}
	r.peer.info = *i
	return append(out, Effect{Do: URLs})
}

func sameSubjects(a, b *wire.SubjectRule) bool {
	if a == nil || b == nil {
		return a == b
	}
	return slices.Equal(a.Allow, b.Allow) && slices.Equal(a.Deny, b.Deny)
}

// discover dials a server that another server has announced. A server without a pool does not announce the routes of single
// accounts.
func (m *Mesh) discover(i *wire.RouteInfo, unpooled bool, out []Effect) []Effect {
	address := addressOf(i.IP)
	p := m.peers[i.ID]
	known := p != nil && ((i.Account == "" && p.shared() > 0) || (i.Account != "" && p.pinned[i.Account] != nil))
	if i.ID == m.self.ID || address == "" || known || m.configured(address) {
		return out
	}
	d := Dial{Address: address, gossip: i.GossipMode, Account: i.Account}
	if i.Account != "" && !slices.Contains(m.o.Accounts, i.Account) {
		return out
	}
	if i.AuthRequired {
		d.User, d.Password = m.o.User, m.o.Password
		d.ownLogin = true
	}
	if i.Account == "" && (unpooled || i.PoolSize == 0) {
		return m.solicit(d, 0, out)
	}
	return m.dial(d, 0, out)
}

// confirmAccountRoute answers a server that gives an account a route of its own.
func (m *Mesh) confirmAccountRoute(r *conn, i *wire.RouteInfo, out []Effect) []Effect {
	if i.Account == "" {
		return out // the answer to a request of ours
	}
	answer := *i
	answer.Account = ""
	return append(out, Effect{Do: Send, Link: r.id, Bytes: answer.Line()})
}

// The gossip mode tells a server whether to announce a discovered server to others.
const (
	gossipDefault  byte = 0
	gossipDisabled byte = 1 // not at all
	gossipOverride byte = 2 // always, even for a discovered server
)
