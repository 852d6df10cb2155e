// Package delays records how long publishes and API requests take, and why some of them were slow.
//
// # Words
//
//	stage  a part of the time of a publish: queue, fsync or quorum
//	stall  a time in which the process did not run; a timer that fires late reveals it
//	tick   one such timer, see Recorder.Sleep
//	delay  a publish that took Slow or longer, with the cause that its shard suspects
//
// A stall makes every stage look slow. So a delay waits for the next tick, and becomes an event only if no stall explains it.
//
//	shards ─ Record ─▶ histograms ─ every 10 s ─▶ history
//	       ─ Report ─▶ delays ─┐
//	timers ──────────▶ stalls ─┴─ tick ─▶ events, log
//
// # Ownership
//
// One goroutine calls Recorder.Sleep. Any goroutine may call the other methods. A nil Recorder records nothing.
//
// # Invariants
//
//	I1 Ticks take a small share of the CPU time of the process, or there are ten a second. A process without traffic and without
//	   work has one tick in each call of Sleep.
//	I2 The events and the history have a fixed limit, and take no memory while nothing happens.
//	I3 The log counts each delay within a minute. A cause has one line a minute, and one for each doubling of its delay.
package delays
