// Package system publishes the server's events in the system account, and answers the
// requests that arrive there.
//
// # Words
//
// An event tells operators that something happened, such as a connect. A request asks
// one server, or all of them, for a monitoring page or for an action. An envelope is the
// JSON around the data of an answer. A service of the system account is also available
// in other accounts, about those accounts themselves (services.go).
//
// # Ownership
//
// One goroutine, Account.Run, publishes events and small answers, so they leave in the
// order of their sequence numbers. Handlers of requests run on the goroutine of their
// delivery.HandlerQueue; each waits until one answer is delivered before it makes the
// next, so many requests use no more memory at a time than one.
//
// # Limits and what full means
//
//	events   OutboxSize may wait: further ones are dropped, and the log says so
//	answers  half of max_pending: the answer is an error instead
//
// # Sources
//
// Subjects, JSON and error texts of nats-server 2.15.
package system
