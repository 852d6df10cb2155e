// Package tracking tells the sender of messages which of them an event loop has passed to a subscriber.
//
// A sender attaches one Tracker to a sequence of messages for one subject, and sends them all through one loop. The loop
// counts them until one finds no subscriber. It then marks the tracker as failed, and discards the tracker's later messages.
// A link to another server counts as a subscriber, and that server tells the rest in a Report.
//
// # Invariants
//
//	I1 The messages of a tracker that have reached a subscriber are a prefix of those that were sent.
//	I2 The count of a failed tracker is final, so the sender can take back the other messages without waiting for the loop.
//
// # Ownership
//
// The loop writes a Tracker, and the sender reads it. No method blocks or allocates. A successful delivery wakes the
// sender only on request.
package tracking
