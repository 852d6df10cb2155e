package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"time"

	"golang.org/x/crypto/ocsp"
)

// PeerOptions control the OCSP checks of peers' certificates.
type PeerOptions struct {
	Timeout                time.Duration // of a responder
	ClockSkew              time.Duration
	TTLUnsetNextUpdate     time.Duration // lifetime of an answer that does not name one
	WarnOnly               bool
	UnknownIsGood          bool
	AllowWhenCAUnreachable bool

	transport http.RoundTripper // for requests to responders; nil: the default
}

// Witness receives events about refused peers. Its methods must not block.
type Witness interface {
	// LinkInvalid reports that link, a certificate in the chain of peer, is not good.
	LinkInvalid(peer, link *x509.Certificate, reason string)
	// PeerRejected reports that no chain of peer is good.
	PeerRejected(peer *x509.Certificate, reason string)
}

// ErrMTLSRequired refuses a block that turns OCSP checks on and does not require
// certificates of peers.
var ErrMTLSRequired = errors.New("OCSP peer verification for client connections requires TLS verify (mTLS) to be enabled")

// Errors of handshakes with refused peers.
var (
	ErrClientRefused = errors.New("client not OCSP valid")
	ErrServerRefused = errors.New("server not OCSP valid")
)

// Peers checks whether certificates of peers were revoked.
type Peers struct {
	options PeerOptions
	cache   *Cache // nil: none
	log     Logger
	witness Witness // nil: no events
	refusal error
	client  *http.Client
}

// NewPeers returns a Peers for the clients of a listener or, if dialled is set, for the
// servers that this one connects to.
func NewPeers(o PeerOptions, dialled bool, cache *Cache, log Logger, witness Witness) *Peers {
	p := &Peers{options: o, cache: cache, log: log, witness: witness, refusal: ErrClientRefused}
	if dialled {
		p.refusal = ErrServerRefused
	}
	p.client = &http.Client{Timeout: o.Timeout, Transport: o.transport}
	if o.Timeout <= 0 {
		p.client.Timeout = 2 * time.Second
	}
	return p
}

// Verify accepts a peer if at least one of its verified chains has no revoked
// certificate. A chain that names no responder is good, and so is a self-signed
// certificate. Verify may wait for responders.
func (p *Peers) Verify(state tls.ConnectionState) error {
	chains := state.VerifiedChains
	p.log.Debugf("Peer OCSP enabled: %d TLS client chain(s) will be evaluated", len(chains))
	if len(chains) == 0 || len(chains[0]) == 0 {
		p.log.Errorf("Peer certificate is nil, rejecting OCSP peer")
		return p.refusal
	}
	for i, chain := range chains {
		if p.goodChain(i, chain) {
			return nil
		}
	}
	p.log.Debugf("No OCSP valid chains, thus peer is invalid")
	if p.witness != nil {
		p.witness.PeerRejected(chains[0][0], p.refusal.Error())
	}
	return p.refusal
}

// link is a certificate with a responder, and its issuer.
type link struct {
	leaf, issuer *x509.Certificate
	responders   []string
}

func linksOf(chain []*x509.Certificate) (links []link) {
	for i := range chain[:len(chain)-1] {
		if r := responders(chain[i]); len(r) > 0 {
			links = append(links, link{chain[i], chain[i+1], r})
		}
	}
	return links
}

func (p *Peers) goodChain(index int, chain []*x509.Certificate) bool {
	p.log.Debugf("Chain [%d]: %d total link(s)", index, len(chain))
	if len(chain) == 1 {
		p.log.Debugf("Chain [%d] is self-signed, thus peer is valid", index)
		return true
	}
	links := linksOf(chain)
	if len(links) == 0 {
		p.log.Debugf("Chain [%d] has no OCSP eligible links, thus peer is valid", index)
		return true
	}
	p.log.Debugf("Chain [%d] has %d OCSP eligible link(s)", index, len(links))
	for _, l := range links {
		if reason := p.wrongWith(l); reason != "" {
			p.log.Debugf("%s", reason)
			if p.witness != nil {
				p.witness.LinkInvalid(chain[0], l.leaf, reason)
			}
			return false
		}
	}
	p.log.Debugf("Chain [%d] is OCSP valid for all eligible links, thus peer is valid", index)
	return true
}

// wrongWith returns the reason why a link is not good, or "" if it is good.
func (p *Peers) wrongWith(l link) string {
	subject := l.leaf.Subject.ToRDNSequence().String()
	key := Fingerprint(l.leaf) // in the cache
	p.log.Debugf("Checking OCSP peer cache for [%s], key [%s]", subject, key)
	answer, revoked := p.cached(l, subject, key)
	if answer == nil {
		var reason string
		var err error
		if answer, reason, err = p.ask(context.Background(), l, subject); err != nil {
			return p.despite(subject, reason, err, revoked)
		}
		p.cache.put(key, answer, subject, p.log)
	}
	return p.judge(subject, answer)
}

