// Package queues defines the names and rules of order by key, dead letters and strong reads: their settings, the dead
// letter format, and the requests about dead letters. docs/queues.md describes them for users.
//
// # Words
//
//	dead letter  the copy of a failed message, on the subject $DLQ.<stream>.<consumer>.<subject>
//	target       the stream that stores the dead letters of a consumer
//	redrive      the request that brings dead letters back to their consumer
//
// # Ownership
//
// The package has no state. Any goroutine may call its functions.
//
// # Limits
//
//   - A dead letter is never dead-lettered into a stream that has already held it.
//   - A redrive works for at most 2 s, and 16 may wait. It takes nothing further while 16 MiB of returned messages are unacknowledged
//     in the consumer, or 64 MiB in the stream.
//   - A returned message whose sequence could name another one gets a sequence of 3 × 2⁶¹ or more.
package queues
