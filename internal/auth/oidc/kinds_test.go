package oidc

import (
	"testing"

	"github.com/go-jose/go-jose/v4"
)

func TestKindsOfTokens(t *testing.T) {
	f := func(i Issuer, typ, text string, want bool) {
		t.Helper()
		err := i.checkKind(jose.Header{ExtraHeaders: map[jose.HeaderKey]any{jose.HeaderType: typ}}, claimsOf(t, text))
		if (err == nil) != want {
			t.Errorf("%q, %s: %v", typ, text, err)
		}
	}
	for _, typ := range []string{"", "JWT", "JOSE", "at+jwt", "application/AT+JWT", "id_token+jwt"} {
		f(Issuer{}, typ, `{"typ":"Bearer","token_use":"id","events":{"concerts":1}}`, true)
	}
	for _, typ := range []string{"logout+jwt", "application/secevent+jwt", "dpop+jwt", "token-introspection+jwt", "dc+sd-jwt"} {
		f(Issuer{}, typ, `{}`, false)
	}
	f(Issuer{}, "JWT", `{"events":{"http://schemas.openid.net/event/backchannel-logout":{}}}`, false)
	f(Issuer{}, "JWT", `{"typ":"Refresh"}`, false)
	f(Issuer{}, "at+jwt", `{"cnf":{"jkt":"x"}}`, false)
	f(Issuer{AllowBound: true}, "at+jwt", `{"cnf":{"jkt":"x"}}`, true)
}
