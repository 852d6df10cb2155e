// Package leader holds the state that exists only while this server leads a stream: the stream's state machine, its consumers, its mirror
// and sources, and the handlers of API requests about them. An unreplicated stream always has a leader.
//
// # Ownership
//
// Everything here runs on the shard of its stream, and belongs to that shard. The few exceptions say
// "any goroutine" and only post work to the shard. A leader reaches the rest of the server through
// these interfaces:
//
//	Journal       stores its changes, and says which of them are safe
//	output.Queue  holds its messages until then
//	Host          runs its work in order, pauses long work, and reads from disk
//	Meta          is notified of changed and deleted consumers
//	Cluster       in a cluster: describes the replicas, and transfers leadership
//
// The rules themselves are in the packages stream, consumer and origin. This package executes their
// decisions. A Set has the state that all leaders of a shard share, such as timers.
//
// # Invariants
//
//	I1 All output of a stream goes through its queue, and waits until the changes of the whole turn are safe. There are two exceptions:
//	   consumer deliveries and status messages wait for Journal.DeliveryMark, and a dead letter waits for the record of its failure.
//	I2 Work that may take long runs as a task of the Host. Code that visits all streams or
//	   consumers of a shard leaves paused streams alone.
package leader
