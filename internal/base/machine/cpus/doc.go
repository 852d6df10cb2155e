// Package cpus pins threads to CPUs, and chooses CPUs for the loops and shards of a server.
//
// # Words
//
// A CPU is what the kernel schedules on: one hardware thread. A core is a physical core with one or more CPUs. A node is a
// NUMA node. An owner is a loop for clients, a loop for links, or a shard.
//
// # Invariants
//
//	I1  While a CPU has a Binding, threads without one avoid that CPU, unless the process has no other. A thread that the runtime
//	    starts from a bound one inherits its CPU, and mostly loses it within milliseconds, at the latest within a second.
//	I2  A program that embeds a server makes no Binding, so its own threads keep their CPUs.
//
// # Failure
//
// If /sys does not describe a CPU, that CPU counts as a core of its own on node 0. Only Linux can pin.
// Without /proc, the other threads are not found, and may use pinned CPUs.
//
// # Sources
//
// Linux: sched_setaffinity(2), ABI/stable/sysfs-devices-system-cpu, ABI/stable/sysfs-devices-node.
package cpus
