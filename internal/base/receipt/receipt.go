package receipt

// Receipt belongs to the message that a loop is delivering. It is borrowed like that message.
type Receipt interface {
	// Take returns the share of a stream.
	Take(account, stream string) Share
	// Resends reports whether the publisher sends the message again if a share in that account fails. Otherwise a failure is a
	// loss, so the receiver should keep trying for as long as it has room.
	Resends(account string) bool
}

// Share is the duty of one receiver to report what became of a message. The nil Share is valid, and nobody waits for it.
type Share func(outcome Outcome, reason string)

// Settle reports the outcome. reason is for the log. Any goroutine may call Settle; it never waits, and only the first call counts.
func (s Share) Settle(outcome Outcome, reason string) {
	if s != nil {
		s(outcome, reason)
	}
}

// Outcome is what became of a message at one receiver.
type Outcome uint8

const (
	// Stored means that the message is as safe as after a PubAck. A duplicate counts as stored.
	Stored Outcome = iota
	// Refused means that the rules or limits of the receiver exclude the message, so a retry would not help.
	Refused
	// Failed means that the receiver is unavailable or overloaded, or that the outcome is unknown.
	Failed
)

// DeniedByRoute is the reason if the message may not take the route to the stream's leader.
const DeniedByRoute = "the permissions of a route deny the subject"
