// Package operator checks JWTs: the tokens of accounts, which operators sign, and the
// tokens of users, which accounts sign.
//
// # Words
//
// An operator signs accounts, an account signs users and activations. A signing key
// signs in place of the key that named it. A scope is a template of permissions that
// belongs to a signing key: every user whom that key signs gets the template, filled in
// with values from the user's JWT. A bearer token is a user JWT that is enough by
// itself: the client need not prove that it has the user's key.
//
// A token names keys by their ids (account.KeyID). The id of an ML-DSA key is a hash, so the key for a signature comes from the
// token one step up, never from the signed token. An account's name is the id of its first key, and stays when the key changes.
//
//	operator key ─┬▶ account JWT ─┬▶ user JWT ──▶ account.Identity
//	 signing keys ┘   signing keys ┤
//	                        scopes ┘
//
// # Ownership
//
// Functions depend only on their arguments, which include the time. Trust, Account and
// their results are immutable.
//
// # Limits
//
// The size of a token is checked before it is decoded (TokenMax). The number of
// subjects that result from a template is bounded (expansionsMax).
//
// # Failure
//
// A refusal is an *account.Denial whose Detail is the log line of nats-server. Errors
// contain no part of a token.
//
// # Sources
//
// nats-server 2.15.4 for the order of the checks, texts and templates. There are two
// differences. Each token has only one spelling: base64 with unused bits set, or with
// line ends inside, is refused. And a name or tag that is put into a template is not
// expanded as a template again.
package operator
