// Package login authenticates every kind of connection. It is independent of the wire protocol: the caller parses the
// credentials and reports the outcome to the peer in its own protocol.
//
// # Words
//
// An Applicant is a client that logs in, and an Attempt is its wait for the answer. A decision is the path of one authentication through
// the rules: trusted proxies, then the directory (passwords, tokens, nkeys, certificates) or the tokens of operator mode, then an auth
// callout service. A token of a configured OpenID Connect issuer takes the place of directory and service. The result is an
// account.Identity, an *account.Denial, or an error that is Postponed. The Host is the server.
//
// # Use
//
//	a client sends credentials      Service.Begin, then Service.Check
//	another server does             Service.AuthenticateLink, Service.CheckLinkPassword
//	the connection closes           Attempt.Abandon
//	a reload                        Review, Settings.TrustsProxyOf
//	a new token of the account      FollowDefaults, Revocation
//
// The caller counts the connection in its account, and closes it at Identity.Expires.
//
// # Ownership
//
// An Attempt belongs to the loop of its connection. A decision begins there and moves to workers
// for its slow parts: proofs for signatures, and turns for hashes, resolvers and services. All
// loops share the Service.
//
// # Invariants
//
//	I1  A loop never waits for a hash, a signature, a resolver or a service.
//	I2  A client gets no answer that was made with an older directory than the current one.
//	I3  A flood of bad logins delays another client by one check, not by the whole flood.
//	I4  A peer that disconnects before its turn costs no hash, lookup or callout request.
//
// # Limits
//
// An address with many failures may have only a few requests open at a resolver or a service. Signatures and TLS handshakes take turns
// by address. Before its login, another server may send no message, and at most 64 KiB of answers wait for it. The sizes of JWTs,
// PROXY headers and TLS records are checked before they are decoded or get memory.
//
// # Sources
//
// nats-server 2.15.4 for the order of the rules and the log lines.
package login
