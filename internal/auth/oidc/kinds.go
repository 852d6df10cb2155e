package oidc

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"
)

// An issuer signs several kinds of tokens with the same keys (RFC 8725 section 3.11). Only access tokens and ID tokens log in.
// Most of these carry no mark of their kind, so the others are known by their marks.

// loginTypes are the explicit types of tokens that log in.
var loginTypes = []string{"at+jwt", "id+jwt", "id_token+jwt"}

// otherUses are the values of the claims typ and token_use with which providers mark other kinds.
var otherUses = []string{"refresh", "offline", "logout"}

// checkKind returns an error for a token that was not made for a login by whoever holds it.
func (i *Issuer) checkKind(header jose.Header, c claims) error {
	typ, _ := header.ExtraHeaders[jose.HeaderType].(string)
	if name := strings.TrimPrefix(strings.ToLower(typ), "application/"); strings.Contains(name, "+") && !slices.Contains(loginTypes, name) {
		return fmt.Errorf("its type %.40q is not that of an access token or an ID token", typ)
	}
	for _, name := range []string{"typ", "token_use"} {
		if use, _ := c[name].(string); slices.Contains(otherUses, strings.ToLower(use)) {
			return fmt.Errorf("its claim %s is %q, so it is no access token or ID token", name, use)
		}
	}
	events, _ := c["events"].(map[string]any)
	for event := range events {
		if strings.Contains(event, ":") { // RFC 8417 names events by URIs
			return fmt.Errorf("it reports the event %.100q, so it is no access token or ID token", event)
		}
	}
	if c["cnf"] != nil && !i.AllowBound {
		return errors.New("its claim cnf binds it to a key, and the server cannot ask for a proof of that key (see allow_bound_tokens)")
	}
	return nil
}
