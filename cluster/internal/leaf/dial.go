package leaf

import (
	"cmp"
	"crypto/tls"
	"encoding/base64"
	"math/rand/v2"
	"net"
	"net/netip"
	"net/url"
	"time"

	"github.com/nats-io/nkeys"

	"peregrine/account"
	"peregrine/cluster/internal/dial"
	"peregrine/cluster/internal/link"
	"peregrine/internal/seams/peers"
	"peregrine/loop"
)

// dialAttempt is one attempt to connect to a hub.
type dialAttempt struct {
	remote       *Remote
	url          *url.URL
	address      string // "host:port"
	dial.Reached        // the hub, or the proxy on the way
	jwt          string
	key          nkeys.KeyPair // nil: none
	name         string        // the name that the hub's certificate must have
	offer        *peers.Offer  // nil: none
	inquiry      *link.Inquiry // nil: the connection becomes a link
}

// dial connects to a hub after a pause, and tries until that succeeds or a reload removes the remote.
func (n *Nodes) dial(r *Remote, pause time.Duration, reports int) {
	log := n.registry.Config.Log
	for attempt := 1; n.conns.Pause(pause); attempt++ {
		if r = n.settings(r); r == nil {
			return
		}
		n.conns.Mu.Lock()
		u := r.addresses.next()
		d := &dialAttempt{remote: r, url: u, address: u.Host, name: n.registry.Dialer.CertificateName(u.Host, r.addresses.serverName(u))}
		n.conns.Mu.Unlock()
		log.Debugf("Trying to connect as leafnode to remote server on %q", d.address)
		fd, peer, err := n.connect(d)
		if err == nil {
			n.adopt(fd, peer, d)
			return
		}
		if dial.ReportDue(attempt, reports) {
			log.Errorf("Error trying to connect as leafnode to remote server %q (attempt %d): %v", d.address, attempt, err)
		} else {
			log.Debugf("Error trying to connect as leafnode to remote server %q (attempt %d): %v", d.address, attempt, err)
		}
		pause = n.o().Reconnect + time.Duration(rand.Int64N(int64(n.o().Reconnect)+1))
	}
}

func (n *Nodes) connect(d *dialAttempt) (fd int, peer netip.AddrPort, err error) {
	n.registry.FetchAccount(d.remote.Account)
	if f := d.remote.Credentials; f != nil {
		if d.jwt, d.key, err = f(); err != nil {
			return 0, peer, err
		}
	}
	var c net.Conn
	if p := d.remote.Proxy; p != nil {
		c, d.Reached, err = n.registry.Dialer.ThroughProxy(n.conns.Life, p, d.address)
	} else {
		c, d.Reached, err = n.registry.Dialer.Dial(n.conns.Life, d.address, d.remote.DialTimeout)
	}
	if err != nil {
		return 0, peer, err
	}
	if e := n.o().Extender; e != nil {
		if d.offer = e.Offer(); d.offer != nil {
			d.offer.System = mayExtend(d.remote, n.o().System())
		}
	}
	return loop.Descriptor(c)
}

// sign returns the credentials for a hub that has sent a nonce.
func (d *dialAttempt) sign(nonce string) (c LeafLogin, err error) {
	if d.key != nil {
		var sig []byte
		if sig, err = d.key.SignWithContext([]byte(nonce), account.NonceContext(d.key, nkeys.ContextLeafAuthNonceV1)); err != nil {
			return c, err
		}
		c.Sig, c.JWT = base64.RawURLEncoding.EncodeToString(sig), d.jwt
		if c.JWT == "" {
			c.Nkey, err = d.key.PublicKey()
		}
	}
	if u := d.url.User; u != nil {
		c.User = u.Username()
		var has bool
		if c.Password, has = u.Password(); !has {
			c.Token = c.User
		}
	}
	return c, err
}

// tlsFor returns the settings of TLS with a hub.
func (r *Remote) tlsFor(d *dialAttempt) *loop.TLS {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if r.TLS != nil {
		config = r.TLS.Clone()
	}
	config.ServerName = cmp.Or(config.ServerName, d.name)
	return &loop.TLS{Config: config, Client: true, Timeout: cmp.Or(r.TLSTimeout, r.FirstInfoTimeout)}
}

// secure reports whether the address asks for TLS.
func (d *dialAttempt) secure() bool { return d.url.Scheme == "tls" || d.url.Scheme == "wss" }

// web reports whether the hub is reached over WebSocket.
func (d *dialAttempt) web() bool { return d.url.Scheme == "ws" || d.url.Scheme == "wss" }
