// Package descriptors keeps connections from taking the file descriptors that the server itself needs.
//
// The system gives out the lowest free number. So a high number proves that all lower ones are in use, and nothing has to be
// counted. Each Use ends at a different number:
//
//	0 ─── Clients ───┤ Monitoring ┤ Servers ┤ Reads ┤ writes of the store, the log, and dialled connections ┤ limit
//	                 └───────────────────────────── the reserve ────────────────────────────────────────────┘
//
// Files that stay open only to save time take at most an eighth of the limit, and nothing of the reserve.
//
// The limit is read for each new descriptor, so an operator may raise it while the server runs. Windows has no such limit.
//
// # Ownership
//
// Any goroutine may use all of the package.
//
// # Sources
//
// POSIX.1-2017, section 2.14 "File Descriptor Allocation", and getrlimit(2).
package descriptors
