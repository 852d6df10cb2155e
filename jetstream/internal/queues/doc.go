// Package queues has the names and rules of order by key, dead letters and strong reads: their settings, the form of a
// letter, and the requests about letters. docs/queues.md describes them for users.
//
// # Words
//
//	letter   the copy of a failed message, on the subject $DLQ.<stream>.<consumer>.<subject>
//	target   the stream that stores the letters of a consumer
//	redrive  the request that brings letters back to their consumer
//
// # Ownership
//
// The package has no state. Any goroutine may call its functions.
package queues
