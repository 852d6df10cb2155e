package certs

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"time"

	"peregrine/internal/base/logging"
)

// Logger writes log lines. Its methods must not block.
type Logger = logging.DebugLog

// Options hold the settings of a TLS block.
type Options struct {
	Certificates []tls.Certificate
	CertFile     string              // file of the first certificate, for messages
	Authorities  []*x509.Certificate // for the certificates of peers; none: the machine's authorities
	Verify       bool                // peers must have a certificate
	IfGiven      bool                // without Verify: a certificate is verified if the peer has one
	Insecure     bool                // servers that are dialled are not verified
	MinVersion   uint16              // 0: TLS 1.2
	Ciphers      []uint16            // for TLS 1.2; none: all secure ones
	Curves       []tls.CurveID       // none: all
	Pinned       []string            // hex of SHA-256 of peers' public keys, small letters; none: all
	OCSPPeer     *PeerOptions        // nil: no OCSP checks of peers' certificates
	Custom       *tls.Config         // if set, Config returns a copy of it
}

// ErrNotPinned fails the handshake of a peer whose key is not among the pinned keys.
var ErrNotPinned = errors.New("certificate not pinned")

// curves are the default key exchanges, the best first.
var curves = []tls.CurveID{
	tls.X25519MLKEM768, tls.SecP256r1MLKEM768, tls.SecP384r1MLKEM1024,
	tls.X25519, tls.CurveP256, tls.CurveP384, tls.CurveP521,
}

// Config returns a configuration for crypto/tls, both for a listener and for
// connections that are dialled with the same block. The caller may change it before
// its first use.
func (o *Options) Config() *tls.Config {
	if o.Custom != nil {
		return o.Custom.Clone()
	}
	c := &tls.Config{
		MinVersion: max(o.MinVersion, tls.VersionTLS12), CipherSuites: o.Ciphers, CurvePreferences: o.Curves,
		Certificates: o.Certificates, InsecureSkipVerify: o.Insecure,
		// Small first records make web pages appear earlier. Messages do not gain
		// from them.
		DynamicRecordSizingDisabled: true,
	}
	if len(c.CipherSuites) == 0 {
		for _, s := range tls.CipherSuites() {
			c.CipherSuites = append(c.CipherSuites, s.ID)
		}
	}
	if len(c.CurvePreferences) == 0 {
		c.CurvePreferences = curves
	}
	if len(o.Authorities) > 0 {
		pool := poolOf(o.Authorities)
		c.ClientCAs, c.RootCAs = pool, pool
	}
	switch {
	case o.Verify:
		c.ClientAuth = tls.RequireAndVerifyClientCert
	case o.IfGiven:
		c.ClientAuth = tls.VerifyClientCertIfGiven
	}
	return c
}

// CheckPinned returns ErrNotPinned if keys are pinned and the key of the peer is not
// among them. note explains the error for the debug log.
func (o *Options) CheckPinned(peer []*x509.Certificate) (note string, err error) {
	if len(o.Pinned) == 0 {
		return "", nil
	}
	if len(peer) == 0 {
		return "Failed pinned cert test as client did not provide a certificate", ErrNotPinned
	}
	key := KeySum(peer[0])
	if slices.Contains(o.Pinned, key) {
		return "", nil
	}
	return "Failed pinned cert test for key id: " + key, ErrNotPinned
}

// CheckPeer returns an error if a listener with these options does not accept the peer of a finished handshake, which may have had other
// options. note explains the error for the debug log.
func (o *Options) CheckPeer(state *tls.ConnectionState) (note string, err error) {
	if note, err := o.CheckPinned(state.PeerCertificates); err != nil {
		return note, err
	}
	switch {
	case o.Custom != nil, !o.Verify && !o.IfGiven:
		return "", nil
	case o.Verify && len(state.PeerCertificates) == 0:
		err = errNoCertificate
	default:
		err = o.CheckIssuer(state)
	}
	if err != nil {
		note = "Failed certificate test: " + err.Error()
	}
	return note, err
}

