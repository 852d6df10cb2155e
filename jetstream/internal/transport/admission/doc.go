// Package admission applies backpressure to publishers on their own server while their stream on another server is full.
//
// Credit already limits how much numbered publishes add to a stream's queue. They need these reports only when a replica is
// low on memory or a republish target is full.
//
// When a stream is full, its server stops reading from the local publishers. It cannot do the same with a route, which
// carries the messages of many clients and streams. Instead it notifies its peers, and they stop reading from the clients
// that publish to this stream. The excess then waits in the clients, and the routes stay free.
//
//	server of the leader                            server of the publisher
//	Announcer ── full, repeated while it lasts ──▶ Throttle: the producer pauses the publishers
//	          ── room ───────────────────────────▶           all publishers of the stream are read again
//
// A server that is low on memory reports every growing stream, even if it is only a follower; see memory.go.
//
// # Ownership
//
// Announcer and Throttle are safe for concurrent use. Each holds its lock only briefly.
//
// # Invariants
//
//	I1 This package never buffers, drops or reorders a message. A lost or late frame affects only when a client is read.
//	I2 A publisher waits only while the reports keep arriving, and only for a server that is up.
//
// # Format
//
// part u8 | version u8 | kind u8 | ids of streams, as uvarints. The frames use the control lane.
// A stream that republishes into a full stream of another server is reported with kindWaiting. That frame has a distance u8 before the
// ids, see package backpressure.
//
// # Thresholds of overload
//
//   - Disks of all replicas: A leader whose own disk is slow waits for a lagging follower instead of sending it a snapshot.
//   - CPU: A server keeps its streams while it makes progress. It gives them up if a shard or the disk does nothing for
//     5 s. Each shard runs 64 elections at a time, and the meta group's election never waits. On a busy server, publishers
//     wait as soon as 2 MiB are queued for a shard.
//   - Output memory: Once half of outbound_limit is in use, a link with a backlog pauses its publishers. The link is closed
//     only if it accepts no bytes for 3 s, or if links alone need 1.5 × the limit.
//
// In a replicated stream, consumer work and step-down requests overtake a long queue of publishes. While the leader's server is busy and a
// consumer is over 2,048 messages behind, the stream also keeps only about 256 publishes uncommitted, so that deliveries wait less. A
// server becomes busy when 3 of its last 8 heartbeats were 20 ms late, and stays busy until fewer than 3 of the last 32 were late.
package admission
