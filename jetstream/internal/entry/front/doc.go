// Package front receives JetStream messages on their publishers' loops, and dispatches each one to the component that handles it.
//
// # Ownership
//
// Everything here runs on a loop, and never waits. Each loop owns its own batches. The package reads
// the directory and the table of endpoints, and changes neither.
//
//	Take ─▶ batch for the stream's shard ─ EndTurn ─▶ package host
//	  └───▶ request about the list of streams ──────▶ package meta
//
// In a cluster, requests for a leader go to package forward, and come back through cluster.go on the leader's server.
//
// # Invariants
//
//	I1 The messages of one loop for one shard stay in order.
//	I2 A message that no stream or consumer can take gets the verdict port.Passed, so its client gets "no responders".
package front
