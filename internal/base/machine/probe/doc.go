// Package probe has the calls with which the benchmarks measure and place processes and disks.
//
// # Failure
//
// Most figures come from Linux. On other systems, a function returns an error that says so, or does nothing.
//
// # Sources
//
// proc(5), clock_getcpuclockid(3), sched_setaffinity(2), posix_fadvise(2).
package probe
