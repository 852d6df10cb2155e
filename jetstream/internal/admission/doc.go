// Package admission slows publishers down on their own server while their stream on another server is full.
//
// A full stream stops the reading of its local publishers. It cannot do the same with a route, which carries the messages of
// many clients and streams. So its server tells its peers, and they stop reading the clients that publish to this stream. The
// excess then waits in the clients, and the routes stay free.
//
//	server of the leader                            server of the publisher
//	Announcer ── full, repeated while it lasts ──▶ Throttle: a publisher is not read after its next publish
//	          ── room ───────────────────────────▶           all publishers of the stream are read again
//
// # Ownership
//
// Any goroutine may call both parts. Each has a lock, which is held for a few steps.
//
// # Invariants
//
//	I1 No message is kept, dropped or overtaken here. A lost or late frame changes only the time at which a client is read.
//	I2 A publisher waits only while the reports go on, and only for a server that is up.
//
// # Format
//
// part u8 | version u8 | kind u8 | ids of streams, as uvarints. The frames use the control lane, and need peers.LevelVersion02.
package admission
