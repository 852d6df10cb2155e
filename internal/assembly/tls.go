package assembly

import (
	"errors"
	"fmt"

	"peregrine/internal/certs"
	"peregrine/internal/config"
	"peregrine/internal/monitor"
	"peregrine/server"
)

// certOptions converts a TLS block into the options of package certs.
func certOptions(t *config.TLS) (certs.Options, error) {
	all, err := t.Certificates()
	if err != nil {
		return certs.Options{}, err
	}
	o := certs.Options{
		Certificates: all, CertFile: t.CertFile, Authorities: t.AuthorityList(), Verify: t.Verify, IfGiven: t.VerifyOptional,
		Insecure:   t.Insecure,
		MinVersion: t.MinVersion, Ciphers: t.Ciphers, Curves: t.Curves, Pinned: t.PinnedCerts,
	}
	if len(t.Certs) > 0 {
		o.CertFile = t.Certs[0].CertFile
	}
	o.OCSPPeer = peerOptions(t)
	return o, nil
}

// peerOptions converts the block ocsp_peer. It returns nil if certificates of peers are not checked by OCSP.
func peerOptions(t *config.TLS) *certs.PeerOptions {
	p := t.OCSPPeer
	if p == nil || !p.Verify {
		return nil
	}
	return &certs.PeerOptions{
		Timeout: p.Timeout, ClockSkew: p.ClockSkew, TTLUnsetNextUpdate: p.TTLUnsetNextUpdate,
		WarnOnly: p.WarnOnly, UnknownIsGood: p.UnknownIsGood, AllowWhenCAUnreachable: p.AllowWhenCAUnreachable,
	}
}

// setTLS converts the options of TLS with clients into s.
func setTLS(s *server.Options, o *config.Options) error {
	s.Staple.Folder = o.StoreDir
	if p := o.OCSP; p != nil {
		s.Staple.Mode = p.Mode
		s.Staple.Responders = p.URLs
		s.Staple.ClockSkew = p.ClockSkew
	}
	switch c := o.OCSPCache; {
	case c == nil:
		s.PeerCache = new(certs.CacheOptions)
		s.PeerCache.SaveInterval = cacheSaveInterval
	case c.Type != "none":
		s.PeerCache = &certs.CacheOptions{Folder: c.LocalStore, PreserveRevoked: c.PreserveRevoked, SaveInterval: c.SaveInterval}
	}
	t := o.TLS
	if t == nil {
		return nil
	}
	of, err := certOptions(t)
	if err != nil {
		return err
	}
	s.TLS = &server.TLSOptions{
		Options: of, Timeout: t.Timeout, AllowNonTLS: o.AllowNonTLS, Map: t.Map, RateLimit: t.RateLimit,
		HandshakeFirst: t.HandshakeFirst, HandshakeFallback: t.HandshakeFallback,
	}
	return nil
}

// cacheSaveInterval is the time between two writes of the OCSP cache, unless
// the configuration has another one.
const cacheSaveInterval = 5 * 60 * 1e9

// CheckMonitor returns an error if the options for the ports of the monitoring
// pages are invalid.
func CheckMonitor(o *config.Options) error {
	switch {
	case o.HTTPPort != 0 && o.HTTPSPort != 0:
		return fmt.Errorf("can't specify both HTTP (%v) and HTTPs (%v) ports", o.HTTPPort, o.HTTPSPort)
	case o.HTTPSPort != 0 && o.TLS == nil:
		return errors.New("TLS cert and key required for HTTPS")
	}
	return nil
}

// monitorTLS converts the state of TLS for the monitor.
func monitorTLS(st server.TLSStats) monitor.TLS {
	m := monitor.TLS{
		Required: st.Required, Verify: st.Verify, OCSPPeerVerify: st.OCSPPeerVerify, Timeout: st.Timeout, CertNotAfter: st.NotAfter,
	}
	if c := st.PeerCache; c != nil {
		m.PeerCache = &monitor.PeerCache{
			Type: "local", Hits: c.Hits, Misses: c.Misses, Responses: c.Responses,
			Revoked: c.Revoked, Good: c.Good, Unknown: c.Unknown,
		}
	}
	return m
}
