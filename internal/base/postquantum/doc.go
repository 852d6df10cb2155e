// Package postquantum recognises the post-quantum keys and tokens of nats-server 2.15.4, so that they are refused
// with a clear message. The libraries can verify them, but Peregrine does not implement their rules for identities and nonces.
//
// # Sources
//
// The README of nkeys 0.5.1 for the keys, jwt 2.9.1 for the tokens.
package postquantum
