// Package intake is the leader's side of numbered publishes. It serves each batch once, and keeps its results until the producer
// confirms them. Package wire has the records, and package producer the other side.
//
// # Ownership
//
// An Intake belongs to the shard of its stream. Any goroutine may call a Router.
//
// # Invariants
//
//	I1  A leader serves only records with the token of its current leadership, and only the next number of each producer.
//	I2  A batch and its results are changes of one task, so they commit together. A batch with results is never served again.
//	I3  Results are sent only after they are committed.
//	I4  Results are deleted only by their producer's Low, by a later start of its server, or by that server's removal.
//	I5  A table that may lack the results of a stored batch has a new id.
//
// # Format
//
// A stream without a raft group keeps its result table in memory. A group keeps it in replicated values, which all releases
// carry in entries, checkpoints and snapshots. Numbers are uvarints.
//
//	"r." | server | number    start | the revision that has added the server | results
//	"r"                       the id of the table, if the stream had one before its group
package intake
