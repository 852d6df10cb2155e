package postquantum

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"slices"
	"strings"
)

// Err is the reason for each refusal.
var Err = errors.New("post-quantum keys (ML-DSA, X-Wing) are not supported, use Ed25519 or X25519 keys")

// shortest is the length of the shortest post-quantum id. Other public keys and seeds have 56 or 58 characters, and
// may begin with the same letters by chance.
const shortest = 60

// IsKey reports whether text has the form of a post-quantum public key, id or seed: a role, "PQ" and the algorithm.
func IsKey(text string) bool {
	if len(text) < shortest {
		return false
	}
	text = strings.TrimPrefix(text, "S")
	return strings.Contains("OAUNCX", text[:1]) && text[1:3] == "PQ" && strings.Contains("235W", text[3:4]) &&
		strings.Trim(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567") == ""
}

// IsAlgorithm reports whether name is a post-quantum algorithm in the header of a token.
func IsAlgorithm(name string) bool {
	return name == "ML-DSA-44" || name == "ML-DSA-65" || name == "ML-DSA-87"
}

// IsToken reports whether text is a JWT with a post-quantum signature, subject, auth callout or activation. That includes a subject
// that has moved on to such a key: its earlier key must sign nothing any more. IsToken verifies nothing.
func IsToken(text string) bool {
	parts := strings.SplitN(text, ".", 3)
	if len(parts) != 3 {
		return false
	}
	var header struct{ Alg string }
	var claims struct {
		Iss, Sub string
		Nats     struct {
			PublicKey     string `json:"public_key"`
			Imports       []struct{ Token string }
			Authorization struct {
				XKey     string
				Users    []string `json:"auth_users"`
				Accounts []string `json:"allowed_accounts"`
			}
		}
	}
	for i, into := range []any{&header, &claims} {
		if b, err := base64.RawURLEncoding.DecodeString(parts[i]); err == nil {
			_ = json.Unmarshal(b, into) // the caller finds out whether the token is well-formed
		}
	}
	for _, imported := range claims.Nats.Imports {
		if IsToken(imported.Token) { // each level is a quarter shorter, which bounds the work
			return true
		}
	}
	callout := claims.Nats.Authorization
	keys := slices.Concat([]string{claims.Iss, claims.Sub, claims.Nats.PublicKey, callout.XKey}, callout.Users, callout.Accounts)
	return IsAlgorithm(header.Alg) || slices.ContainsFunc(keys, IsKey)
}
