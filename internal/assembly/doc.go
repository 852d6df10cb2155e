// Package assembly makes the parts of a server out of a configuration: the options of
// packages server, monitor and logging, and what the monitor shows of the server.
//
// Package config knows the keys of a file and nothing of the server; package server knows
// nothing of files. This package is between them, for the program and for Go programs that
// start a server within themselves.
package assembly
