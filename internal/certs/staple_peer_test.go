package certs

import (
	"crypto/tls"
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ocsp"
)

// TestStapledPeer: which staples of other servers are accepted.
func TestStapledPeer(t *testing.T) {
	a, other := newAuthority(t, "authority"), newAuthority(t, "other")
	leaf, now := a.issue("server", asked).Leaf, time.Now()
	answer := func(status int, until time.Time) *ocsp.Response {
		return &ocsp.Response{Status: status, SerialNumber: leaf.SerialNumber, ThisUpdate: now.Add(-2 * time.Hour), NextUpdate: until,
			RevokedAt: now.Add(-3 * time.Hour)}
	}
	soon := now.Add(time.Hour)
	for name, c := range map[string]struct {
		staple []byte
		want   string
	}{
		"good":       {a.sign(answer(ocsp.Good, soon), a), ""},
		"none":       {nil, "Router peer missing OCSP Staple"},
		"revoked":    {a.sign(answer(ocsp.Revoked, soon), a), "bad status for OCSP Staple from Router peer: revoked"},
		"unknown":    {a.sign(answer(ocsp.Unknown, soon), a), "bad status for OCSP Staple from Router peer: unknown"},
		"expired":    {a.sign(answer(ocsp.Good, now.Add(-time.Hour)), a), "invalid ocsp NextUpdate"},
		"of another": {other.sign(answer(ocsp.Good, soon), other), "failed to parse OCSP Staple"},
		"garbage":    {[]byte("staple"), "failed to parse OCSP Staple"},
	} {
		state := tls.ConnectionState{OCSPResponse: c.staple, VerifiedChains: [][]*x509.Certificate{{leaf, a.cert}}}
		err := new(StapleOptions).StapledPeer("Router")(state)
		if (err == nil) != (c.want == "") || (err != nil && !strings.HasPrefix(err.Error(), c.want)) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

func TestStapledPeerClockSkew(t *testing.T) {
	a := newAuthority(t, "authority")
	leaf := a.issue("server", asked).Leaf
	staple := a.sign(&ocsp.Response{Status: ocsp.Good, SerialNumber: leaf.SerialNumber, ThisUpdate: time.Now().Add(3 * time.Minute)}, a)
	state := tls.ConnectionState{OCSPResponse: staple, VerifiedChains: [][]*x509.Certificate{{leaf, a.cert}}}
	if err := new(StapleOptions).StapledPeer("Router")(state); err == nil {
		t.Error("the default accepts a staple that is three minutes early")
	}
	if err := (&StapleOptions{ClockSkew: new(5 * time.Minute)}).StapledPeer("Router")(state); err != nil {
		t.Error(err)
	}
}
