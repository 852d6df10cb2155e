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
// the authorities since the handshake began. It runs on the link's loop.
func (l *Link) RecheckCertificate(t *loop.TLS) (ok bool) {
	if t == nil || t.Verify == nil {
		return true
	}
	if state, ok := l.Conn.TLSState(); ok && t.Verify(state) != nil {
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
