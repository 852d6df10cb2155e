package server

import (
	"cmp"
	"crypto/tls"

	"peregrine/account"
	"peregrine/cluster"
	"peregrine/internal/certs"
	"peregrine/loop"
)

// linkSides are the settings of TLS for links with other servers. They are immutable: a reload makes others.
type linkSides struct {
	route, gateway, leaf *listenerTLS            // nil: without TLS
	clusters             map[string]*listenerTLS // for clusters with settings of their own, by name
	hubs                 []*cluster.LeafRemote
	checksHubs           bool // certificates of hubs are checked by OCSP
}

// prepareLinks makes the settings of TLS for later links. It may wait for OCSP responders.
func (s *tlsState) prepareLinks(o *Options) (*linkSides, error) {
	all := &linkSides{clusters: make(map[string]*listenerTLS)}
	prepare := func(t *TLSOptions, kind string) (c *listenerTLS, err error) {
		if c, err = s.prepareLink(o, t, kind); err != nil {
			all.close()
		}
		return c, err
	}
	var err error
	if c := o.Cluster; c != nil {
		if all.route, err = prepare(c.TLS, "Router"); err != nil {
			return nil, err
		}
	}
	if g := o.Gateway; g != nil {
		if all.gateway, err = prepare(g.TLS, "Gateway"); err != nil {
			return nil, err
		}
		for _, r := range g.Remotes {
			if all.clusters[r.Name], err = prepare(r.TLS, "Gateway"); err != nil {
				return nil, err
			}
		}
	}
	if l := o.LeafNode; l != nil {
		if all.leaf, err = prepare(l.TLS, leafKind); err != nil {
			return nil, err
		}
		for _, r := range l.Remotes {
			p := l.HubPeers[r]
			all.checksHubs = all.checksHubs || p != nil
			all.hubs = append(all.hubs, s.checkHub(o, r, p))
		}
	}
	return all, nil
}

// leafKind names connections with leaf nodes in messages about TLS.
const leafKind = "Leafnode"

// prepareLink makes the settings for one kind of links. Routes and gateways send the staples of their certificates, and
// want one from the other server if they have one. The certificates of leaf nodes are checked by OCSP if the options say so.
func (s *tlsState) prepareLink(o *Options, t *TLSOptions, kind string) (*listenerTLS, error) {
	if t == nil {
		return nil, nil
	}
	c, config := &listenerTLS{o: t, check: s.checkOf(t)}, t.Config()
	if kind != leafKind {
		var err error
		if c.stapler, err = s.staple(o, t, kind, config); err != nil {
			return nil, err
		}
		if c.stapler != nil {
			config.VerifyConnection = o.Staple.StapledPeer(kind)
		}
	} else if p := t.OCSPPeer; p != nil {
		if t.asksInVain() {
			return nil, certs.ErrMTLSRequired
		}
		c.peers = true
		c.check.Peers = s.peersOf(o, p, false)
		config.VerifyConnection = c.check.Peers.Verify
	}
	c.loop = &loop.TLS{Config: config, Timeout: cmp.Or(t.Timeout, DefaultTLSTimeout), Verify: t.verifyPeer, Review: c.check.Add}
	return c, nil
}

// verifyPeer refuses a peer whose key is not pinned, or whose authority is not trusted.
func (t *TLSOptions) verifyPeer(peer tls.ConnectionState) error {
	_, err := t.CheckPeer(&peer)
	return err
}

// known returns what decides about servers that connect, or nil if any may. With Map, a certificate that names user is accepted, too.
func (t *TLSOptions) known(user string) func(tls.ConnectionState) bool {
	if t == nil || (t.KnownHosts == nil && !t.Map) {
		return nil
	}
	return func(peer tls.ConnectionState) bool {
		if len(peer.PeerCertificates) == 0 {
			return false
		}
		cert := peer.PeerCertificates[0]
		_, _, named := account.NewCertificateIndex(nil).Find(cert, func(name string) bool { return name == user })
		return (t.Map && named) || certs.ForHost(cert, t.KnownHosts)
	}
}

// describeLinkTLS returns nil for a link without TLS.
func describeLinkTLS(t *cluster.LinkTLS) *ConnTLS {
	if t == nil {
		return nil
	}
	return describeTLS(&tls.ConnectionState{Version: t.Version, CipherSuite: t.CipherSuite, PeerCertificates: t.Peer}, false)
}

// checkHub returns a copy of a remote whose open link is reviewed at a reload. Unless p is nil, the copy also checks the certificate of
// the hub by OCSP.
func (s *tlsState) checkHub(o *Options, r *cluster.LeafRemote, p *certs.PeerOptions) *cluster.LeafRemote {
	out := *r
	check := &certs.Check{Review: &s.review, Quick: r.CheckHub}
	if r.CheckHub != nil {
		out.ReviewHub = check.Add
	}
	if p == nil {
		return &out
	}
	before, peers := r.TLS.VerifyConnection, s.peersOf(o, p, true)
	check.Peers = peers
	out.TLS = r.TLS.Clone()
	out.TLS.VerifyConnection = func(state tls.ConnectionState) error {
		if before != nil {
			if err := before(state); err != nil {
				return err
			}
		}
		return peers.Verify(state)
	}
	return &out
}

// peersOf returns what asks responders about certificates of peers. dialled is set for servers that this one connects to.
func (s *tlsState) peersOf(o *Options, p *certs.PeerOptions, dialled bool) *certs.Peers {
	return certs.NewPeers(*p, dialled, s.peerCache.open(o.PeerCache, s.log), s.log, s.witness)
}

// each calls f for all settings.
func (all *linkSides) each(f func(*listenerTLS)) {
	if all == nil {
		return
	}
	for _, c := range []*listenerTLS{all.route, all.gateway, all.leaf} {
		f(c)
	}
	for _, c := range all.clusters {
		f(c)
	}
}

func (all *linkSides) close() { all.each((*listenerTLS).close) }
func (all *linkSides) run()   { all.each((*listenerTLS).run) }

// checksPeers reports whether the certificates of other servers are checked by OCSP.
func (all *linkSides) checksPeers() bool {
	return all != nil && (all.checksHubs || (all.leaf != nil && all.leaf.peers))
}

// side returns the settings for package cluster; nil is without TLS.
func (c *listenerTLS) side() *loop.TLS {
	if c == nil {
		return nil
	}
	return c.loop
}
