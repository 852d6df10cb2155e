// Package producer is the entry server's side of numbered publishes. It captures the messages for the streams of its cluster, keeps them
// until their results are committed, and answers their publishers. Package wire has the records, and package intake the other side.
//
// # Words
//
//	producer  the queue of one stream on this server
//	batch     the messages of one turn of a loop for one stream; it gets a number when it is first sent
//	settled   a batch has its results, was refused, or was given up
//
//	loop ─ capture.go ─▶ open batch ─ end of the turn ─▶ unsent ─ send.go ─▶ sent ─ settle.go ─▶ answers
//
// # Ownership
//
// A loop owns its open batches. A producer has a lock, which is taken once for each batch. The controller owns the listeners, see
// streams.go.
//
// # Invariants
//
//	I1  The messages of one connection are sent in order. So are publishes from different turns, even on different loops.
//	I2  A batch keeps its number and its content for as long as any leader may have served it.
//	I3  Only a batch without a number is refused here.
//	I4  A batch is resent only to the result table that it was first sent to. Otherwise its publishers get no answer.
//
// # Limits and what full means
//
// budget.Credit has the sizes.
//
//	credit                        batches wait here; acknowledgements of other connections overtake them
//	the queues                    publishers are not read, and senders inside the server wait
//	Overrun                       a stream whose own queue overflows refuses the requests that the server retries
//	no progress for linkPatience  gateways and leaf links are read again, and their messages are refused while the queue is full
//	no leader for leaderPatience  publishers are read again; unsent messages are refused if their publisher can be notified, or
//	                              else if the queue is full
//	no progress for stallPatience the same; only this limit applies during a leader transfer
package producer
