package drive

import (
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/internal/vfs"
	"peregrine/jetstream/engine"
	"peregrine/raft"
)

// A Driver runs all parts of one JetStream server on one goroutine. Only Wait runs other
// work before it returns.
type Driver interface {
	// Disk returns the data directory.
	Disk() vfs.FS
	// Now returns the time in Unix nanoseconds.
	Now() int64
	// Random returns 64 random bits.
	Random() uint64
	// Go runs f later. Functions may run in any order, and none of them blocks.
	Go(f func())
	// After runs f when d has passed, unless stop is called before.
	After(d time.Duration, f func()) (stop func())
	// OpenEngine replaces engine.Open. It may change the options.
	OpenEngine(disk vfs.FS, o engine.Options) (*engine.Engine, *engine.Report, error)
	// StartEngine replaces Engine.Start. It calls app for each shard before it returns.
	StartEngine(e *engine.Engine, app func(*engine.Shard) engine.App)
	// Wait runs the server until done is closed. The methods of JetStream that wait for a
	// result call it: Stored, Totals, Report, Troubles and Farewell.
	Wait(done <-chan struct{})
	// Wall returns the time of the wall clock in Unix nanoseconds, which may jump. Monotonic never does.
	Wall() int64
	Monotonic() time.Duration
	// AdjustRaft may change the options of all raft groups.
	AdjustRaft(*raft.Options)
	// FeatureLevel returns the level that the server announces.
	FeatureLevel() peers.Level
	// CreditDivisor returns the number by which the credit for publishes is divided.
	CreditDivisor() int64
}
