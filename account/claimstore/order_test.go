package claimstore

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"peregrine/account/operator"
)

// issuedAt returns a token of the tests' operator with a time of issue. Without an account, it deletes accounts.
func issuedAt(t *testing.T, key string, at, expires int64) string {
	t.Helper()
	issuer, _ := operatorPair().PublicKey()
	if key == "" {
		key = issuer
	}
	return signed(t, map[string]any{"iss": issuer, "sub": key, "iat": at, "exp": expires, "nats": map[string]any{"version": 2}})
}

func signed(t *testing.T, claims any) string {
	t.Helper()
	part := func(v any) string {
		b, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return base64.RawURLEncoding.EncodeToString(b)
	}
	text := part(jwt.Header{Type: jwt.TokenTypeJwt, Algorithm: jwt.AlgorithmNkey}) + "." + part(claims)
	signature, err := operatorPair().Sign([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return text + "." + base64.RawURLEncoding.EncodeToString(signature)
}

func (s *Store) mustUpdate(t *testing.T, key, token string, want error) {
	t.Helper()
	if _, err := s.Update(key, token); !errors.Is(err, want) {
		t.Fatalf("update: %v, want %v", err, want)
	}
}

func TestExpiredTokenKeepsOlderOnesOut(t *testing.T) {
	now := time.Unix(100, 0)
	s, key := open(t, Options{Now: func() time.Time { return now }}), newKey(t)
	s.mustUpdate(t, key, issuedAt(t, key, 20, 200), nil)
	now = time.Unix(300, 0)
	if s.Expire() != 1 {
		t.Fatal("the token has not expired")
	}
	s = open(t, Options{Dir: s.Dir()})
	s.mustUpdate(t, key, issuedAt(t, key, 19, 0), ErrOlder)
	s.mustUpdate(t, key, issuedAt(t, key, 20, 0), nil)
}

func TestUntrustedTokenKeepsNothingOut(t *testing.T) {
	trusted, key := false, newKey(t)
	s := open(t, Options{Verify: func(token string) (*jwt.ClaimsData, error) {
		c, err := verifyAny(token)
		if err != nil || !trusted {
			return nil, operator.ErrUntrusted
		}
		return c, nil
	}})
	s.mustUpdate(t, key, issuedAt(t, key, 20, 0), operator.ErrUntrusted)
	stranger, err := nkeys.CreateOperator(nkeys.AlgMLDSA44)
	if err != nil {
		t.Fatal(err)
	}
	foreign, err := jwt.NewAccountClaims(key).Encode(stranger)
	if err != nil {
		t.Fatal(err)
	}
	s.mustSave(t, key, foreign, true)
	trusted = true
	s.mustUpdate(t, key, issuedAt(t, key, 10, 0), nil)
}

// A crash after the tombstone leaves the token in place, and an earlier release may copy it back.
func TestOpenFinishesDeletion(t *testing.T) {
	for _, how := range []Deletion{Rename, Remove} {
		s, key, again := open(t, Options{Deletion: how}), newKey(t), newKey(t)
		for name, at := range map[string]int64{key: 20, again: 21} {
			if _, err := s.DeleteBy(name, issuedAt(t, "", 20, 0)); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(s.Dir(), name+suffix), []byte(issuedAt(t, name, at, 0)), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		s = open(t, Options{Dir: s.Dir(), Deletion: how})
		if _, err := s.Load(key); err == nil || s.Has(key) || !s.Has(again) {
			t.Errorf("deletion %d: the store has %v", how, s.Keys())
		}
	}
}

// An earlier release has accepted the deleted token once more. The account exists, and its file stays.
func TestDeletedFileBesideToken(t *testing.T) {
	s, key := open(t, Options{Deletion: Rename}), newKey(t)
	same := issuedAt(t, key, 20, 0)
	s.mustSave(t, key, same, true)
	if _, err := s.Delete(key); err != nil {
		t.Fatal(err)
	}
	s.mustUpdate(t, key, same, ErrDeleted)
	s.mustSave(t, key, same, true)
	s = open(t, Options{Dir: s.Dir(), Deletion: Rename})
	s.mustUpdate(t, key, same, nil)
}
