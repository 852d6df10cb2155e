package oidc

import (
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

var (
	testKey = jose.JSONWebKey{Key: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), KeyID: "k"}
	testEnd = time.Unix(2_000_000_000, 0)
)

type silent struct{}

func (silent) Noticef(string, ...any) {}
func (silent) Warnf(string, ...any)   {}
func (silent) Errorf(string, ...any)  {}

func setOf(t testing.TB, key jose.JSONWebKey) string {
	text, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{key}})
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// verifier returns a Verifier and a token for it.
func verifier(t testing.TB) (*Verifier, string) {
	v := new(Verifier)
	v.Configure([]*Issuer{{URL: "i", File: "unused", Keys: setOf(t, testKey.Public()), Audience: []string{"nats"},
		UserClaim: "sub", Rules: []Rule{{}}}}, silent{})
	t.Cleanup(func() { v.Configure(nil, silent{}) })
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: testKey}, nil)
	if err != nil {
		t.Fatal(err)
	}
	token, err := jwt.Signed(signer).Claims(jwt.Claims{Issuer: "i", Subject: "ann", Audience: jwt.Audience{"nats"},
		Expiry: jwt.NewNumericDate(testEnd)}).Serialize()
	if err != nil {
		t.Fatal(err)
	}
	return v, token
}

func TestEndOfALogin(t *testing.T) {
	v, text := verifier(t)
	token, err := v.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	for at, want := range map[time.Duration]time.Duration{-time.Hour: 0, 59 * time.Second: time.Minute} {
		if id, err := token.Verify(testEnd.Add(at)); err != nil || !id.Expires.Equal(testEnd.Add(want)) {
			t.Errorf("%v from the end: %+v, %v", at, id, err)
		}
	}
	if _, err := token.Verify(testEnd.Add(61 * time.Second)); err == nil {
		t.Error("valid after the minute for clocks")
	}
}

// FuzzToken checks that only the signed claims log in, and I5.
func FuzzToken(f *testing.F) {
	v, valid := verifier(f)
	f.Add(valid)
	f.Add(valid[:len(valid)-4])
	f.Fuzz(func(t *testing.T, text string) {
		token, err := v.Parse(text)
		if err == nil {
			id, failed := token.Verify(testEnd)
			if err = failed; err == nil && id.User != "ann" {
				t.Errorf("logs in as %q", id.User)
			}
		}
		if err != nil && LooksLikeToken(text) && strings.Contains(err.Error(), text) {
			t.Errorf("the error has the token: %v", err)
		}
	})
}

func TestKeysThatCannotVerifyAreLeftOut(t *testing.T) {
	forEncryption := testKey.Public()
	forEncryption.Use = "enc"
	for _, set := range []string{setOf(t, testKey), setOf(t, forEncryption), setOf(t, jose.JSONWebKey{Key: []byte("shared secret")}),
		`{"keys":[{"kty":"new"}]}`, `[]`} {
		if CheckKeys(set) == nil {
			t.Errorf("accepts %s", set)
		}
	}
	if err := CheckKeys(strings.Replace(setOf(t, testKey.Public()), "[", `[{"kty":"new"},`, 1)); err != nil {
		t.Errorf("beside an unknown type: %v", err)
	}
}

func TestBadDiscovery(t *testing.T) {
	for document, want := range map[string]string{
		`<html>`:                                "not a discovery document",
		`{"issuer":"https://other"}`:            "names another issuer",
		`{"issuer":"URL","jwks_uri":"file:/x"}`: "no https URL",
		strings.Repeat(" ", documentMax+1):      "more than",
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, strings.ReplaceAll(document, "URL", "http://"+r.Host))
		}))
		if _, err := (Source{URL: s.URL}).fetch(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40s: %v", document, err)
		}
		s.Close()
	}
}
