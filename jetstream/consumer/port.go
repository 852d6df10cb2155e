package consumer

import (
	"peregrine/internal/base/tracking"
	"peregrine/jetstream/store"
)

// A Port executes the decisions of a consumer. It is called on the consumer's
// goroutine and must not call the consumer. All arguments are borrowed until
// the call returns, except strings, which never change.
type Port interface {
	// Deliver sends a message.
	Deliver(d *Delivery)
	// Tell sends a status message.
	Tell(s *Status)
	// Confirm sends an empty message as soon as the consumer's changes so far
	// are durable. tag is the Tag of the Ack.
	Confirm(to string, tag int)
	// Settled reports that the consumer no longer needs a message.
	Settled(seq store.Seq)
	// Advise publishes an advisory.
	Advise(a *Advisory)
	// Fetch reads messages from disk. Consumer.Fetched receives them in this order. views is borrowed. There is one read at
	// a time. With own, the messages stay valid for ever. Otherwise they do until the second next read without own.
	Fetch(views []store.View, own bool)
	// Listening reports whether a message to this subject would reach a
	// subscriber.
	Listening(subject string) bool
	// NewID returns a new unique identifier.
	NewID() string
}

// A Delivery is a message for a client.
type Delivery struct {
	To          string // the reply subject of a request, or the deliver subject
	Tag         int    // the Tag of the request, or of Interest
	Message     *store.Message
	Ack         []byte // the reply subject for acknowledgements
	Count       uint32 // number of deliveries of this message, including this one
	HeadersOnly bool
	// Pinned adds the header with the pin's id, which may be empty.
	Pinned bool
	Pin    string
	// Tracker receives the result of the delivery. It is nil without a TrackingPort.
	Tracker *tracking.Tracker
}

// A Status is a message without payload. Its header begins with a code and a text.
type Status struct {
	To    string
	Tag   int // as in Delivery
	Code  int
	Text  string
	Reply string

	// Ended adds the numbers of messages and bytes that a request has not
	// received.
	Ended                         bool
	PendingMessages, PendingBytes int

	// Placed adds the sequences of the last delivery.
	Placed  bool
	Last    store.Position
	Stalled string // the flow control request that has no response yet
}

// Event is the subject of an Advisory.
type Event uint8

const (
	Sampled        Event = iota // an acknowledgement was measured
	MaxDeliveries               // a message has reached MaxDeliver
	Refused                     // a message was refused with a NAK
	Terminated                  // a message will not be delivered again
	Resumed                     // a pause is over
	Pinned                      // a client was pinned
	Unpinned                    // the pin has ended
	Ended                       // the consumer was unused for too long; the port must delete it
	DeferredLimit               // as many keys as MaxAckPending have deferred messages
	DeadLetterLost              // a message has ended without an acknowledgement and without its dead letter
)

// An Advisory is an event with its details.
type Advisory struct {
	Event      Event
	Stream     store.Seq
	Delivery   store.DeliverySeq
	Deliveries uint32
	AckTime    int64  // nanoseconds from delivery to acknowledgement
	Reason     string // for Terminated, Unpinned and DeadLetterLost
	Group, Pin string
}
