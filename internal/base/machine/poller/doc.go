// Package poller waits for the events of the carrier of package park: readable descriptors, an alarm and a bell.
// It works only on Linux.
//
// # Go's timers during holds
//
// For the runtime, a goroutine that holds is one that computes. That matters for timers and network deadlines:
//
//  1. The one thread that waits in Go's network poller serves the timers of all idle processors.
//  2. If that thread finds a goroutine ready, it runs it and wakes no successor (findRunnable). The goroutine may be
//     the carrier, or one that then blocks in a system call; handoffp replaces the thread only for the last processor.
//  3. runtime.Gosched wakes a thread for an idle processor, unless one is looking for work already (goschedImpl, wakep).
//  4. Such a thread runs the due timers of all processors (stealWork). It then waits in the network poller for the next
//     timer, or it finds work and wakes a successor (resetspinning).
//
// The runtime bounds the gap of step 2 by interrupting a goroutine after 10 ms, which takes steps 3 and 4. Hold takes them
// itself, again and again, and so depends neither on the runtime's monitor thread nor on a signal. It must not yield in a
// way that wakes no thread, such as runtime.goyield: that would also prevent the interruption.
//
// # Sources
//
// epoll(7), eventfd(2), timerfd_create(2); runtime/proc.go of Go 1.27.
package poller

// An event has the key that Add was given, or one of these.
const (
	KeyWake = -1 - iota
	KeyAlarm
)
