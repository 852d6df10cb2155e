// Command wide compares Peregrine and nats-server over hundreds of everyday operations, through stock clients: their CPU time and memory,
// or with -latency how long a bystander waits meanwhile. It prints a Markdown report and draws one SVG chart. It needs Linux, starts its
// own servers on loopback, and removes their data.
//
// `make bench-wide ARGS=-h` lists the flags. The exit code is 1 if a workload has failed.
//
// # Words
//
//	workload    a scripted use of fresh servers, with a usual size n that -scale multiplies
//	run         one workload, at one size, on one binary
//	phase       a measured part of a run; it is one row of the report
//	bystander   a client that repeats one small operation during a phase; its kind says which
//	variant     a server binary with its flags
//	limit       the latency of the same bystander on a second, idle server: the cost of sharing the machine, which no server can avoid
//
// # Failure
//
// A workload reads like a script: check, must and expect end it with a panic, which attempt turns into the error of the run.
package main
