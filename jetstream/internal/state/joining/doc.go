// Package joining decides which imported replica of a stream is kept when the members of a nats-server cluster start as a cluster of
// Peregrine. It has no state and does no I/O; package metagroup collects the inventories and acts on the verdict.
//
// # Words
//
//	copy       an imported replica of a stream, with the consumers that its server had
//	inventory  what one server knew about one stream, and its copy
//	newest     the inventory of the server whose meta log is the most advanced
//
// # Rules
//
// Each server with a copy decides for itself, from the same inventories:
//
//  1. It needs the inventories of a majority of the old servers. The newest of them then knows each committed change of the
//     streams and consumers, and so tells whether the stream still existed, on which servers, and with which consumers.
//  2. It needs the inventories of all servers of the stream. A majority is not enough: a message that the leader has
//     acknowledged may be only in the raft logs of the others, and those are not imported.
//  3. The best copy has the highest sequence. Among equals, the one with the longer raft log has the later deletions.
//     Between equal logs, the copy with more messages wins, except for an intact work queue.
//  4. Each consumer takes its most advanced state from any server, and its configuration from the newest server that has
//     it. A state does not count if another server has committed its whole raft log and has a longer one. Between equal
//     counts of deliveries, the state whose records begin earlier wins. The stream's configuration comes from the
//     newest server with a copy.
//  5. A stream or consumer can have the identity of a deleted predecessor. If copies differ in a way that lag cannot
//     explain, no server offers the stream until the operator has chosen (disagree.go).
//  6. A work queue then loses the jobs that these consumers have acknowledged (natsstate.RemoveFinished).
//
// The operator can name servers that will never join (storedir.Member.Without). They count as having reported nothing.
// If such a server joins, its copy counts unless it disagrees with another one.
package joining
