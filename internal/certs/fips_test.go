package certs

import (
	"crypto/fips140"
	"crypto/x509"
	"errors"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/crypto/ocsp"
)

// In FIPS 140-only mode, OCSP works, and a response that is signed with SHA-1 is an error. The test runs itself again in that mode.
func TestOCSPInFIPSMode(t *testing.T) {
	if !fips140.Enforced() {
		again := exec.Command(os.Args[0], "-test.run=^TestOCSPInFIPSMode$")
		again.Env = append(os.Environ(), "GODEBUG=fips140=only")
		if out, err := again.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	a := newAuthority(t, "root")
	leaf := a.issue("leaf", asked).Leaf
	_, err := newRequest(leaf, a.cert)
	check(t, err)
	for algorithm, want := range map[x509.SignatureAlgorithm]error{x509.ECDSAWithSHA256: nil, x509.ECDSAWithSHA1: errSHA1} {
		answer := good(leaf)
		answer.SignatureAlgorithm = algorithm
		var raw []byte
		fips140.WithoutEnforcement(func() { raw, err = ocsp.CreateResponse(a.cert, a.cert, *answer, a.key) })
		check(t, err)
		if _, err := parseAnswer(raw, leaf, a.cert); !errors.Is(err, want) {
			t.Errorf("%v: %v", algorithm, err)
		}
	}
	leaf.SignatureAlgorithm = x509.ECDSAWithSHA1
	if signedBy(leaf, a.cert) {
		t.Error("a signature with SHA-1 counts")
	}
}
