package operator

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/jwt/v2"

	"peregrine/account"
)

// TokenMax is the size limit of a token in bytes.
const TokenMax = jwt.MaxTokenSize

var errSpelling = errors.New("token is not in its canonical form")

// trimmed removes line ends behind a token, which files and editors add.
func trimmed(token string) string { return strings.TrimRight(token, "\r\n") }

// canonical refuses a token that differs from the issued one but would still
// verify.
func canonical(token string) error {
	if len(token) > TokenMax {
		return fmt.Errorf("token size %d exceeds maximum of %d bytes: %w", len(token), TokenMax, jwt.ErrTokenTooLarge)
	}
	parts := strings.Split(token, ".")
	if len(parts) != 3 {
		return errors.New("expected 3 chunks")
	}
	for _, part := range parts {
		if strings.ContainsAny(part, "\r\n") {
			return errSpelling
		}
		if _, err := base64.RawURLEncoding.Strict().DecodeString(part); err != nil {
			return err
		}
	}
	return nil
}

// parse parses a token of a kind, without verifying its signature. what names the kind in an error.
func parse(token string, kind jwt.ClaimType, what string) (*jwt.UnverifiedToken, error) {
	token = trimmed(token)
	if err := canonical(token); err != nil {
		return nil, err
	}
	parsed, err := jwt.ParseUnverified(token)
	if err == nil && parsed.Type() != kind {
		return nil, errors.New("not " + what + " claim")
	}
	return parsed, err
}

// verify returns the claims of a token if its issuer has signed it. A token has only the id of the issuer, so keys supplies
// the key. If keys is nil, the token must have the key itself. The error is ErrUntrusted if keys does not know the issuer.
func verify[C jwt.Claims](parsed *jwt.UnverifiedToken, keys jwt.KeyResolver) (none C, err error) {
	claims, err := parsed.Verify(keys)
	if errors.Is(err, jwt.ErrUnknownIssuer) {
		return none, ErrUntrusted
	}
	if err != nil {
		return none, err
	}
	c, ok := claims.(C)
	if !ok {
		return none, errors.New("the token names two kinds of claims")
	}
	return c, nil
}

// decode is parse and verify.
func decode[C jwt.Claims](token string, kind jwt.ClaimType, what string, keys jwt.KeyResolver) (none C, err error) {
	parsed, err := parse(token, kind, what)
	if err != nil {
		return none, err
	}
	return verify[C](parsed, keys)
}

// algorithmsOf returns the algorithms of a verified token. The library keeps the version of the claims that it has converted.
func algorithmsOf(c jwt.Claims) account.Algorithms {
	version := 2
	switch c := c.(type) {
	case *jwt.AccountClaims:
		version = c.Version
	case *jwt.UserClaims:
		version = c.Version
	case *jwt.ActivationClaims:
		version = c.Version
	}
	if version < 2 {
		return account.Ed25519 | account.Version1
	}
	return account.AlgorithmOf(c.Claims().Issuer)
}

// asksForStrictSigning reports whether an account forbids its own key to sign. The library ignores that claim in version 1.
func asksForStrictSigning(token string, c *jwt.AccountClaims) bool {
	if c.Version >= 2 {
		return c.StrictSigningKeyUsage
	}
	var claims struct {
		Nats struct {
			Strict bool `json:"strict_signing_key_usage"`
		}
	}
	if b, err := base64.RawURLEncoding.DecodeString(strings.Split(token, ".")[1]); err == nil {
		_ = json.Unmarshal(b, &claims) // the library has parsed the same text
	}
	return claims.Nats.Strict
}

// ParseGeneric parses a token of any kind. It does not verify the signature.
func ParseGeneric(token string) (*jwt.UnverifiedToken, error) {
	token = trimmed(token)
	if err := canonical(token); err != nil {
		return nil, err
	}
	return jwt.ParseGenericUnverified(token)
}

// VerifyGeneric returns the claims of a result of ParseGeneric, if one of keys has signed it. The error is ErrUntrusted for
// any other issuer.
func VerifyGeneric(parsed *jwt.UnverifiedToken, keys jwt.KeyResolver) (*jwt.GenericClaims, error) {
	return verify[*jwt.GenericClaims](parsed, keys)
}

// issues returns the problems of claims at the given time. The library uses the
// present time instead, so its own messages about time are left out.
func issues(c jwt.Claims, now time.Time) (list []string) {
	data := c.Claims()
	if data.Expires > 0 && now.Unix() > data.Expires {
		list = append(list, "claim is expired")
	}
	if data.NotBefore > 0 && data.NotBefore > now.Unix() {
		list = append(list, "claim is not yet valid")
	}
	vr := jwt.CreateValidationResults()
	c.Validate(vr)
	for _, issue := range vr.Issues {
		if issue.Blocking {
			list = append(list, issue.Description)
		}
	}
	return list
}
