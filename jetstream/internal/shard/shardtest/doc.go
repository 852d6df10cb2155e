// Package shardtest runs a real shard in a scripted test: the engine on a disk in memory, package host and the leaders.
// The test's goroutine runs all of it in virtual time. Only tests import this package.
//
// The test causes an event, and then names the effects that it expects, as with package scripted. These are effects:
//
//	inbox: ack 1                  a message for a subject, see summary for the forms
//	warning: …, error: …          a line of the log
//	room                          clients that had to wait are read again
//
// The test can block log fsyncs, message reads and the loops, to see what waits for them.
package shardtest
