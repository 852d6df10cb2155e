package config

import "github.com/nats-io/nkeys"

// nkeyKind is the kind of an nkey. It determines the first letter of the key's
// text.
type nkeyKind = nkeys.PrefixByte

// These kinds of keys occur in configurations.
const (
	nkeyAccount  = nkeys.PrefixByteAccount
	nkeyOperator = nkeys.PrefixByteOperator
	nkeyUser     = nkeys.PrefixByteUser
	nkeyCurve    = nkeys.PrefixByteCurve
)

// isKey reports whether text is a public key of the given kind.
func isKey(kind nkeyKind, text string) bool {
	return nkeys.IsValidPublicKey(text) && nkeys.Prefix(text) == kind
}

// isAccountID reports whether text can name an account of an operator.
func isAccountID(text string) bool { return nkeys.IsValidAccountID(text) }

// isUserSeed reports whether text is the seed of a user's key.
func isUserSeed(text string) bool {
	kind, _, _, err := nkeys.DecodeSeed([]byte(text))
	return err == nil && kind == nkeyUser
}
