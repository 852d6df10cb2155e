// Package bench puts NATS servers under load and reports how they differ.
//
// # Words
//
//	scenario    one piece of work, such as "1 → 8 fan-out, 128 B"
//	run         one scenario on one fresh server: warm-up, measured part, settling
//	seat        A or B, one of the two servers compared
//	pair        one run in each seat, directly after one another
//	ratio       A/B within a pair; reports give the median and the extremes
//	delivery    one message arriving at one subscriber
//	stamp       publisher and message number at the front of a payload
//	flow        publishers and the deliveries they cause
//	window      the most bytes of deliveries under way
//	relay       a process that moves the same bytes and does nothing else
//	ceiling     what the generator reaches against the relay
//	real work   scenarios with large streams and a fixed amount of work (real_*.go)
//	phase       the measured part of such a scenario, without the filling
//	shared run  one run for several scenarios, which fill a server or wait only once
//
// # Way of a run
//
// A server is started on a free port, pinned if asked. The run opens its
// connections, warms up, and takes two snapshots: deliveries, the server's CPU
// and memory from /proc, the generator's own CPU. Then publishers stop, and the
// run waits until every delivery that is due has arrived: one that is missing,
// repeated or out of order fails the run. A and B take turns, pair by pair, so
// other load on the machine affects both. Chance decides which one begins a pair,
// each half of the time.
//
// In saturating scenarios only the window limits the publishers. It is far larger
// than any buffer of a server, and far smaller than the backlog at which a server
// drops a subscriber. Latency scenarios have a fixed rate: message i is due at
// start + i/rate, and its latency counts from that time even if it left later (no
// coordinated omission).
//
// Scenarios of real work use a client that parses every message. The generator keeps
// a model of each stream, and each payload begins with its own sequence, so every
// answer is compared with what was stored.
//
// # Ownership
//
// A connection's read side belongs to one reader thread, its write side to one
// publisher goroutine, or to the reader thread if there is none. Counters that
// cross are in flow. All other state of a run belongs to the goroutine that
// called runScenario.
//
// # Invariants
//
//	I1  at the end of a run, deliveries arrived = deliveries due
//	I2  from one publisher to one subscriber, stamps come in order
//	I3  no frame is allocated, formatted or copied per message, except in real work
//	I4  a run ends within a bounded time whatever the server does
//	I5  when Main returns, no process that it started is left, and no mount
//	I6  in real work, an answer that contradicts the model fails the run
//
// # Failure
//
// The first error ends a run and names its cause. If a server that the benchmark
// started has died, the error includes its last output. A scenario that cannot
// run on this machine is skipped with the reason; that is no failure.
//
// # Sources
//
// The NATS client protocol; proc(5) for stat, status, io and clear_refs; Gil Tene, "How NOT to
// Measure Latency", for intended send times.
package bench
