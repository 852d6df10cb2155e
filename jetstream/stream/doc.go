// Package stream implements one JetStream stream as a state machine. It decides which
// published messages the stream accepts and which messages they replace, and informs the
// consumers.
//
// # Words
//
// A message is first decided and then applied. Deciding checks the message against the
// stream and may refuse it; the result is an operation (Op). Applying the operation changes
// the stream and cannot fail. A member is a consumer of the stream with its filters. The
// duplicate window is the time for which message ids are stored. A marker is a message that
// replaces the last message of a subject when that expires. A batch is atomic (all of its
// messages are stored, or none) or fast (each message is stored at once, and only some are
// acknowledged).
//
//	Publish ─▶ read headers ─▶ decide ─▶ Op ─▶ apply ─▶ store.Writer ─▶ log
//	             │ batch: stage ─┘ │ refused      │ removed by limits, rollup, age
//	             ▼                 ▼              ▼
//	          Effects           PubAck      members: Stored, Removed, Purged
//
// # Ownership
//
// A Stream belongs to the goroutine of its shard. It has no clock, no goroutine and no
// socket: callers pass the time in Unix nanoseconds and read Effects. The bytes of
// arguments are borrowed; bytes in Effects are valid until Reset. Only the stream changes
// its store.Writer, with one exception: the engine removes expired messages, and Tick
// handles the consequences.
//
// Stream applies operations. It keeps other state in parts, which share its environment but do not know the Stream:
//
//	Decider  the checks, and the message that is being decided  decider.go
//	IDs      the duplicate window                               ids.go, ids_saved.go
//	Batches  the open batches                                   batch.go, fast.go, fast_kept.go
//	members  the consumers, by their filters                    members.go
//
// # Invariants
//
//	I1 A refused message changes nothing, and its message id is not recorded.
//	I2 Copies that apply the same operations in the same order are identical.
//	I3 An active member is notified exactly once of each stored message that matches one of its filters, and of no other message.
//	   The cost is proportional to the number of these members. A member without clients may be suspended, see members.go.
//	I4 In an interest stream, a message that no member needs is removed immediately or by Sweep.
//	I5 A partial atomic batch is never visible. If a crash leaves one, the next startup removes it. Messages that the batch
//	   replaces are removed after its last message is stored.
//	I6 Timestamps rise strictly, unless a mirror copies them or the clock is set far back.
//	I7 No limit refuses a change that frees as much as it stores, and nothing but GiveUp removes a message from a sealed stream.
//	I8 A retry with a known message id is a duplicate, whatever its conditions. A copy from another stream is dropped only if the
//	   stream has stored the same message.
//	I9 With an IDSaver, the log has the id of a message before it has the removal of that message.
//
// # Failure
//
// A store error means that the store has stopped: all later changes are refused, but reads continue. BatchLimits bounds the
// memory of incomplete batches.
//
// # Sources
//
// Behaviour, headers and error texts: nats-server 2.15.4. Two differences: an atomic batch
// waits in memory, not in files; a delete marker keeps the subject of its message where a
// subject transform would match it again.
package stream
