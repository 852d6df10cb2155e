// Package clock gives a server two time sources that tolerate a wrong system clock.
//
// # Words
//
//	steady time   Unix nanoseconds that begin with the wall clock at the start, and follow the monotonic clock
//	wall time     the time of messages, and of all that is stored or shown
//	offset        a wall time minus the steady time; it changes only when a clock is set
//
// Timeouts use the steady time. The wall time is that of the server's own clock, unless most servers of the cluster
// agree on a time that is more than Tolerance away. So one wrong clock among three or more has no effect.
//
// # Ownership
//
// Any goroutine may use a Clock. One goroutine calls SetOthers. Each shard has its own Jumps.
package clock
