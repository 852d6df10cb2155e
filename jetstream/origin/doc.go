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
//	I1 Messages are copied in the order of the origin, each once, and none is left out: a gap in the deliveries restarts the
//	   link after the last copied message.
//	I2 Requests are at least two seconds apart, however often the link fails. The exception is a gap or a missing leader: the link then asks
//	   at once, twice in a row and then every ten seconds at most. It also immediately replaces a consumer that was working.
//	I3 A flow control response names only messages that were given to the Port.
//	I4 A source keeps its position under a new identity of its origin only if the origin still has
//	   the message that was copied last.
//	I5 A link gives up its position if the origin reports that it has been rewound to an earlier one; see rewind.go.
//	I6 A source leaves out a selected message only if it has copied it before, see package progress.
//
// # Updates and their limits
//
//   - The consumer_limits of an origin do not apply to the consumers that copies create, but do apply to a consumer that a source names.
//   - An opt_start_seq lapses if the origin is created again or goes back before it: the source copies all new messages.
//   - An added source copies again what an earlier update's source has copied through a consumer that it named. An update may repeat
//     the last copies before a crash, if the source has copied nothing since. A source remembers 96 KiB of earlier filters.
//   - After a change of its filter or start, a source has a consumer with another name. The old one is deleted only when the new one
//     exists. A work queue then removes the jobs that the old consumer has delivered and the stream has stored, even if their
//     acknowledgement was lost. They stay if a reconnection has reset that consumer, and the link has failed again before it repeated them.
//   - An origin names the consumers that a restored stream has created since its backup. The stream has one deleted if it has a
//     domain, and one of its sources selects all subjects of that consumer.
//   - For a copy, max_msg_size and the limit of 64 KiB for headers do not count the headers that servers add. A stream that listens to
//     republished messages cannot tell them from those of clients, and counts all their headers.
//   - With a filter, a copy reports as a gap what an origin with limits retention has removed from its front while the copy was away,
//     and what any other origin on Peregrine has removed while the copy had no consumer there.
//
// # Sources
//
// Behaviour, names of consumers and the header Nats-Stream-Source: nats-server 2.15.4.
package origin
