// Package jetstream serves streams and consumers. It opens the data directory, connects the parts of
// JetStream, and provides their goroutines, their clock and their random source (runtime.go).
//
// # Ownership
//
// The components are below internal/. Each package runs on one kind of goroutine:
//
//	front     the loops: receive messages and dispatch them
//	forward   the router, in a cluster: brings a request to its leader, and the answer back
//	meta      the controller: which streams exist, and on which shard
//	host      a shard: its turns, and the order of each stream's work
//	leader    a shard: a stream's state machine, its consumers and sources
//	replica   a shard: the stored state of a stream, and its journal
//	output    a shard: messages that wait until their changes are safe
//	timers    a shard: its timers
//	transfer  background jobs: snapshots and restores
//	uploader  a job too: the continuous backup
//	reads     the readers: messages from disk
//
// In a cluster, cluster.go adds the identity of the data directory (bootstrap), the frames of other servers (fabric),
// the meta group (metagroup), the local replicas (lifecycle), requests for other servers (forward) and snapshots (catchup).
//
// Any goroutine may use the other packages. port has the messaging core and the runtime, directory the
// handles of accounts and streams, endpoint the table of the API, call one request, health the errors
// of streams, and budget the memory.
//
//	loop: front ─ batch ─▶ shard: host ─▶ leader ─▶ journal ─▶ commit log
//	        │                 ▲              │                     │
//	        ▼                 │ commands     ▼                     │
//	 controller: meta ────────┘        output queue ◀──── safe ────┘
//	                                         └─▶ loop ─▶ clients
//
// None of these goroutines blocks on another. A loop may hold a sleeping shard for work that uses only memory.
//
// # Invariants
//
//	I1 A message that reports a change is sent only after the change is safe.
//	I2 Messages of one publisher reach a stream in the order sent, their answers return in that
//	   order, and so do the deliveries of one consumer.
//	I3 Streams of one account do not overlap: the controller alone creates and updates them.
//	I4 Every queue is bounded. Reading from clients pauses while a shard or the controller is overloaded. Consumers and gets
//	   wait while a loop has too much undelivered output.
//	I5 No request starves the other streams of a shard. A long request pauses, and later work for its stream queues in order.
//	I6 No package below internal/ starts a goroutine, reads a clock or draws a random number, and no result depends on map
//	   iteration order. So one goroutine can run a whole server, see package drive.
//
// # Sources
//
// The JetStream API as nats-server 2.15.4 speaks it.
package jetstream
