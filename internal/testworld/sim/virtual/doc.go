// Package virtual runs events, actors and tasks one at a time in virtual time.
//
// # Words
//
//	event     a function with a time
//	actor     the work of one goroutine of a server, see package step
//	process   the actors of one run of a server
//	task      sequential code that waits, such as a client. It is a coroutine
//	digest    a hash of everything that was recorded, in its order
//
// # Ownership
//
// The caller of Scheduler.Run owns everything. A task runs only while that caller waits for
// it, so there is one thread of control and no lock. Only Progress may be read from outside.
//
// # Invariants
//
//	I1 Time never moves back, and stands still during a step.
//	I2 Events with the same time run in the order in which they were added.
//	I3 A random stream depends only on the seed and its name.
package virtual
