// Package consumer implements one JetStream consumer as a state machine. It
// selects the next message and the client that receives it, and handles
// acknowledgements.
//
// # Words
//
// A request is a pull that waits for messages. A message is pending from its
// delivery until it is settled: acknowledged, terminated, deleted, or delivered as
// often as allowed (then it is spent). The ack floor is the position up to which
// everything is settled. Num pending is the number of messages that match and were
// not delivered yet; clients call it num_pending.
//
// A key is a set of subjects whose messages are handled in order. A message is deferred while its key has too many pending
// ones (keys.go). A message has failed if it waits to become a dead letter, and is returned if it has been redriven
// (dead_letters.go). A message is held if a worker still has it, but it will not be delivered again (holds.go).
//
// A series is several first deliveries to one client, which the port takes at once (series.go).
//
// A delivery is in transit until it has reached a subscriber (transit.go). If it finds none, it is taken back. A message is
// unsent if that has happened to its only delivery (takeback.go). A delivery that has crossed a link may be unconfirmed until
// the other server reports its result (reports.go). A reader with a backlog gets nothing (slow_readers.go).
//
// # Ownership
//
// A Consumer belongs to the goroutine of its stream's shard. It has no clock, no
// goroutine and no socket: callers pass the time in Unix nanoseconds, and the
// consumer calls a Port, which executes its decisions. Other goroutines read
// messages from disk: the consumer calls Port.Fetch, and continues when Fetched is
// called.
//
//	Stored, Removed, Purged ─┐                      ┌─▶ Port.Deliver, Port.Tell
//	Pull, Ack, Interest      ├─▶ state ─▶ Run, Tick ┼─▶ Port.Settled (retention)
//	Fetched, Tick            ┘                      └─▶ store.ConsumerState ─▶ log
//
// Consumer decides, and keeps its state in parts that do not know the Consumer:
//
//	progress         the position in the stream, and num pending     progress.go
//	pendingSet       the pending messages and their deadlines        pending.go
//	redeliveryQueue  the pending messages that are due again         redelivery.go
//	keyOrder         keys, deferred messages and notes of holds      keys.go, deferred.go, backlog.go, hold_notes.go
//	Clients          the pull requests, or the push subscriber       clients.go, pull.go, push.go, priority.go
//	prefetch         the messages that were read ahead               prefetch.go, lookahead.go, read_cache.go
//	transit          the deliveries in transit                       transit.go
//
// # Invariants
//
//	I1 The ack floor and the delivered position never move back, except through Reset. Without acknowledgements, the ack
//	   floor also moves back below an unsent message.
//	I2 A message is delivered to one request at a time; its next delivery follows a NAK, an ack wait timeout, or a delivery
//	   that was taken back.
//	I3 The number of pending messages stays at or below MaxAckPending; only redeliveries of pending messages are exempt from that limit.
//	I4 Num pending is exact whenever Info or a delivery reports it.
//	I5 Everything that a restart needs is in store.ConsumerState and Start.
//	I6 The messages of a key get their first deliveries in the order of the stream, each only while the key is below its limit.
//	I7 A failed message stays pending until its dead letter is stored, or its stream removes it.
//	I8 A message keeps its key until its newest delivery ends, even if its stream removes it.
//	I9 An acknowledgement affects only the message whose delivery it names.
//	I10 A delivery that reaches no subscriber costs no attempt, settles nothing, and is repeated before later messages.
//
// Every build asserts I1, that the ack floor passes no pending or undelivered message, and the invariants of the parts (assertions.go).
//
// # Sources
//
// Behaviour: nats-server 2.15.4. One difference: if a message that has reached MaxDeliver still holds interest, it keeps
// that interest after a restart.
package consumer
