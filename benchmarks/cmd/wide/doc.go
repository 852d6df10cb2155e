// Command wide compares the CPU time of Peregrine and nats-server over hundreds of everyday operations, through stock clients. It prints a
// Markdown report and draws all ratios in one SVG chart. It needs Linux, starts its own servers on loopback, and removes their data.
//
// `make bench-wide ARGS=-h` lists the flags. The exit code is 1 if a workload has failed.
//
// # Words
//
//	workload    a scripted use of fresh servers, with a usual size n that -scale multiplies
//	run         one workload, at one size, on one binary
//	phase       a measured part of a run; it is one row of the report
//	bystander   a client that only sends PINGs and small publishes during a phase, to find stalls
//
// # Failure
//
// A workload reads like a script: check, must and expect end it with a panic, which attempt turns into the error of the run.
package main
