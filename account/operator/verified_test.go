package operator

import (
	"crypto/sha256"
	"errors"
	"strings"
	"testing"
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
