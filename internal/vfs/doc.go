// Package vfs separates the storage engine from disks. It has one interface, and the operating system's files behind it (Disk).
// Package overlay keeps changes in memory. Tests simulate crashes, failures and corruption with internal/testworld/simfs.
//
// # Words
//
//	durable       survives a power cut
//	pending       changed since the last sync
//	direct I/O    transfers past the page cache, aligned to BlockSize
//
// # Ownership
//
// An FS and its Files may be used from any goroutine. Buffers are borrowed until the call
// returns.
//
// # Invariants
//
//	I1 Synced bytes under a synced name survive every crash.
//	I2 Nothing else is promised: pending sectors, lengths and names survive one
//	   by one, in any combination. Only a renaming survives as a whole.
//	I3 After a failed sync, the bytes that it should have covered stay readable until
//	   the crash, but no later sync makes them durable.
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
package vfs
