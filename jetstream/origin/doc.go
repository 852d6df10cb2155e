// Package origin copies messages from another stream, for mirrors and sources. A Link
// connects one origin with the stream that copies it.
//
// # Words
//
// The origin is the stream that is copied. A mirror has one origin, and keeps its
// sequences, times and gaps. A stream with sources may have several origins, and gives
// their messages new sequences. The identity of an origin distinguishes it from a later
// stream of the same name.
//
//	resting ─▶ asking ─▶ following ◀─▶ holding: the stream has refused a copy, see hold.go
//	   ▲  time    │ refused,   │ a message is missing, silence, another window (window.go)
//	   └──────────┴─ no answer ┘
//
// The link requests a push consumer from the origin's API, which may be on another server,
// and copies the messages that the consumer delivers. The reply subject of each message
// contains its sequences.
//
// # Ownership
//
// A Link belongs to the shard of the stream that copies. It has no clock, goroutine or
// socket: callers pass the time in Unix nanoseconds, and a Port executes the link's
// decisions.
//
// # Invariants
//
//	I1 Messages are copied in the order of the origin, each once, and none is left out: a
//	   gap in the deliveries begins the link again behind the last copy.
//	I2 Requests are two seconds apart at least, however often the link fails. The exception is a gap or a
//	   missing leader: the link then asks at once, twice in a row and then every ten seconds at most. It also replaces a
//	   consumer that worked at once.
//	I3 An answer to flow control names only messages that were given to the Port.
//	I4 A source keeps its position under a new identity of its origin only if the origin still has
//	   the message that was copied last.
//	I5 A link does not keep its position if the origin says that it has gone back behind it, see rewind.go.
//	I6 A source leaves out a selected message only if it has copied it before, see package progress.
//
// # Sources
//
// Behaviour, names of consumers and the header Nats-Stream-Source: nats-server 2.15.3.
package origin
