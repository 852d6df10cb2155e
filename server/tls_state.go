package server

import (
	"context"
	"crypto/tls"
	"errors"
	"slices"
	"sync/atomic"

	"peregrine/internal/base/invariant"
	"peregrine/internal/certs"
	"peregrine/loop"
)

// tlsState has the TLS settings of all listeners and links, and checks certificates in the background.
//
// Invariant: a failed call of set replaces no settings. It may have reopened the OCSP cache, whose content is only a copy.
type tlsState struct {
	// Fixed by New.
	log       Logger
	quit      <-chan struct{}
	witness   certs.Witness // hears of peers that OCSP refuses
	revoked   func()        // called when a certificate of this server is revoked
	listeners []*tlsSlot

	links        atomic.Pointer[linkSides] // for new links
	handshakes   rateLimit
	peerCache    peerCache
	review       certs.Review // of open connections after a reload
	cancelReview atomic.Pointer[context.CancelFunc]
}

// tlsSlot holds the settings for new connections of one listener, or nil if TLS is off.
type tlsSlot struct {
	atomic.Pointer[listenerTLS]
	spec listenerSpec
}

// addListener returns the slot that set fills for a listener.
func (s *tlsState) addListener(spec listenerSpec) *tlsSlot {
	slot := &tlsSlot{spec: spec}
	s.listeners = append(s.listeners, slot)
	return slot
}

// set applies the TLS options in o to later connections. It may wait for
// OCSP responders.
func (s *tlsState) set(o *Options, running bool) (err error) {
	next := make([]*listenerTLS, len(s.listeners))
	before := s.settings()
	defer func() {
		if err == nil {
			return
		}
		for _, c := range next {
			c.close()
		}
		if !slices.Equal(s.settings(), before) {
			err = errors.Join(err, invariant.Failf("server: a failed change of TLS has replaced settings"))
		}
	}()
	for i, e := range s.listeners {
		next[i], err = s.prepare(o, e.spec.settings(o).tls, e.spec.name)
		if err != nil {
			return err
		}
		if next[i] != nil && e.spec.adaptTLS != nil {
			e.spec.adaptTLS(next[i])
		}
	}
	links, err := s.prepareLinks(o)
	if err != nil {
		return err
	}
	old := s.links.Swap(links)
	go old.close()
	if running {
		links.run()
	}
	for i, e := range s.listeners {
		if old := e.Swap(next[i]); old != nil {
			go old.close()
		}
		if running {
			next[i].run()
		}
	}
	return nil
}

// settings returns the pointers that set replaces.
func (s *tlsState) settings() []any {
	all := []any{s.links.Load()}
	for _, e := range s.listeners {
		all = append(all, e.Load())
	}
	return all
}

// prepare makes the TLS state for later connections of a listener, which kind names in
// the log. It returns nil if t is nil: TLS is off.
func (s *tlsState) prepare(o *Options, t *TLSOptions, kind string) (*listenerTLS, error) {
	if t == nil {
		return nil, nil
	}
	config := t.Config()
	c := &listenerTLS{o: t, check: s.checkOf(t)}
	var err error
	if c.stapler, err = s.staple(o, t, kind, config); err != nil {
		return nil, err
	}
	c.loop = &loop.TLS{Config: config, Timeout: t.Timeout}
	if t.OCSPPeer != nil {
		s.log.Debugf("Plugging TLS OCSP peer for [%s]", kind)
		if t.asksInVain() {
			c.stapler.Close()
			return nil, certs.ErrMTLSRequired
		}
		c.peers = true
		c.check.Peers = s.peersOf(o, t.OCSPPeer, false)
		c.loop.Verify = c.check.Peers.Verify
	}
	c.pages = config.Clone()
	if c.peers {
		c.pages.VerifyConnection = c.loop.Verify
	} else {
		c.pages.ClientAuth = tls.NoClientCert
	}
	return c, nil
}

// staple makes handshakes with config send the staples of the certificates. The result is nil if none needs one.
func (s *tlsState) staple(o *Options, t *TLSOptions, kind string, config *tls.Config) (*certs.Stapler, error) {
	staple := o.Staple
	staple.Kind = kind
	staple.Revoked = s.revoked
	stapler, err := certs.NewStapler(staple, &t.Options, s.log)
	if stapler != nil {
		stapler.Plug(config)
	}
	return stapler, err
}

// start keeps OCSP staples fresh and logs whether clients have to use TLS by the options t, which may be nil.
func (s *tlsState) start(t *TLSOptions) {
	for _, e := range s.listeners {
		e.Load().run()
	}
	s.links.Load().run()
	if t == nil {
		return
	}
	firstOnly := t.HandshakeFirst && t.HandshakeFallback == 0
	if t.AllowNonTLS && !firstOnly {
		s.log.Noticef("TLS available for client connections")
	} else {
		s.log.Noticef("TLS required for client connections")
	}
	if firstOnly {
		s.log.Warnf("Clients that are not using \"TLS Handshake First\" option will fail to connect")
	}
	if t.RateLimit > 0 {
		go s.handshakes.watch(s.quit, s.log)
	}
}

// close stops the goroutines that serve TLS.
func (s *tlsState) close() {
	for _, e := range s.listeners {
		e.Load().close()
	}
	s.links.Load().close()
	s.peerCache.close()
}
