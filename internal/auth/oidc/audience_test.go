package oidc

import (
	"testing"

	"github.com/go-jose/go-jose/v4/jwt"
)

func TestAudienceAndIssuerOfTheClaims(t *testing.T) {
	v, text := verifier(t)
	token, err := v.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	check := func(valid bool, issuer string, audience ...string) {
		t.Helper()
		claims := jwt.Claims{Issuer: issuer, Audience: audience, Expiry: jwt.NewNumericDate(testEnd)}
		if _, err := token.validUntil(claims, testEnd); (err == nil) != valid {
			t.Errorf("got %v, want valid: %t", err, valid)
		}
	}
	check(true, "i", "nats", "other")
	check(false, "i", "other")
	check(false, "another issuer", "nats")
	token.issuer.OnlyAudience = true
	check(true, "i", "nats")
	check(false, "i", "nats", "other")
}
