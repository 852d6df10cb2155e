package certs

import (
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"golang.org/x/crypto/ocsp"
)

// StapledPeer returns a check for the end of a handshake. It only accepts another server that sends a valid OCSP staple with
// the status "good". kind names the connections in errors: "Router".
func (s *StapleOptions) StapledPeer(kind string) func(tls.ConnectionState) error {
	skew := s.skew()
	return func(state tls.ConnectionState) error {
		if len(state.OCSPResponse) == 0 {
			return fmt.Errorf("%s peer missing OCSP Staple", kind)
		}
		chain := state.PeerCertificates
		if len(state.VerifiedChains) > 0 {
			chain = state.VerifiedChains[0]
		}
		if len(chain) < 2 {
			return errors.New("no issuer found for the certificate of the OCSP Staple")
		}
		answer, err := parseAnswer(state.OCSPResponse, chain[0], chain[1])
		if err != nil {
			return fmt.Errorf("failed to parse OCSP Staple from %s peer: %w", kind, err)
		}
		if !delegated(chain[1], answer) {
			return errDelegation
		}
		if err := inTime(answer, time.Now(), skew); err != nil {
			return err
		}
		if answer.Status != ocsp.Good {
			return fmt.Errorf("bad status for OCSP Staple from %s peer: %s", kind, statusText(answer.Status))
		}
		return nil
	}
}
