// Package base62 writes numbers with the digits 0-9, A-Z and a-z, which are safe in subjects and
// file names. It has no randomness of its own: callers pass their source, so a simulation can
// repeat its ids.
//
// An id that needs no seed and may be guessed comes from github.com/nats-io/nuid instead. An id
// that must not be guessed comes from crypto/rand.
package base62
