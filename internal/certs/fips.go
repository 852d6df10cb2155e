package certs

import (
	"crypto/fips140"
	"crypto/x509"
	"errors"

	"golang.org/x/crypto/ocsp"
)

// With GODEBUG=fips140=only, each use of SHA-1 panics. OCSP names issuers by that hash, and a responder may sign with it.

// errSHA1 refuses a signature with SHA-1.
var errSHA1 = errors.New("a signature with SHA-1 is not allowed in FIPS 140-only mode")

// forbidden reports whether the server must not trust a signature of that kind.
func forbidden(a x509.SignatureAlgorithm) bool {
	return fips140.Enforced() && (a == x509.SHA1WithRSA || a == x509.ECDSAWithSHA1 || a == x509.DSAWithSHA1)
}

// newRequest returns an OCSP request. Its SHA-1 hashes protect nothing, and many responders know no other (RFC 5019, 2.1.1).
func newRequest(leaf, issuer *x509.Certificate) (request []byte, err error) {
	fips140.WithoutEnforcement(func() { request, err = ocsp.CreateRequest(leaf, issuer, nil) })
	return request, err
}

// parseAnswer parses an OCSP response and checks its signatures.
func parseAnswer(raw []byte, leaf, issuer *x509.Certificate) (*ocsp.Response, error) {
	if fips140.Enforced() { // the parser checks signatures before it tells their kind
		var answer *ocsp.Response
		var err error
		fips140.WithoutEnforcement(func() { answer, err = ocsp.ParseResponseForCert(raw, leaf, issuer) })
		if err != nil {
			return nil, err
		}
		if forbidden(answer.SignatureAlgorithm) || (answer.Certificate != nil && forbidden(answer.Certificate.SignatureAlgorithm)) {
			return nil, errSHA1
		}
	}
	return ocsp.ParseResponseForCert(raw, leaf, issuer)
}

// signedBy reports whether issuer has signed leaf.
func signedBy(leaf, issuer *x509.Certificate) bool {
	return !forbidden(leaf.SignatureAlgorithm) && issuer.CheckSignature(leaf.SignatureAlgorithm, leaf.RawTBSCertificate, leaf.Signature) == nil
}
