package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"slices"

	"peregrine/internal/certs"
)

// A reload checks the certificates of open connections in three steps:
//
//	on their loops                pinned keys, verify, and the authorities of the handshake
//	on the reload's goroutine     signatures, if a certificate needs another path of trust
//	in the background             OCSP

// checkOf returns the check of open connections for the settings of a TLS block.
func (s *tlsState) checkOf(t *TLSOptions) *certs.Check {
	return &certs.Check{Review: &s.review, Quick: t.verifyPeer}
}

// finishReview closes the connections that the loops could not judge, if their certificates are refused. It does not wait for
// OCSP responders, and cancels the requests of the previous reload. awaitLoops returns when the loops have run all posted calls.
func (s *tlsState) finishReview(awaitLoops func()) {
	awaitLoops() // links are added by posted calls
	askResponders := s.review.Run()
	awaitLoops()
	ctx, cancel := context.WithCancel(context.Background())
	if previous := s.cancelReview.Swap(&cancel); previous != nil {
		(*previous)()
	}
	go func() {
		select {
		case <-s.quit:
			cancel()
		case <-ctx.Done():
		}
	}()
	go func() {
		defer cancel()
		askResponders(ctx)
	}()
}

// recheckPeers reviews the sessions that have made their handshake with this listener.
func (e *endpoint) recheckPeers(old, new *TLSOptions) {
	if new == nil || (old != nil && old.acceptsLike(new) && new.OCSPPeer == nil) {
		return
	}
	check := e.tls.Load().check
	lostAuthorities := old != nil && len(old.Authorities) > 0 && len(new.Authorities) == 0 && (new.Verify || new.IfGiven)
	web := e.srv.webSocket().endpoint
	e.srv.onLoops(func(w *worker) {
		w.each(func(c *session) {
			secured := c.endpoint
			if c.preface.tls == nil && c.pipe() == nil { // a handshake, if any, was part of the upgrade
				secured = web
			}
			switch state := c.tlsState(); {
			case state == nil || c.stage.closing || secured != e:
			case lostAuthorities && len(state.VerifiedChains) > 0:
				c.close(TLSHandshakeError)
			default:
				c.reviewCertificate(check, state)
			}
		})
	})
}

// acceptsLike reports whether both options accept the same certificates.
func (t *TLSOptions) acceptsLike(o *TLSOptions) bool {
	return t.Verify == o.Verify && t.IfGiven == o.IfGiven && slices.Equal(t.Pinned, o.Pinned) &&
		slices.EqualFunc(t.Authorities, o.Authorities, (*x509.Certificate).Equal)
}

// reviewCertificate closes the session, now or later, if check refuses its certificate.
func (c *session) reviewCertificate(check *certs.Check, state *tls.ConnectionState) {
	refuse := func() {
		if !c.stage.closing && !c.Conn.Gone() {
			c.close(TLSHandshakeError)
		}
	}
	if err := check.Add(*state, func() { c.w.Loop.Post(refuse) }); err != nil {
		c.debugf("Failed certificate test: %v", err)
		refuse()
	}
}
