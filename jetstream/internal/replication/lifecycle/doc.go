// Package lifecycle runs the local replicas of a cluster's streams and of the meta group. Start with state.go, which
// defines a replica's states and transitions.
//
// # Words
//
//	replica   the copy of one stream on this server; a member is a server of the cluster
//	group     the raft group of a stream; a stream that has always had one replica has none
//	retired   a replica that has lost state and was replaced, and whose files are still kept
//	port      an adapter through which a replica implements another package's interface
//
// # Ownership
//
// The controller owns Cluster, Handle and MetaGroup. Their methods post work to a shard, which owns each Replica and its
// data. Package host runs the shard's turns. The parts of a replica that have a state of their own are packages:
//
//	intake      numbered publishes
//	overlap     a leader transfer while unnumbered publishes arrive; step_down.go has the usual one
//	failover    pull requests, deliveries and publishes after a leader has failed
//	growth      a change of the stream's servers
//	repair      damaged messages
//	salvage     damage on all replicas
//	freshness   direct gets
//
// # Invariants
//
//	I1 Each epoch of a group's replica has an output barrier of its own, which is closed when the epoch ends. A former
//	   leader therefore never sends output for uncommitted changes.
//	I2 Only the leader and its successor subscribe to a stream and its consumers, but all replicas get the pull requests.
//	I3 A follower answers direct gets only from a committed state, after it has applied the entries that it knows about.
//	   Each answer reflects the writes that its client's server has acknowledged.
package lifecycle
