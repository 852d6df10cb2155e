// Package salvage recovers the readable messages of a stream whose replicas are all damaged. It runs only at an operator's request.
//
// The server with the best files bootstraps a new group alone. Its leader copies the readable part of its retired replica,
// before it writes the stream's entry. A restart continues after the last copied message.
//
// For each range of sequences that it lacks, the leader asks the retired replicas of the other servers, the donors. It
// waits for all donors, unless an operator removes them. A message is lost only if no donor can read it.
//
// The stream's shard owns all state. Package repair has the frames.
//
// # Limits
//
// A gap is never filled from a donor that runs 0.1.0 or lacks an intact checkpoint. Release 0.2.0 transfers no message above 7 MiB.
// A copy that missed the last election supplies only messages that it knows to be committed.
package salvage
