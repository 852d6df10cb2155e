// Package assignment describes the state of the meta group: which servers and streams a cluster has, and where each
// stream belongs. It has the records of that state, its view in memory, and the interfaces between the controller and the
// host.
//
// # Words
//
//	assignment   the desired configuration and replicas of one stream
//	tombstone    the order to delete the data of one stream; it stays until all replicas have confirmed that
//	advisory     the event about a change of a stream; the record of the change says that one is due
//	transition   the time from a change of a stream's replicas until its group has exactly these voters
//	revision     counts the batches of the meta state, or the configurations of one stream
//	current      the view has applied everything that a meta leader had committed at some time in this run
//
// # Ownership
//
// Records are immutable and shared. The controller writes the View, and any goroutine may read it.
//
//	meta leader's controller ─ Group.Propose ─▶ raft ─ GroupEvents.Committed ─▶ each controller ─┬─▶ View
//	                         ◀──────────── leads, refused, deleted, lost ─────────────────────┘  └─▶ Host
//
// # Invariants
//
//	I1 The view holds only committed records.
//	I2 The id of a stream or group is never used again.
//	I3 Only a committed tombstone with the id of a stream deletes all its data.
//	I4 A replica is released only after its group has committed the voters without that replica.
//	I5 A replica that is neither assigned nor leaving never returns. Its server may get a new generation.
//
// # Format
//
// The state is a set of keys with values. A value is a version byte, which is 1, followed by JSON.
//
//	head            Head
//	server.<id>     Server
//	stream.<id>     Stream
//	deleted.<id>    Tombstone
//
// Ids in keys are hexadecimal. A reader ignores unknown keys and unknown fields of a value. A later release raises the
// version of a value if its new fields must be understood. Such a stream is offline here, and keeps its name.
package assignment
