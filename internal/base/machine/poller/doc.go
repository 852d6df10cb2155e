// Package poller waits for the events of the carrier of package park: readable descriptors, an alarm and a bell.
// It works only on Linux.
//
// # Sources
//
// epoll(7), eventfd(2), timerfd_create(2).
package poller

// An event has the key that Add was given, or one of these.
const (
	KeyWake = -1 - iota
	KeyAlarm
)
