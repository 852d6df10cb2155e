// Package backpressure slows down publishers that have no connection, such as a stream that republishes.
//
// The server slows a client by not reading its socket. A message of the server itself names a Sender instead. A full receiver
// takes the message, and adds itself to the sender's causes. The owner of the sender takes no new input while a cause lasts.
//
// # Ownership
//
// Any goroutine may call everything here. Nothing blocks.
//
// # Invariants
//
//	I1 A cause is a queue that drains whether or not any sender waits. A sender is never a cause: it passes its causes on. So a
//	   cycle of senders cannot deadlock.
//	I2 A report from another server hides the queue behind it, so it carries a distance, which grows with each server. A cycle of
//	   reports without a full queue therefore exceeds DistanceMax, and ends.
package backpressure
