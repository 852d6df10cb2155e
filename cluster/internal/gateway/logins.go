package gateway

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"

	"peregrine/cluster/internal/link"
)

// A server sends its messages and its own login to the clusters that it has discovered. After a reload has changed that login, it
// does so only for clusters that have passed the new one. Their servers may have dialled any server of this cluster, so gossip
// tells which login a cluster has passed. Servers reload one after the other, so they also remember logins that are not their own yet.

// loginsMax bounds the logins that are remembered for a cluster.
const loginsMax = 8

// loginID identifies the login that other servers need, or is "" if they need none. Only the servers of this cluster get it, and
// servers that have passed that login.
func (o *Options) loginID() string {
	if o.User == "" || o.ByCertificate {
		return ""
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "gateway login %q %q", o.User, o.Password))
	return hex.EncodeToString(sum[:16])
}

// loginOf returns the present login if a cluster has passed it, and otherwise "".
func (m *Mesh) loginOf(n *neighbour) string {
	if slices.Contains(n.logins, m.login) {
		return m.login
	}
	return ""
}

// mayDial reports whether a cluster may get a new outbound link.
func (m *Mesh) mayDial(n *neighbour) bool {
	return n.remote != nil || !m.loginChanged || m.loginOf(n) == m.login
}

// withdraw closes the outbound link to a cluster that has lost its access. An inbound link delays that, because its login is being
// checked again: Passed or Closed follows.
func (m *Mesh) withdraw(n *neighbour, out []Effect) []Effect {
	if n.out == 0 || n.in > 0 || m.mayDial(n) {
		return out
	}
	return append(out, Effect{Do: Close, Link: n.out})
}

// SetLogin applies the login of a reload.
func (m *Mesh) SetLogin(login string, out []Effect) []Effect {
	if login == m.login {
		return out
	}
	m.login = login
	m.loginChanged = true
	for _, name := range slices.Sorted(maps.Keys(m.neighbours)) {
		out = m.withdraw(m.neighbours[name], out)
		out = m.connect(name, 0, out)
	}
	return out
}

// Passed records that an inbound link has passed the login of a reload.
func (m *Mesh) Passed(id link.ID, login string, out []Effect) []Effect {
	in, ready := m.in[id]
	if !ready {
		return out
	}
	in.login = login
	m.in[id] = in
	return m.noteLogin(in.cluster, login, out)
}

// noteLogin records that a cluster has passed a login. If that is the present one, the other servers are told.
func (m *Mesh) noteLogin(name, login string, out []Effect) []Effect {
	n := m.neighbours[name]
	if n == nil || login == "" || slices.Contains(n.logins, login) {
		return out
	}
	if len(n.logins) == loginsMax {
		oldest := slices.IndexFunc(n.logins, func(other string) bool { return other != m.login })
		n.logins = slices.Delete(n.logins, oldest, oldest+1)
	}
	n.logins = append(n.logins, login)
	if login != m.login {
		return out
	}
	out = m.connect(name, 0, out)
	if m.loginChanged { // clusters that have discovered each other wait for this
		for _, id := range slices.Sorted(maps.Keys(m.in)) {
			out = m.gossip(id, m.in[id], name, out)
		}
	}
	return m.broadcast(out)
}
