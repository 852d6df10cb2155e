package account

import (
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/nats-io/nkeys"
)

// KeyID returns the name by which tokens refer to a public key. An Ed25519 key is its own id, and the id of an ML-DSA key is a hash.
// Any other text is returned as it is.
func KeyID(key string) string {
	if id, err := nkeys.IDFromPublicKey(key); err == nil {
		return id
	}
	return key
}

// Algorithms is a set of signature algorithms.
type Algorithms uint8

// The algorithms. A token of version 1 uses Version1 in addition to Ed25519.
const (
	MLDSA44 Algorithms = 1 << iota
	MLDSA65
	MLDSA87
	Ed25519
	Version1

	PostQuantum = MLDSA44 | MLDSA65 | MLDSA87
)

// algorithmNames are those in the headers of tokens, in the order of the constants.
var algorithmNames = [...]string{"ML-DSA-44", "ML-DSA-65", "ML-DSA-87", "ed25519-nkey", "ed25519"}

// ParseAlgorithms returns the algorithms with these names. It ignores unknown names.
func ParseAlgorithms(names ...string) (set Algorithms) {
	for _, name := range names {
		for i, known := range algorithmNames {
			if name == known || strings.ToLower(name) == known {
				set |= 1 << i
			}
		}
	}
	if set&Version1 != 0 {
		set |= Ed25519
	}
	return set
}

// AlgorithmOf returns the algorithm of a public key or its id, or 0 if it has none that signs.
func AlgorithmOf(key string) Algorithms {
	switch nkeys.Algorithm(key) {
	case nkeys.AlgEd25519:
		return Ed25519
	case nkeys.AlgMLDSA44:
		return MLDSA44
	case nkeys.AlgMLDSA65:
		return MLDSA65
	case nkeys.AlgMLDSA87:
		return MLDSA87
	}
	return 0
}

// Names returns the names of the algorithms in the set.
func (a Algorithms) Names() (names []string) {
	for i, name := range algorithmNames {
		if a&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// Allows reports whether the set contains all of used. An empty set allows everything.
func (a Algorithms) Allows(used Algorithms) bool { return a == 0 || used&^a == 0 }

// Check is Allows with an error.
func (a Algorithms) Check(used Algorithms) error {
	if a.Allows(used) {
		return nil
	}
	return fmt.Errorf("algorithm %q is not in allowed_algorithms", (used &^ a).Names()[0])
}

// NonceContext returns the context in which a key signs a nonce. Only ML-DSA has contexts. They keep the signature for one
// purpose, such as nkeys.ContextLeafAuthNonceV1, from serving another.
func NonceContext(key nkeys.KeyPair, purpose string) string {
	if key.Algorithm().IsPostQuantum() {
		return purpose
	}
	return ""
}

// VerifyNonce checks that the client has signed its nonce with key. The error is a *Denial.
func (c *Client) VerifyNonce(key string) error {
	if c.Sig == "" {
		return Denied("Signature missing")
	}
	raw, err := base64.RawURLEncoding.DecodeString(c.Sig)
	if err != nil {
		if raw, err = base64.StdEncoding.DecodeString(c.Sig); err != nil {
			return Denied("Signature not valid base64")
		}
	}
	pub, err := nkeys.FromPublicKey(key)
	if err != nil {
		return Denied(fmt.Sprintf("User nkey not valid: %v", err))
	}
	purpose := nkeys.ContextClientAuthNonceV1
	if c.Type&(LeafNode|LeafNodeWS) != 0 {
		purpose = nkeys.ContextLeafAuthNonceV1
	}
	context := NonceContext(pub, purpose)
	switch {
	case c.Nonce == "":
	case pub.VerifyWithContext([]byte(c.Nonce), raw, context) == nil:
		return nil
	case context != "" && pub.Verify([]byte(c.Nonce), raw) == nil:
		return &Denial{Loud: true, Detail: fmt.Sprintf("Signature not verified: the client must sign with its ML-DSA key in the context %q."+
			" If its library cannot, give it an Ed25519 user (nsc add user --alg ed25519)", context)}
	}
	return Denied("Signature not verified")
}
