// Package storebench compares the storage engine with the speed of its disk, and
// with the figures that the engine must reach. Selftest is the short form for operators: it
// measures fsync, and then what publishers get from a server on that disk.
//
// # Words
//
// A line is one figure with its target. A bare figure is the disk's own, measured
// without the engine in the same run, beside the line that is compared with it. The
// window is the number of messages that are appended but not durable yet. Cold
// means that the page cache has no part of the files.
//
// # How
//
// Appends and reads run as an application on a shard of a real engine, in this
// process, so CPU time includes making the messages. Where a line is a ratio to the
// disk, both are measured in turns of equal work and medians are compared. For the
// restart, a child process fills a directory and is killed. The directory is then
// opened twice: first as the kill left it, and again after a clean stop.
package storebench
