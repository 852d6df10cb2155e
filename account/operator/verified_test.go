package operator

import (
	"crypto/sha256"
	"errors"
	"strings"
	"testing"

	"peregrine/account"
)

func TestVerifiedTokenVouchesForNoOther(t *testing.T) {
	w := newWorld(t)
	trust, token := w.trust(), w.accountToken()
	for range 2 {
		c, err := trust.DecodeAccount(token)
		if err != nil || c.Name == "changed" || !trust.verified.has(sha256.Sum256([]byte(token))) {
			t.Fatal(c, err)
		}
		c.Name = "changed" // the claims belong to the caller
	}
	w.account.Name = "forged"
	other := w.accountToken()
	forged := other[:strings.LastIndexByte(other, '.')] + token[strings.LastIndexByte(token, '.'):]
	for range 2 {
		if _, err := trust.DecodeAccount(forged); err == nil {
			t.Error("a token with the signature of another one is accepted")
		}
	}
	if _, err := NewTrust(nil, nil, 0).DecodeAccount(token); !errors.Is(err, ErrUntrusted) {
		t.Errorf("without the key: %v", err)
	}
}

func TestVerifiedTokensAreBounded(t *testing.T) {
	var v verifiedTokens
	for i := range verifiedMax + 1 {
		v.add([sha256.Size]byte{byte(i), byte(i >> 8), byte(i >> 16)})
	}
	if len(v.digests) > verifiedMax {
		t.Errorf("%d digests", len(v.digests))
	}
}

func TestReconnectNeedsTheSignerButNotItsSignature(t *testing.T) {
	w := newWorld(t)
	w.claims.BearerToken = true
	w.claims.IssuerAccount = w.accKey
	token, err := w.claims.Encode(w.sign)
	if err != nil {
		t.Fatal(err)
	}
	j := &Judge{Trust: w.trust()}
	j.Lookup = func(string) (*Account, error) { return j.Trust.Account(w.accountToken(), w.now) }
	logIn := func(token string) error {
		_, err := j.User(&account.Client{JWT: token, Type: account.Standard}, false, w.now)
		return err
	}
	for range 2 {
		if err := logIn(token); err != nil || !j.Trust.users.has(sha256.Sum256([]byte(token))) {
			t.Fatalf("the token is not noted: %v", err)
		}
	}
	w.claims.Name = "forged"
	other, err := w.claims.Encode(w.sign)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if logIn(other[:strings.LastIndexByte(other, '.')]+token[strings.LastIndexByte(token, '.'):]) == nil {
			t.Error("a token with the signature of another one is accepted")
		}
	}
	w.account.SigningKeys.Remove(w.signKey)
	if logIn(token) == nil {
		t.Error("the token is accepted without its signing key")
	}
}
