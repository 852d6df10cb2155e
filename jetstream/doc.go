// Package jetstream serves streams and consumers. It implements the JetStream API, and
// runs the streams on the shards of the storage engine.
//
// # Words
//
// A place is an account of the messaging core. A call is a request to the API. A segment
// holds the messages that one turn of a shard sends; it leaves when all changes that it
// reports are on disk. The controller is the goroutine that manages the list of streams.
//
// # Ownership
//
// Streams and consumers (packages stream and consumer) belong to shards, and each shard
// is one goroutine. Loops find streams by name in their Account, which the controller
// updates, and send batches to the shards. Shards send segments to the loops. Neither
// side waits for the other. A loop may hold a sleeping shard for work that uses only memory:
// a direct get (direct_now.go), and with a sync interval a few messages (publish_now.go).
//
//	loop ─ Receiver.Take ─▶ batch ─ EndTurn ─▶ shard: stream, consumers ─▶ store ─▶ log
//	  │                                          │                                  │
//	  │ requests about which streams there are   ▼                                  │
//	  └──────────────▶ controller ◀────────── segment ◀──────────── durable ◀───────┘
//	                                             └─▶ Core.Send ─▶ loop ─▶ clients
//
// # Invariants
//
//	I1 What tells of a change leaves after the change is durable.
//	I2 Messages of one publisher reach a stream in the order sent, answers return in
//	   that order, and so do the deliveries of one consumer.
//	I3 Streams of one account do not overlap: the controller alone creates and updates
//	   them.
//	I4 Everything that waits is bounded: publishers stop being read while a shard has too
//	   much, consumers and gets stop while a loop has. Clients that flood it with requests or
//	   acknowledgements stop being read, too.
//	I5 No request keeps a shard from its other streams. A long one pauses, and later work of
//	   its stream waits in order, see pause.go.
//
// # Sources
//
// The JetStream API as nats-server 2.15.3 speaks it.
package jetstream
