// Package gate carries the publishes of a server's clients over a change of a stream's leader. It keeps those that find no
// leader, and sends those again that a failed leader has not answered. docs/decisions/0026-publishes-wait.md has the reasons.
// Republished messages, advisories and system events are kept in the same way.
//
// # Words
//
//	leader            a server that subscribes to the flow control of the stream, and is not silent; a hand-over has two
//	queue             the state of one stream on one loop; it exists only while that loop has publishes for the stream
//	idempotency key   the number of a publish to another server, by which the next leader knows whether it is stored
//	suspecting        the leader has stopped answering, but no server counts it as down yet
//
// # States of a queue
//
//	passing ── no leader ──▶ waiting ── waitMax ──▶ refusing ── a leader ──▶ passing
//	   ▲                        │
//	   └──────── a leader ──────┘ gets the unanswered publishes, and then the kept ones
//
//	passing ◀── an answer ── suspecting ── no leader, or another one ──▶ waiting
//	   └──── suspectTime ───────▲
//
// # Ownership
//
// Each loop owns its queues. The controller writes the index of subjects, and all loops read it. The table of awaited answers
// is atomic, because an answer arrives on the loop of its route.
//
// # Invariants
//
//	I1 The publishes of one loop reach a stream in their order.
//	I2 No stream gets a kept publish before its replay, so "no responders" for it is true.
//	I3 A publish is sent again only with its idempotency key, and only while the gate has seen no answer. A refusal either commits with
//	   the key, so that the next leader repeats it, or reaches clients only through the gate.
//	I4 Only the stream gets a replay. All other receivers have had the publish when it came.
//	I5 While a leader owes answers, no other one takes a publish that the gate has seen, even if a subscriber brings it there.
//
// # Limits and what full means
//
//	the wait               waitMax: the publishes get "no responders", and so do later ones until there is a leader
//	kept publishes         keptBytesMax, keptMax for each loop: publishers are not read; at twice as much, the stream misses the publish
//	copies to send again   copyBytesMax for each loop, copyMax for one, for at most resendTime: the publish gets no key
//
// # Thresholds
//
// During an election, publishes reach subscribers at once, and wait in order for up to 2 s for the stream. Beyond 8 MiB or 32,768
// messages on an event loop, their publishers are not read. The next leader also answers the publishes that were in flight, without
// duplicates. That leaves out batches, counters, messages above 2 MiB, and all but the first 64 publishes (256 KiB) that a connection
// sends at once. All this needs JetStream on the client's server, the stream in the same cluster, and feature level 1.
package gate
