package port

import "sync/atomic"

// Losses counts the data that a server has given up since its start. Any goroutine may use it.
type Losses struct {
	// Messages counts the stored messages that no copy can supply any more.
	Messages atomic.Uint64
	// DamagedFiles counts the reports of damage on disk, whether or not it has cost messages.
	DamagedFiles atomic.Uint64
	// Rescues counts the times that a stream or the meta group has gone on without an unknown part of its data.
	Rescues atomic.Uint64
	// DeadLetters counts the dead letters and returned messages that have ended with their consumer or stream, or by a limit or a purge.
	DeadLetters atomic.Uint64
	// StoredDeadLetters and LostDeadLetters count the failed messages that have become dead letters, and those that have not.
	StoredDeadLetters, LostDeadLetters atomic.Uint64
	// MissedCopies counts the sequences that origins have removed before a mirror or source had copied them.
	MissedCopies atomic.Uint64
}
