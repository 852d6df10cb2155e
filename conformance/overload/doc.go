// Package overload runs three servers with too little CPU, memory or disk, and compares what they achieve with floors. Its
// tests have the build tag overload, and `make overload` runs them. They need Linux, permission to create cgroups of
// version 1 or 2, and for the rows disk and stall permission to mount a loop device.
//
// # Words
//
//	row     a load with its limits; the flag -rows chooses some
//	floor   the worst figure that passes
//	flood   publishers that send as fast as their windows let them, and repeat no message
//
// Unlike the other folders, this one asserts rates and durations. So it needs an idle machine with two cores.
//
// # Failure
//
// A miss fails its row, and the later rows still run. Cgroups and disk limits are removed also if the test is killed.
package overload
