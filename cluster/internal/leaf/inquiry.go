package leaf

import (
	"math/rand/v2"
	"net"
	"net/url"
	"slices"

	"peregrine/cluster/internal/dial"
	"peregrine/cluster/internal/link"
	"peregrine/loop"
)

// inquires reports whether this server has dialled the connection for a link.Inquiry.
func (t *dialect) inquires() bool { return t.dial != nil && t.dial.inquiry != nil }

// release forgets a connection that becomes no link.
func (t *dialect) release(l *link.Link) {
	l.Dispatcher.Loop.Cancel(&t.handshake.timer)
	t.n.conns.Remove(l)
}

// dialInquiry opens a second connection to the server of the link, or to another one.
func (t *dialect) dialInquiry(q *link.Inquiry) {
	d := *t.dial
	d.inquiry = q
	if now := t.n.settings(d.remote); now != nil { // a reload may have renewed the certificate
		d.remote = now
	}
	if q.Elsewhere() {
		t.n.chooseOther(&d)
	}
	t.n.conns.Attempt(func() {
		c, _, err := t.n.reachAgain(&d)
		if err != nil {
			q.End()
			return
		}
		fd, peer, err := loop.Descriptor(c)
		if err != nil {
			q.End()
			return
		}
		t.n.adopt(fd, peer, &d)
	})
}

// chooseOther gives an attempt another URL of its remote. A single URL stays, because its name may have further addresses.
func (n *Nodes) chooseOther(d *dialAttempt) {
	n.conns.Mu.Lock()
	defer n.conns.Mu.Unlock()
	addresses := d.remote.addresses
	others := slices.DeleteFunc(slices.Clone(addresses.list), func(u *url.URL) bool { return u.Host == d.address || u.Host == d.At })
	if len(others) > 0 {
		d.url = others[rand.IntN(len(others))]
		d.address = d.url.Host
		d.name = n.registry.Dialer.CertificateName(d.address, addresses.serverName(d.url))
	}
}

func (n *Nodes) reachAgain(d *dialAttempt) (net.Conn, dial.Reached, error) {
	if p := d.remote.Proxy; p != nil {
		return n.registry.Dialer.ThroughProxy(n.conns.Life, p, d.address)
	}
	if d.inquiry.Elsewhere() {
		return n.registry.Dialer.Dial(n.conns.Life, d.address, d.remote.DialTimeout, d.At)
	}
	return n.registry.Dialer.Dial(n.conns.Life, d.inquiry.Address(), d.remote.DialTimeout)
}
