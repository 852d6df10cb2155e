// Package park runs the parts of a server on one thread while they have little work.
//
// Waking a thread costs more than a message. So loops, shards and the committer are coroutines, and one goroutine, the
// carrier, resumes those that have work. A switch between them needs neither the kernel nor Go's scheduler:
//
//	poller ─▶ loop ─ring─▶ shard ─ring─▶ committer ─▶ poller ─▶ committer ─ring─▶ shard ─ring─▶ loop ─▶ poller
//
// # Words
//
//	part      a function that Bell.Run runs as a coroutine; it owns that bell
//	park      return to the carrier until the bell rings
//	leave     keep the thread and start a new carrier; the part is then away until it parks again
//	light     the process needs less than one processor (load.go); parts park only then
//	hold      wait without telling Go's scheduler, which keeps its monitor thread at its slowest pace
//
// # Invariants
//
//	I1  Nothing parks before Enable, so a program that embeds a server keeps Go's usual scheduling.
//	I2  A part leaves before it waits for anything but its bell, and when it has worked for leaveAfter. A part that
//	    fails to do so delays the others for stuckAfter: then a watchdog makes it leave.
//	I3  There is one carrier, and at most one goroutine runs a part.
//	I4  Parts run in the order in which their bells have rung, and events are fetched after pollEvery.
//	I5  An idle carrier holds no processor and has no timer of its own. The runtime's signal ends a hold, so a hold
//	    delays no garbage collection.
//	I6  Holds delay Go's timers and network deadlines by at most 18 ms, like a goroutine that computes. Package poller
//	    has the argument.
//
// # Sources
//
// iter.Pull; sysmon and retake in the runtime's proc.go, on which only speed depends; epoll(7), eventfd(2),
// timerfd_create(2). The measurements are in docs/decisions.
package park
