package server

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"peregrine/internal/certs"
	"peregrine/internal/monitor"
	"peregrine/loop"
)

// TLSOptions configure TLS with clients.
type TLSOptions struct {
	certs.Options
	Timeout     time.Duration // time for a handshake; 0 is DefaultTLSTimeout
	AllowNonTLS bool          // clients may also connect without TLS
	// HandshakeFirst makes the handshake come before INFO. With
	// HandshakeFallback, a client that starts no handshake within that time
	// receives INFO in clear text.
	HandshakeFirst    bool
	HandshakeFallback time.Duration
	RateLimit         int64 // handshakes per second; 0 is no limit
	Map               bool  // the certificate of a client selects its user
	// KnownHosts are the hosts whose certificates other servers must have to connect; nil: any.
	KnownHosts []string
}

// DefaultTLSTimeout is the time for a handshake.
const DefaultTLSTimeout = 2 * time.Second

// listenerTLS is the state of TLS for new connections. It is immutable: a
// reload makes another one.
type listenerTLS struct {
	o       *TLSOptions
	loop    *loop.TLS
	stapler *certs.Stapler // nil: no OCSP stapling
	peers   bool           // the certificates of clients are checked by OCSP
	check   *certs.Check   // for open connections
	pages   *tls.Config    // for monitoring pages
}

func (c *listenerTLS) close() {
	if c != nil {
		c.stapler.Close()
	}
}

func (c *listenerTLS) run() {
	if c != nil && c.stapler != nil {
		c.stapler.Run()
	}
}

// peerCache holds the cache of OCSP answers about clients. The cache is opened
// when it is first needed.
type peerCache struct {
	mu      sync.Mutex // guards the rest
	options certs.CacheOptions
	cache   *certs.Cache
	off     bool
}

// open returns the cache that o describes, or nil if o is nil. It keeps the
// present cache if that has the same options.
func (p *peerCache) open(o *certs.CacheOptions, log Logger) *certs.Cache {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cache != nil && (o == nil || *o != p.options) {
		p.cache.Close()
		p.cache = nil
	}
	if o == nil || p.off {
		return nil
	}
	if p.cache == nil {
		p.cache, p.options = certs.OpenCache(*o, log), *o
	}
	return p.cache
}

// stats returns the counters of the cache, or nil without a cache.
func (p *peerCache) stats() *certs.CacheStats {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cache == nil {
		return nil
	}
	return new(p.cache.Stats())
}

func (p *peerCache) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.off = true
	p.cache.Close()
	p.cache = nil
}

// TLSStats describe the use of TLS with clients for monitoring.
type TLSStats struct {
	Required, Verify, OCSPPeerVerify bool
	Timeout                          time.Duration
	NotAfter                         time.Time         // end of the certificate that expires first; zero without TLS
	PeerCache                        *certs.CacheStats // nil without a cache of answers about client certificates
}

// TLSStats returns how clients use TLS. Any goroutine may call it.
func (s *Server) TLSStats() TLSStats {
	t, checks := s.nats().tls.Load(), s.tls.links.Load().checksPeers()
	var st TLSStats
	if t != nil {
		st = TLSStats{
			Required: !t.o.AllowNonTLS, Verify: t.o.Verify, OCSPPeerVerify: t.peers && !t.o.AllowNonTLS,
			Timeout: t.o.Timeout, NotAfter: t.o.NotAfter(),
		}
		checks = checks || t.peers
	}
	if checks {
		st.PeerCache = s.tls.peerCache.stats()
	}
	return st
}

// MonitorTLS returns the TLS configuration of the monitoring pages, or nil if
// TLS is off. Each handshake uses the clients' configuration of that moment.
// Browsers are asked for a certificate only if certificates are checked by
// OCSP.
func (s *Server) MonitorTLS() *tls.Config {
	if s.nats().tls.Load() == nil {
		return nil
	}
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		if t := s.nats().tls.Load(); t != nil {
			return t.pages, nil
		}
		return nil, errors.New("TLS was turned off")
	}}
}

// rateLimit limits the handshakes per second. Any goroutine may use it.
type rateLimit struct {
	mu      sync.Mutex // guards the rest
	count   int64
	end     time.Time // end of the second to which count belongs
	blocked int64
}

// allow reports whether one more handshake is within limit. As in nats-server,
// the call that begins a new second does not count.
func (r *rateLimit) allow(limit int64, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.After(r.end) {
		r.count, r.end = 0, now.Add(time.Second)
	} else {
		r.count++
	}
	if r.count < limit {
		return true
	}
	r.blocked++
	return false
}

// watch logs each second the number of refused handshakes, until quit is
// closed.
func (r *rateLimit) watch(quit <-chan struct{}, log Logger) {
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for {
		select {
		case <-quit:
			return
		case <-t.C:
		}
		r.mu.Lock()
		n := r.blocked
		r.blocked = 0
		r.mu.Unlock()
		if n > 0 {
			log.Warnf("Rejected %d connections due to TLS rate limiting", n)
		}
	}
}