var (
	errNoCertificate = errors.New("the peer has not provided a certificate")
	errNoAuthority   = errors.New("no authority in ca_file has signed the certificate")
)

// CheckIssuer returns an error if the certificate that a handshake has verified does not lead to one of Authorities. It verifies no
// signatures, so it also refuses a certificate that has to take another path than in the handshake. See Decide and Review.
func (o *Options) CheckIssuer(state *tls.ConnectionState) error {
	if len(o.Authorities) == 0 || len(state.VerifiedChains) == 0 {
		return nil
	}
	for _, authority := range o.Authorities {
		same := func(c *x509.Certificate) bool {
			return bytes.Equal(c.RawSubject, authority.RawSubject) && bytes.Equal(c.RawSubjectPublicKeyInfo, authority.RawSubjectPublicKeyInfo)
		}
		if slices.ContainsFunc(state.VerifiedChains, func(chain []*x509.Certificate) bool { return slices.ContainsFunc(chain, same) }) {
			return nil
		}
	}
	issuers := slices.DeleteFunc(slices.Clone(o.Authorities), func(authority *x509.Certificate) bool {
		issued := func(c *x509.Certificate) bool { return bytes.Equal(c.RawIssuer, authority.RawSubject) }
		return !slices.ContainsFunc(state.PeerCertificates, issued)
	})
	if len(issuers) == 0 {
		return errNoAuthority
	}
	return &uncheckedPath{peer: state.PeerCertificates, roots: issuers}
}

// LimitToPeer returns the earlier of end and the time at which a handshake would refuse the peer's certificate as expired. A chain
// expires with the first of its certificates. The zero time means never, and state is nil without TLS.
func LimitToPeer(end time.Time, state *tls.ConnectionState) time.Time {
	if state == nil || len(state.VerifiedChains) == 0 {
		return end
	}
	var last time.Time
	for _, chain := range state.VerifiedChains {
		first := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(last) {
			last = first.NotAfter
		}
	}
	if end.IsZero() || last.Before(end) {
		return last
	}
	return end
}

func poolOf(list []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, cert := range list {
		pool.AddCert(cert)
	}
	return pool
}

// KeySum returns the hex SHA-256 of a certificate's public key.
func KeySum(c *x509.Certificate) string {
	sum := sha256.Sum256(c.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:])
}

// Fingerprint returns the base64 SHA-256 of a certificate.
func Fingerprint(c *x509.Certificate) string {
	sum := sha256.Sum256(c.Raw)
	return base64.StdEncoding.EncodeToString(sum[:])
}

// NotAfter returns when the first certificate expires; zero if there is no certificate.
func (o *Options) NotAfter() time.Time {
	if len(o.Certificates) > 0 {
		if leaf := leafOf(&o.Certificates[0]); leaf != nil {
			return leaf.NotAfter
		}
	}
	return time.Time{}
}

// leafOf returns the first certificate of a chain, nil if it cannot be parsed.
func leafOf(c *tls.Certificate) *x509.Certificate {
	if c.Leaf != nil {
		return c.Leaf
	}
	if len(c.Certificate) == 0 {
		return nil
	}
	leaf, err := x509.ParseCertificate(c.Certificate[0])
	if err != nil {
		return nil
	}
	return leaf
}

// ForHost reports whether a DNS name of the certificate matches one of hosts. All
// labels must be equal; the leftmost label of the certificate may be a wildcard. The
// option verify_cert_and_check_known_urls needs this.
func ForHost(c *x509.Certificate, hosts []string) bool {
	for _, name := range c.DNSNames {
		labels := strings.Split(strings.ToLower(name), ".")
	hosts:
		for _, host := range hosts {
			other := strings.Split(strings.ToLower(host), ".")
			if len(other) != len(labels) {
				continue
			}
			for i := range labels {
				if labels[i] != other[i] && (i > 0 || labels[i] != "*") {
					continue hosts
				}
			}
			return true
		}
	}
	return false
}
