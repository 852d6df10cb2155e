package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"sync"

	"golang.org/x/crypto/ocsp"
)

// uncheckedPath is the error for a certificate whose issuer has the name of an authority, but which the handshake has verified
// through another one. Only its signatures can tell whether it is valid, and they take too long for an event loop.
type uncheckedPath struct {
	peer, roots []*x509.Certificate
}

func (*uncheckedPath) Error() string { return "ca_file has changed since the certificate was verified" }

func (u *uncheckedPath) verify() ([][]*x509.Certificate, error) {
	return u.peer[0].Verify(x509.VerifyOptions{
		Roots: poolOf(u.roots), Intermediates: poolOf(u.peer[1:]), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
}

// Decide completes a result of CheckPeer or CheckIssuer with the signatures that those have not verified. It must not run on a loop.
func Decide(err error) error {
	if path, ok := errors.AsType[*uncheckedPath](err); ok {
		_, err = path.verify()
	}
	return err
}

// Review checks the certificates of open connections after a reload. The loops add their connections and do the quick checks.
// Run does the rest, once for each certificate. The zero value is an empty review.
type Review struct {
	mu   sync.Mutex // guards open
	open map[reviewKey]*reviewed
}

// reviewKey identifies the connections that get the same verdict.
type reviewKey struct {
	settings *Check
	chain    string // the signatures of the peer's certificates
}

type reviewed struct {
	path   *uncheckedPath // nil: chains are valid
	chains [][]*x509.Certificate
	refuse []func()
}

// Check has the settings of one TLS block for a review.
type Check struct {
	Review *Review
	Quick  func(tls.ConnectionState) error // CheckPeer or CheckIssuer
	Peers  *Peers                          // nil: no OCSP checks
}

// Add returns an error if the certificate of a connection is refused at once. Otherwise Run may call refuse, on any goroutine.
// Add does not wait.
func (c *Check) Add(state tls.ConnectionState, refuse func()) error {
	err := c.Quick(state)
	path, unchecked := errors.AsType[*uncheckedPath](err)
	if !unchecked && (err != nil || c.Peers == nil || len(state.VerifiedChains) == 0) {
		return err
	}
	var chain []byte
	for _, cert := range state.PeerCertificates {
		chain = append(chain, cert.Signature...)
	}
	r, key := c.Review, reviewKey{c, string(chain)}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open == nil {
		r.open = make(map[reviewKey]*reviewed)
	}
	if r.open[key] == nil {
		r.open[key] = &reviewed{path: path, chains: state.VerifiedChains}
	}
	r.open[key].refuse = append(r.open[key].refuse, refuse)
	return nil
}

// askersMax is the number of concurrent requests that a review sends to OCSP responders.
const askersMax = 8

// Run verifies the signatures, and refuses the connections without a valid chain. It returns a function that asks OCSP responders
// about the others until ctx ends, and refuses those that are revoked.
func (r *Review) Run() (askResponders func(ctx context.Context)) {
	r.mu.Lock()
	open := r.open
	r.open = nil
	r.mu.Unlock()
	for key, peer := range open {
		var err error
		if peer.path != nil {
			peer.chains, err = peer.path.verify()
		}
		if err != nil {
			peer.refuseAll()
		}
		if err != nil || key.settings.Peers == nil {
			delete(open, key)
		}
	}
	return func(ctx context.Context) {
		var askers sync.WaitGroup
		defer askers.Wait()
		slots := make(chan struct{}, askersMax)
		for key, peer := range open {
			slots <- struct{}{}
			if ctx.Err() != nil {
				return
			}
			askers.Go(func() {
				if key.settings.Peers.revoked(ctx, peer.chains) {
					peer.refuseAll()
				}
				<-slots
			})
		}
	}
}

func (r *reviewed) refuseAll() {
	for _, refuse := range r.refuse {
		refuse()
	}
}

// revoked reports whether responders confirm now that every chain has a revoked certificate. Their answers replace those in the cache.
// Unlike in a handshake, a missing answer refuses nobody: a reload during an outage must not close all connections.
func (p *Peers) revoked(ctx context.Context, chains [][]*x509.Certificate) bool {
	for _, chain := range chains {
		if !p.hasRevokedLink(ctx, chain) {
			return false
		}
	}
	if p.witness != nil {
		p.witness.PeerRejected(chains[0][0], p.refusal.Error())
	}
	return true
}

func (p *Peers) hasRevokedLink(ctx context.Context, chain []*x509.Certificate) bool {
	for _, l := range linksOf(chain) {
		subject := l.leaf.Subject.ToRDNSequence().String()
		answer, _, err := p.ask(ctx, l, subject)
		if err != nil {
			continue
		}
		p.cache.put(Fingerprint(l.leaf), answer, subject, p.log)
		if answer.Status == ocsp.Revoked && p.judge(subject, answer) != "" {
			return true
		}
	}
	return false
}