// judge returns the reason why an answer refuses its certificate, or "".
func (p *Peers) judge(subject string, answer *ocsp.Response) string {
	if answer.Status == ocsp.Revoked || answer.Status != ocsp.Good && !p.options.UnknownIsGood {
		p.log.Warnf("OCSP verify fail for [%s] with CA status [%s]", subject, statusText(answer.Status))
		return p.unlessWarned(subject, "Invalid OCSP response status: "+statusText(answer.Status))
	}
	p.log.Debugf("OCSP verify pass for [%s]", subject)
	return ""
}

// unlessWarned accepts a bad link with a warning if WarnOnly is set.
func (p *Peers) unlessWarned(subject, reason string) string {
	if p.options.WarnOnly {
		p.log.Warnf("OCSP verify fail for [%s] but WarnOnly is true so allowing", subject)
		return ""
	}
	return reason
}

// errUnreachable means that no responder answered.
var errUnreachable = errors.New("exhausted OCSP responders")

// despite decides about a link for which no responder answered. revoked is set if an
// expired answer says that the certificate was revoked.
func (p *Peers) despite(subject, reason string, err error, revoked bool) string {
	if reason = p.unlessWarned(subject, reason); reason == "" || !errors.Is(err, errUnreachable) || !p.options.AllowWhenCAUnreachable {
		return reason
	}
	if revoked {
		p.log.Warnf("Failed to obtain OCSP CA response for [%s] but AllowWhenCAUnreachable set; cached revocation exists so rejecting", subject)
		return reason
	}
	p.log.Warnf("Failed to obtain OCSP CA response for [%s] but AllowWhenCAUnreachable set; no cached revocation so allowing", subject)
	return ""
}

// cached returns the answer in the cache if it is still valid. revoked is set if the
// answer has expired and says that the certificate was revoked.
func (p *Peers) cached(l link, subject, key string) (answer *ocsp.Response, revoked bool) {
	raw := p.cache.get(key, p.log)
	if raw == nil {
		return nil, false
	}
	answer, err := parseAnswer(raw, l.leaf, l.issuer)
	if err != nil || !delegated(l.issuer, answer) {
		p.log.Debugf("Invalid cached OCSP response for [%s] with fingerprint [%s]", subject, key)
		p.cache.drop(key, p.log)
		return nil, false
	}
	if p.current(answer) {
		p.log.Debugf("Cached OCSP response is current, status [%s]", statusText(answer.Status))
		return answer, false
	}
	p.log.Debugf("Cached OCSP response is expired, status [%s]", statusText(answer.Status))
	p.cache.drop(key, p.log)
	return nil, answer.Status == ocsp.Revoked
}

// ask returns a valid answer from one of the responders of a link. reason explains why
// there is none.
func (p *Peers) ask(ctx context.Context, l link, subject string) (answer *ocsp.Response, reason string, err error) {
	raw, err := p.fetch(ctx, l)
	if err != nil {
		p.log.Warnf("Attempt to obtain OCSP response from CA responder for [%s] failed: %s", subject, err)
		return nil, "Failed OCSP response fetch", err
	}
	answer, err = parseAnswer(raw, l.leaf, l.issuer)
	switch {
	case err != nil:
		p.log.Errorf("Could not parse OCSP CA response for [%s]: %s", subject, err)
		return nil, "Failed OCSP response parse", err
	case !delegated(l.issuer, answer):
		reason = fmt.Sprintf("Invalid OCSP response delegation: %s", subject)
		p.log.Warnf("%s", reason)
		return nil, reason, errDelegation
	case !p.current(answer):
		p.log.Warnf("New OCSP CA response obtained for [%s] but not current", subject)
		return nil, "OCSP response not in effectivity window", errors.New("not current")
	}
	return answer, "", nil
}

func (p *Peers) fetch(ctx context.Context, l link) ([]byte, error) {
	request, err := newRequest(l.leaf, l.issuer)
	if err != nil {
		return nil, err
	}
	for _, r := range l.responders {
		p.log.Debugf("Trying OCSP responder url [%s]", r)
		var raw []byte
		if raw, err = get(ctx, p.client, r, request, true); err == nil && len(raw) > 0 {
			return raw, nil
		}
		if err == nil {
			err = errors.New("empty answer")
		}
	}
	return nil, fmt.Errorf("%w: %w", errUnreachable, err)
}

// current reports whether an answer is valid at the moment.
func (p *Peers) current(answer *ocsp.Response) bool {
	now, skew := time.Now().UTC(), p.options.ClockSkew
	stamp := func(t time.Time) string { return t.Format(time.RFC3339Nano) }
	if end := answer.NextUpdate; !end.IsZero() && end.Before(now.Add(-skew)) {
		p.log.Debugf("OCSP response NextUpdate [%s] is before now [%s] with clockskew [%s]", stamp(end), stamp(now), skew)
		return false
	}
	if answer.NextUpdate.IsZero() {
		if end := answer.ThisUpdate.Add(p.options.TTLUnsetNextUpdate); end.Before(now.Add(-skew)) {
			p.log.Debugf("OCSP response cache expiry [%s] is before now [%s] with clockskew [%s]", stamp(end), stamp(now), skew)
			return false
		}
	}
	if answer.ThisUpdate.After(now.Add(skew)) {
		p.log.Debugf("OCSP response ThisUpdate [%s] is before now [%s] with clockskew [%s]", stamp(answer.ThisUpdate), stamp(now), skew)
		return false
	}
	return true
}
