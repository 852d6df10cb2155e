// Package account holds accounts, users and permissions, and decides who a client is.
//
// # Words
//
// An account is a name space of subjects: a message that one account publishes reaches
// only subscriptions of the same account. Clients without an account of their own are
// in the global account, $G. A Definition is the configuration of an account, from a
// file or a JWT; the Account itself lives on when its Definition changes. A Directory
// holds all definitions and users of a configuration. An Identity says who a client is
// and what it may do; a Denial says why a client was not let in.
//
// # From CONNECT to identity
//
//	Client (what it sent) ─▶ Directory.Decide ─▶ Identity | Denial
//	                                └─▶ Proof: a hash or a signature, off the loop
//
// A Book connects the exports and imports of definitions. An import takes effect if an
// export covers it and allows it; otherwise it is a Problem. The result is the Links of
// each account. Streams flow from the exporter to the importers, requests from an
// importer to the exporter's service.
//
// # Permissions
//
// Rules are compiled permissions. They also cover the copies of a message that the server
// publishes on subjects of its own, such as dead letters: see copies.go.
//
// # Ownership
//
// Users, definitions, directories and identities are immutable. All loops share an
// Account: any goroutine may use its interest, and each loop writes its own message
// counters. A Book has one owner; links are immutable.
//
// # Invariants
//
//	I1  No error, identity or printed Client contains a secret.
//	I2  The time of a refusal does not depend on whether the user exists.
//
// # Sources
//
// nats-server 2.15.4 for the rules of exports and imports, the definition of a cycle
// and the texts of errors. If several wildcard exports cover an import, nats-server
// takes one at random; here the first one counts.
package account