// Secured implements loop.SecureHandler.
func (c *session) Secured(_ *loop.Conn, err error) {
	if c.stage.closing {
		return
	}
	state, _ := c.Conn.TLSState()
	if err == nil {
		o := c.preface.tls.o
		if now := c.settings(c.w.srv.options()).tls; now != nil { // a reload may have changed the accepted certificates
			o = now
		}
		var note string
		if note, err = o.CheckPeer(&state); err != nil {
			c.debugf("%s", note)
		}
	}
	if err != nil {
		c.handshakeFailed(err)
		return
	}
	c.begin()
	if c.w.Debug {
		c.debugf("TLS handshake complete")
		c.debugf("TLS version %s, cipher suite %s", tlsVersion(state.Version), tls.CipherSuiteName(state.CipherSuite))
	}
}

// handshakeFailed logs the error and closes the session. Errors that port
// scanners cause are logged for debugging only.
func (c *session) handshakeFailed(err error) {
	var header tls.RecordHeaderError
	var network net.Error
	switch {
	case errors.Is(err, loop.ErrHandshakeTimeout):
		c.debugf("TLS handshake timeout")
	case errors.As(err, &header) && header.Conn != nil, errors.As(err, &network) && network.Timeout():
		c.debugf("TLS handshake error: %v", err)
	default:
		c.errorf("TLS handshake error: %v%s", err, unverified(err))
	}
	c.close(TLSHandshakeError)
}

// unverified describes the certificates that were not accepted.
func unverified(err error) string {
	v, ok := errors.AsType[*tls.CertificateVerificationError](err)
	if !ok || len(v.UnverifiedCertificates) == 0 {
		return ""
	}
	var names []string
	for _, cert := range v.UnverifiedCertificates {
		sum := sha256.Sum256(cert.Raw)
		names = append(names, fmt.Sprintf("%s SHA-256: %s", cert.Subject.String(), hex.EncodeToString(sum[:])))
	}
	return " (" + strings.Join(names, "; ") + ")"
}

// tlsVersion returns the text for a TLS version in monitoring pages and logs.
func tlsVersion(v uint16) string {
	switch v {
	case tls.VersionTLS12:
		return "1.2"
	case tls.VersionTLS13:
		return "1.3"
	}
	return fmt.Sprintf("Unknown [0x%x]", v)
}

// ConnTLS describes the TLS side of a connection in ConnInfo.
type ConnTLS = monitor.ConnTLS

// PeerCert describes a certificate of a peer.
type PeerCert = monitor.PeerCert

// describeTLS returns nil for a connection without TLS. It must run on the
// session's loop.
func (c *session) describeTLS() *ConnTLS {
	state := c.tlsState()
	if state == nil {
		return nil
	}
	return describeTLS(state, c.preface.first)
}

// describeTLS converts the result of a handshake. first tells that it came before INFO.
func describeTLS(state *tls.ConnectionState, first bool) *ConnTLS {
	t := &ConnTLS{Version: tlsVersion(state.Version), CipherSuite: tls.CipherSuiteName(state.CipherSuite), First: first}
	for _, cert := range state.PeerCertificates {
		t.Peer = append(t.Peer, peerCert(cert))
	}
	return t
}

func peerCert(cert *x509.Certificate) PeerCert {
	sum := sha256.Sum256(cert.Raw)
	return PeerCert{Subject: cert.Subject.String(), KeySum: certs.KeySum(cert), CertSum: hex.EncodeToString(sum[:])}
}

// isTrusted closes the session unless t accepts its certificate.
func (c *session) isTrusted(t *TLSOptions, state *tls.ConnectionState) bool {
	note, err := t.CheckPeer(state)
	if err != nil {
		c.debugf("%s", note)
		c.close(TLSHandshakeError)
	}
	return err == nil
}

// tlsState returns the result of the handshake, or nil without TLS. It must run
// on the session's loop.
func (c *session) tlsState() *tls.ConnectionState {
	if p := c.pipe(); p != nil {
		return p.tls
	}
	state, ok := c.Conn.TLSState()
	if !ok {
		return nil
	}
	kept := state // so that connections without TLS allocate nothing
	return &kept
}

// A reload compares the results of these methods. They also work without TLS.
func (t *TLSOptions) allowsNonTLS() bool { return t != nil && t.AllowNonTLS }
func (t *TLSOptions) maps() bool         { return t != nil && t.Map }
func (t *TLSOptions) verifies() bool     { return t != nil && t.Verify }

// asksInVain reports whether certificates are to be checked by OCSP, although peers need not have any.
func (t *TLSOptions) asksInVain() bool { return t != nil && t.OCSPPeer != nil && !t.Verify }

func (t *TLSOptions) rateLimit() int64 {
	if t == nil {
		return 0
	}
	return t.RateLimit
}
