package link

import (
	"crypto/tls"

	"peregrine/loop"
)

// WarnInsecure logs that the certificates of servers that this one dials are no longer checked. kind names the links, and
// old are the settings before.
func (s *Registry) WarnInsecure(old, t *loop.TLS, kind string) {
	unchecked := func(t *loop.TLS) bool { return t != nil && t.Config.InsecureSkipVerify }
	if unchecked(t) && !unchecked(old) {
		s.Config.Log.Warnf("TLS certificate chain and hostname of solicited %s will not be verified. DO NOT USE IN PRODUCTION!", kind)
	}
}

// RecheckCertificate ends the link if its certificate is not accepted any more, because a reload has changed the pinned keys or
// the authorities since the handshake began. It runs on the link's loop, after the handshake.
func (l *Link) RecheckCertificate(t *loop.TLS) (ok bool) {
	return t == nil || t.Verify == nil || l.checkCertificate(t, t.Verify)
}

// ReviewCertificate is RecheckCertificate for a reload. It may also end the link later, after checks that take time.
func (l *Link) ReviewCertificate(t *loop.TLS) (ok bool) {
	if t == nil || t.Review == nil {
		return l.RecheckCertificate(t)
	}
	refuse := func() { l.Dispatcher.Loop.Post(func() { l.Close(TLSHandshakeError) }) }
	return l.checkCertificate(t, func(state tls.ConnectionState) error { return t.Review(state, refuse) })
}

func (l *Link) checkCertificate(t *loop.TLS, check func(tls.ConnectionState) error) (ok bool) {
	state, secured := l.Conn.TLSState()
	if !secured {
		return true
	}
	// Only a new handshake can tell whether the system's authorities accept the certificate.
	lostAuthorities := len(state.VerifiedChains) > 0 && l.Conn.HadRootCAs() && (t.Config == nil || t.Config.RootCAs == nil)
	if lostAuthorities || check(state) != nil {
		l.Close(TLSHandshakeError)
		return false
	}
	return true
}

// CheckKnownHost reports whether the other server, which has dialled, has a certificate for a known host. Otherwise it ends the
// link. known may be nil.
func (l *Link) CheckKnownHost(known func(tls.ConnectionState) bool) bool {
	if known == nil {
		return true
	}
	state, ok := l.Conn.TLSState()
	if ok && known(state) {
		return true
	}
	l.Refuse(AuthenticationFailure, "Authorization Violation")
	return false
}
