package server

import (
	"crypto/x509"
	"time"

	"peregrine/internal/certs"
	"peregrine/internal/system"
)

// Subjects of events; %s stands for the id of a server.
const (
	ocspRejectOf = "$SYS.SERVER.%s.OCSP.PEER.CONN.REJECT"
	ocspLinkOf   = "$SYS.SERVER.%s.OCSP.PEER.LINK.INVALID"
)

// ocspCert describes a certificate in an event.
type ocspCert struct {
	Subject     string `json:"subject,omitempty"`
	Issuer      string `json:"issuer,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"`
	Raw         []byte `json:"raw,omitempty"`
}

func ocspCertOf(c *x509.Certificate) *ocspCert {
	return &ocspCert{
		Subject: c.Subject.ToRDNSequence().String(), Issuer: c.Issuer.ToRDNSequence().String(),
		Fingerprint: certs.Fingerprint(c), Raw: c.Raw,
	}
}

// ocspEvent announces that a peer was refused because of its certificate. The order of
// the fields is part of the JSON that users see.
type ocspEvent struct {
	system.Event
	Kind   string             `json:"kind,omitempty"`
	Link   *ocspCert          `json:"link,omitempty"`
	Peer   *ocspCert          `json:"peer"`
	Server *system.ServerInfo `json:"server"`
	Reason string             `json:"reason"`
}

// ocspEvents publishes events for package certs.
type ocspEvents struct{ api *systemAPI }

// LinkInvalid implements certs.Witness.
func (e ocspEvents) LinkInvalid(peer, link *x509.Certificate, reason string) {
	e.publish(ocspLinkOf, "ocsp_peer_link_invalid", &ocspEvent{Link: ocspCertOf(link), Peer: ocspCertOf(peer), Reason: reason})
}

// PeerRejected implements certs.Witness.
func (e ocspEvents) PeerRejected(peer *x509.Certificate, reason string) {
	e.publish(ocspRejectOf, "ocsp_peer_reject", &ocspEvent{Kind: "Client", Peer: ocspCertOf(peer), Reason: reason})
}

func (e ocspEvents) publish(form, kind string, event *ocspEvent) {
	sys, subject := e.api.host.systemAccount(), system.Subject(form, e.api.id)
	if sys == nil || !system.Hears(sys, subject) {
		return
	}
	event.Event = system.NewEvent(kind, time.Now())
	e.api.sys.Tell(sys, subject, func(i *system.ServerInfo) any { event.Server = i; return event })
}
