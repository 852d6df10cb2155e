// Package memory is the one memory budget of a server: a tree of classes, uses and accounts.
//
// # Words
//
// A Use is one purpose of memory, and a Pool counts its bytes. Free memory is the heap less all pools. A limit is hard if exceeding it
// ends the process, as in a container.
//
// # Rules
//
//   - State cannot be evicted. All state has one limit, at which the server refuses more.
//   - A queue or cache may take a fraction of the memory that all others leave, and always its floor. So their sum fits the heap
//     however many are full, and each shrinks when another one grows. This is the dynamic threshold of Choudhury and Hahne (1998).
//   - Progress has pools of its own, so votes and acknowledgements do not compete with entries or with the messages of clients.
//   - Live heap that no pool knows is not free either, see Budget.Observe.
//   - Socket buffers have a fixed share beside the heap, see package sockets.
//
// An owner that can wait or refuse calls Pool.Reserve or Queue.Reserve before it allocates. An owner that has to take a message
// counts it with a Counter, and pauses the sender at its limit.
//
// # Ownership
//
// Any goroutine may call everything. A nil Budget has nil pools, which count nothing and have no limit.
//
// # Invariants
//
//	I1 When a server has no work, all pools of the classes Work and Output are empty.
//	I2 An empty pool grants any one reservation, so the largest message always fits.
package memory
