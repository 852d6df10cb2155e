// Package watermarks remembers which writes have been acknowledged to the clients of one server, so that a direct get
// of these clients can show them, whichever replica answers.
//
// # Words
//
//	watermark  the newest writes that a replica must have before it answers a get ("read your writes"); a get that
//	           leaves its client's server has it in the header
//	witness    replaces the watermark for a stream with strong reads, and spares its leader the confirmation, see raft.Witness
//	verified   the time at which a replica has last asked for its leader's commit index, and has got it
//
// A publish is known by the sequence in its acknowledgement, so a replica that has this sequence needs no further
// proof. A purge, a deletion or an update has no sequence. It is known by its time, and a replica asks its leader once.
// Asking also settles a sequence that the stream never had, such as one of a deleted stream of the same name.
//
//	acknowledgement from a link ─▶ Table ─ Watermark ──▶ the replica on this server
//	answer of the API ───────────▶   └──── AppendHeader ─▶ link ─▶ ParseWatermark ─▶ a replica on another server
//
// A get from another server without a watermark needs all writes up to its arrival.
//
// # Ownership
//
// Any goroutine may call a Table. Its locks are held for a lookup or a few assignments.
//
// # Invariants
//
//	I1 A write is in the table before its client can have the acknowledgement. Only the acknowledgements of a leader on
//	   this server come later, when its leadership ends. Until then that leader answers the gets of this server.
//	I2 A wrong or forged input makes a get wait for a ReadIndex request to the leader, and never lets it miss a write. A client that forges
//	   a witness weakens only its own get.
//
// # Format
//
//	Peregrine-Written: <sequence> <age of its acknowledgement> <age of the last other change>
//	Peregrine-Witness: <group> <replica> <term>
//
// Ages are microseconds plus 1, and 0 stands for "never". So the clocks of the servers need not agree.
package watermarks
