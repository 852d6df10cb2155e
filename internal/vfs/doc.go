// Package vfs separates the storage engine from disks. It has one interface, a real file
// system behind it, and a file system in memory for tests of crashes, failures and
// corruption.
//
// # Words
//
//	durable       survives a power cut
//	pending       changed since the last sync
//	direct I/O    transfers past the page cache, aligned to BlockSize
//	torn write    only some of its sectors reached the disk
//	lost write    never reached the disk
//	misdirected   reached another place on the disk
//	stale block   still has the content from before a write
//
//	Disk    the operating system's files; O_DIRECT, fallocate, mmap
//	Mem     bytes and names in memory, each with a durable and a pending part
//	Faulty  over either: a Hook decides about every call
//	Overlay over any: changes stay in memory and can be listed
//
// # Ownership
//
// An FS and its Files may be used from any goroutine. Buffers are borrowed until the call
// returns. A Hook runs on the goroutine that makes the call, inside it, so a hook that
// waits simulates a slow disk.
//
// # Invariants
//
//	I1 Synced bytes under a synced name survive every crash.
//	I2 Nothing else is promised: pending sectors, lengths and names survive one
//	   by one, in any combination. Only a renaming survives as a whole.
//	I3 After a failed sync, the bytes that it should have covered stay readable until
//	   the crash, but no later sync makes them durable.
//	I4 Mem is strict where real file systems may be kind: syncing a file does not
//	   sync its name, syncing a directory does not sync the names above it.
//	I5 The same calls, seed and options leave the same disk.
//
// # Failure
//
// If a file system refuses direct I/O, at open or at the first transfer, Disk uses the
// page cache and logs that once. Transfers on such a file must still be aligned, so code
// is right on both kinds of file systems or on neither. Touching a mapping beyond the end
// of a file that was cut is a bus error; Mapping.Read turns it into ErrFault. System calls bring
// mapped pages into memory, so Go code does not wait for the disk in a page fault.
//
// Under a seccomp filter, the first OpenDisk forks three times to learn which system calls are safe, see filter_linux.go.
//
// Another program may remove or move files that are in use. While a Disk holds a lock, it refuses
// changes if its root is no longer the same directory; see Disk.Verify and Disk.Displaced.
//
// On Windows, Disk uses the page cache and FlushFileBuffers, also for directories, and maps no
// files. names_windows.go says how it renames and removes open files. Sources: [MS-FSA] 2.1.5.7, and Microsoft's
// pages about FlushFileBuffers, LockFileEx, FILE_RENAME_INFORMATION and FILE_DISPOSITION_INFORMATION_EX.
//
// # Crashing at every call
//
// Run the work once on NewFaulty(mem, hook), with a hook that returns Fault{Crash: true,
// After: …}. After runs when the call has happened, but its sync has not. It crashes a
// copy with mem.Clone().Crash, opens the result and compares. If it returns nil, the work
// continues. To test how the work itself handles a crash, After can crash mem instead and
// return ErrCrashed. Call.Site names the line that made a call, so a test can leave out
// each sync in turn (Fault.Skip).
package vfs
