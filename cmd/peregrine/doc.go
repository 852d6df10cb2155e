// Command peregrine is a NATS server.
//
// # Words
//
//   - option: one entry of the table in options.go, with all its spellings. Those
//     that a file can set too have their meaning in package config.
//   - refused option: an option of nats-server for a part that does not exist here
//     yet. Using it ends the program with a message; none is ignored. The same holds
//     for keys of a configuration file.
//   - configuration in effect: the file, the options on top of it, and defaults
//     for the rest.
//   - command: a first argument such as bench, which makes the program do something
//     other than serve.
//
// # Ownership
//
// main reads options and file, opens the log and starts the server and its monitor.
// From then on the goroutine of main answers signals. It owns the configuration in
// effect, the monitor and the ports file, ends the server through Shutdown or
// LameDuck, and returns when Wait does. Signals that arrive while the server starts
// are answered at once, except for those that need a running server: they wait.
//
// On Windows, the controls of the service manager take the place of signals (service_windows.go).
//
// # Invariants
//
//   - I1 The option table is the only place that knows an option: parsing, help
//     and refusals read it.
//   - I2 The exit status is 0 after help, version, a wrong option (as with
//     nats-server), a sent signal, a valid file and every orderly stop. It is 1 if
//     the program cannot do what it was asked for, and 3 if --test_reload finds that
//     a restart is needed. A command that was called wrongly never ends with 0:
//     scripts and containers would take that for success. The usage of each command
//     lists its statuses.
//   - I3 What belongs to help, version and commands goes to standard output,
//     everything else to standard error.
//   - I4 A reload changes all of what differs or nothing: it is refused before
//     anything changed, in the reference's words.
//   - I5 Signals go to processes that run under this program's own name, never to
//     groups of processes, and not to commands.
//
// # Life
//
//	options ─▶ file ─▶ checks ─▶ log ─▶ banner ─▶ pid file, profiler, monitor
//	─▶ listener ─▶ ports file ─▶ signals … ─▶ clients closed ─▶ monitor closed
//	─▶ ports file removed ─▶ log flushed ─▶ status 0
//
// # Failure
//
// Before the log is open, errors are lines on standard error that start with
// "nats-server: ", the text that scripts look for. After that they are [FTL]
// lines. A ports file that cannot be written is an error in the log alone.
//
// # Sources
//
// The running nats-server 2.15.4: texts, statuses and files are compared with it
// by the tests in conformance/operator.
package main
