// Package output holds the messages of streams until the changes behind them are safe.
//
// # Words
//
//	mark       a position in a log; records up to the safe mark survive a crash
//	queue      the output of one stream, in order
//	barrier    the held output of all queues that wait for the same log
//	batch      the messages of one turn that leave together, sorted by loop
//	in flight  sent to a loop, and not delivered yet
//
// # Ownership
//
// A Set with its barriers and queues belongs to one shard. Any goroutine may call Set.Send, Set.Reserve,
// Set.Pressure and Set.Delivered.
//
//	Queue.Add ──────▶ its barrier's open batch ─ Seal ─▶ held ─ safe ─▶ in flight ─▶ delivered
//	                        ▲ no                                          ▲
//	Queue.AddAfter ─▶ mark safe, and queue empty? ─ yes ─▶ ready batch ───┘ Seal
//
// Each batch has a fixed cost for its loop, so queues share batches: a turn that answers a thousand streams still sends one
// batch to each loop. Only queues of the same log share a held batch. A log that does not advance therefore never delays
// the output of streams that use another log. While a log lets some streams overtake others, each queue has batches of its own.
//
// On a server with many loops, the loops themselves format the messages of Queue.AddLater and wake each other.
//
// # Invariants
//
//	I1 A message queued with Add is sent only after all records that were in its log at the end of the turn are safe. With
//	   Queue.SetSafe, only the records that the queue depends on count, also in I2.
//	I2 A message queued with AddAfter or AddLater is sent only after its mark is safe.
//	I3 The messages of one queue are sent to any one loop in the order in which they were added.
//	I4 No queue waits for a log other than its own.
//	I5 After Barrier.Close, no message of that barrier is sent.
//
// Order holds only for each loop. docs/decisions/0038-order-of-output.md names the loop for each kind of message.
//
// # Failure
//
// After Barrier.Fail, held messages are dropped, because their changes never become safe. Later messages leave at once, so
// reads and refusals continue. The exception is a turn that has added records: its batch is dropped if Add was used.
package output
