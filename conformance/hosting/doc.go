// Package hosting compares what the operators of a server with JetStream meet: how it starts,
// what accounts may use, what a reload changes, and what monitoring shows.
//
// Each case plays one script in both seats, and the two transcripts have to be equal. The
// name of a case states its behaviour, and ends with the NATS ADR of its feature if there is one.
package hosting
