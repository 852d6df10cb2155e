// Package park runs the parts of a server on one thread while they have little work.
//
// Waking a thread costs more than a message. So loops, shards and the committer are coroutines, and one goroutine, the
// carrier, resumes those that have work. A switch between them needs neither the kernel nor Go's scheduler:
//
//	poller ─▶ loop ─ring─▶ shard ─ring─▶ committer ─▶ poller ─▶ committer ─ring─▶ shard ─ring─▶ loop ─▶ poller
//
// A loop that has a thread of its own, because it is busy, pinned or polling, is a host. It resumes the brief parts that
// it has rung, between its own turns. So a rung part runs on the first of these that applies (part.wake):
//
//  1. the thread of the host that has rung it, if the part is brief, and for a pinned host also if its average run is short;
//  2. the carrier, if the part is brief and the process is light;
//  3. a thread of its own.
//
// # Words
//
//	part      a function that Bell.Run runs as a coroutine; it owns that bell
//	park      give up the thread until the bell rings
//	leave     stop sharing a thread, until the part parks again
//	guest     a part that runs on the thread of a host
//	brief     the part's runs are short, or its long ones are rare (part.go)
//	light     the process needs less than one processor (load.go); the carrier runs parts only then
//	hold      wait without telling Go's scheduler, which keeps its monitor thread at its slowest pace
//
// # Invariants
//
//	I1  Nothing parks before Enable, so a program that embeds a server keeps Go's usual scheduling.
//	I2  A part leaves before it waits for anything but its bell, and when it has worked for leaveAfter. A part that
//	    fails to do so delays the others for stuckAfter: then a watchdog moves them to another thread.
//	I3  There is one carrier, and at most one goroutine runs a part.
//	I4  Parts run in the order in which their bells have rung, and events are fetched after pollEvery.
//	I5  An idle carrier holds no processor and has no timer of its own. The runtime's signal ends a hold, so a hold
//	    delays no garbage collection.
//	I6  Holds delay Go's timers and network deadlines by at most 18 ms, like a goroutine that computes. Package poller
//	    has the argument.
//	I7  A pinned part takes its CPU with it to another thread, and no other thread stays on that CPU (package cpus).
//
// # Sources
//
// iter.Pull; sysmon and retake in the runtime's proc.go, on which only speed depends; epoll(7), eventfd(2),
// timerfd_create(2). The measurements are in docs/decisions.
package park
