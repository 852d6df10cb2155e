// Package rawsock has the sockets of the load generator. They block, so a read or a write is one system call without
// Go's scheduler, and a Poller tells which of them can be read.
//
// # Failure
//
// On Windows, Available is false and the generator uses package net.
package rawsock
