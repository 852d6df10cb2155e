// Package simfs has file systems for tests of crashes, failures and corruption.
//
//	Mem     bytes and names in memory, each with a durable and a pending part
//	Faulty  over any vfs.FS: a Hook decides about every call
//
// # Words
//
//	torn write    only some of its sectors reached the disk
//	lost write    never reached the disk
//	misdirected   reached another place on the disk
//	stale block   still has the content from before a write
//
// # Ownership
//
// As in package vfs. A Hook runs on the goroutine that makes the call, inside it, so a hook that waits simulates a slow disk.
//
// # Invariants
//
// Mem keeps I1 to I3 of package vfs, and these:
//
//	I4 Mem is strict where real file systems may be kind: syncing a file does not
//	   sync its name, syncing a directory does not sync the names above it.
//	I5 The same calls, seed and options leave the same disk.
//
// # Crashing at every call
//
// Run the work once on NewFaulty(mem, hook), with a hook that returns Fault{Crash: true,
// After: …}. After runs when the call has happened, but its sync has not. It crashes a
// copy with mem.Clone().Crash, opens the result and compares. If it returns nil, the work
// continues. To test how the work itself handles a crash, After can crash mem instead and
// return vfs.ErrCrashed. Call.Site names the line that made a call, so a test can leave out
// each sync in turn (Fault.Skip).
package simfs
