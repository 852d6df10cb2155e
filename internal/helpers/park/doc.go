// Package park lets goroutines with little work share one thread.
//
// A goroutine that is woken through a channel or that returns from a blocking system call starts another thread of the
// runtime, or its monitor. Each such start costs more than a message. A parked goroutine waits for a descriptor in
// Go's network poller instead. The thread that finds the descriptor ready runs the goroutine itself:
//
//	poller ─▶ loop ─ring─▶ poller ─▶ shard ─ring─▶ poller ─▶ committer ─▶ poller sleeps      all on one thread
//
// # Words
//
//	park      wait in Go's network poller
//	light     a goroutine that sleeps most of the time (Load); goroutines park only while all are light
//	share     start a thread that watches the poller (Share)
//
// # Invariants
//
//	I1  Nothing parks before Enable, so a program that embeds a server keeps Go's usual scheduling.
//	I2  No thread may be watching the poller while a goroutine from it runs. Such a goroutine calls Share before it
//	    waits for a disk, and when it has worked for longer than shareAfter.
//	I3  A parked goroutine holds no processor, so it delays no garbage collection.
//
// # Sources
//
// findRunnable and sysmon in the runtime's proc.go; epoll(7), eventfd(2), timerfd_create(2). Only speed depends on
// the former. The measurements are in docs/decisions.
package park
