package operator

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/jwt/v2"

	"peregrine/internal/base/postquantum"
)

// TokenMax is the size limit of a token in bytes.
const TokenMax = jwt.MaxTokenSize

var errSpelling = errors.New("token is not in its canonical form")

// trimmed removes line ends behind a token, which files and editors add.
func trimmed(token string) string { return strings.TrimRight(token, "\r\n") }

// canonical refuses a token that differs from the issued one but would still
// verify, and one whose keys this server cannot check.
func canonical(token string) error {
	if len(token) > TokenMax {
		return fmt.Errorf("token size %d exceeds maximum of %d bytes: %w", len(token), TokenMax, jwt.ErrTokenTooLarge)
	}
	if postquantum.IsToken(token) {
		return postquantum.Err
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

// decode parses a token with claims of type C and verifies its signature with
// the issuer's key in the token. It does not check whether that issuer is
// trusted.
func decode[C jwt.Claims](token, what string) (C, error) {
	var none C
	token = trimmed(token)
	if err := canonical(token); err != nil {
		return none, err
	}
	claims, err := jwt.Decode(token)
	if err != nil {
		return none, err
	}
	c, ok := claims.(C)
	if !ok {
		return none, errors.New("not " + what + " claim")
	}
	return c, nil
}

// errVersion1 refuses a token that allowed_algorithms leaves out.
var errVersion1 = errors.New(`algorithm "ed25519" is not allowed`)

// readClaims reads the claims of a token that has been decoded before.
func readClaims(token string, into any) {
	if parts := strings.SplitN(token, ".", 3); len(parts) == 3 {
		if b, err := base64.RawURLEncoding.DecodeString(parts[1]); err == nil {
			_ = json.Unmarshal(b, into)
		}
	}
}

// isVersion1 reports whether a token has the first version of tokens. The claims decide, because that version does not sign the header.
func isVersion1(token string) bool {
	var claims struct {
		Type string // version 2 has it in Nats
		Nats struct{ Version int }
	}
	readClaims(token, &claims)
	return claims.Type != "" || claims.Nats.Version < 2
}

// asksForStrictSigning reports whether an account forbids its own key to sign. The library ignores that claim in version 1.
func asksForStrictSigning(token string) bool {
	var claims struct {
		Nats struct {
			Strict bool `json:"strict_signing_key_usage"`
		}
	}
	readClaims(token, &claims)
	return claims.Nats.Strict
}

// DecodeAccount parses an account's token and verifies its signature.
func DecodeAccount(token string) (*jwt.AccountClaims, error) {
	c, err := decode[*jwt.AccountClaims](token, "account")
	if err == nil && usesPostQuantum(c) {
		return nil, postquantum.Err
	}
	return c, err
}

// usesPostQuantum reports whether an account has a post-quantum key in its auth callout, or such an activation.
func usesPostQuantum(c *jwt.AccountClaims) bool {
	callout := c.Authorization
	keys := slices.Concat(callout.AuthUsers, callout.AllowedAccounts, jwt.StringList{callout.XKey})
	hasSuchToken := func(im *jwt.Import) bool { return im != nil && postquantum.IsToken(im.Token) }
	return slices.ContainsFunc(keys, postquantum.IsKey) || slices.ContainsFunc(c.Imports, hasSuchToken)
}

// DecodeUser parses a user's token and verifies its signature.
func DecodeUser(token string) (*jwt.UserClaims, error) {
	return decode[*jwt.UserClaims](token, "user")
}

// DecodeGeneric parses a token of any kind and verifies its signature.
func DecodeGeneric(token string) (*jwt.GenericClaims, error) {
	token = trimmed(token)
	if err := canonical(token); err != nil {
		return nil, err
	}
	return jwt.DecodeGeneric(token)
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
