package postquantum

import (
	"encoding/base64"
	"encoding/json"
	"errors"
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

// IsToken reports whether text is a JWT with a post-quantum signature or subject. That includes a subject that has moved
// on to such a key: its earlier key must sign nothing any more. IsToken verifies nothing.
func IsToken(text string) bool {
	parts := strings.SplitN(text, ".", 3)
	if len(parts) != 3 {
		return false
	}
	var header struct{ Alg string }
	var claims struct {
		Iss, Sub string
		Nats     struct {
			PublicKey string `json:"public_key"`
		}
	}
	for i, into := range []any{&header, &claims} {
		if b, err := base64.RawURLEncoding.DecodeString(parts[i]); err == nil {
			_ = json.Unmarshal(b, into) // the caller finds out whether the token is well-formed
		}
	}
	return IsAlgorithm(header.Alg) || IsKey(claims.Iss) || IsKey(claims.Sub) || IsKey(claims.Nats.PublicKey)
}
