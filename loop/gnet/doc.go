// Package gnet implements loop.Engine with the poller that the gnet library
// exports (epoll, kqueue). On Windows, gnet has no poller and serves its sockets through
// package net. So does this engine, with loop/internal/netsock.
//
// # Ownership
//
// An Engine belongs to the goroutine that calls Run. Other goroutines may only
// call Wake.
//
// # Invariants
//
//	I1  Write interest is on exactly while the socket does not accept more bytes.
//	I2  No event is reported for a descriptor after Remove.
//
// # Why events are edge-triggered
//
// With kqueue, gnet's poller cannot stop the read events of a descriptor, so a paused socket would be reported without end.
// The engine therefore remembers which sockets may have input, and reads each of them once in a turn.
//
// # Why the poller and not the engine
//
// gnet.Run cannot pause reading, buffers output without a limit, and does not tell
// when a descriptor closes. With the poller alone, the loop controls all three.
// The poller's task queue is used only for the bell, always with high priority,
// because only these tasks stay in order. If a task adds another task, the poller
// runs it before it looks for new events. But a loop that has work left rings its
// own bell and expects new events to come first. Such a ring therefore goes
// through a pipe that the poller watches.
package gnet
