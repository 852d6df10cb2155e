// Package forward forwards an API request from the client's server to the leader that decides it, and brings the answer
// back. Only the server of the client publishes an answer.
//
// # Words
//
//	requester  the server that has taken the request from its client
//	queue      the pending requests of one requester and one account: for one stream, for the meta leader, or for lists
//	window     the requests of a queue that are sent, and whose answers have not reached the client's connection
//
// # Ownership
//
// A Router is a step function with a mailbox. Any goroutine may call its exported methods, except for Step.
//
//	requester   Take ─▶ queue ─▶ window ─▶ frame ──┐          ┌─▶ wait for view and interest ─▶ client
//	leader                     Local.Serve ◀───────┘─▶ frame ─┘
//
// A request for a leader on the requester takes the same path, without the frames.
//
// # Invariants
//
//	I1 Each request gets exactly one answer, unless its endpoint is mute or the requester stops.
//	I2 A request with an effect is sent again only after the answer that nothing was done, or if it is idempotent: see repeat.go.
//	I3 "Not found" and "offline" are returned only when the view contains everything that the meta leader had decided, and
//	   "not found" only when no request of the requester may still create the stream.
//	I4 The answer to a change of the streams is sent when the requester knows the change and the stream's subscriptions. So
//	   the next request or message of the client finds the stream. This wait lasts at most settleTime.
//	I5 The requests of a queue are sent in order. No queue waits for another one.
//
// # Failure
//
//	no leader for leaderTime                     10008
//	a queue gets no answer for answerTime        10008; as long as answers come, its requests wait for their turn
//	a consumer of a later version                a stopped replica answers, at once if all replicas are stopped
//	all replicas of the stream are down           10118, or 10119 for a request about a consumer
//	the leadership ends before the answer        reads and idempotent requests are sent again, others get 10008
//	a leader gives no part of a list             the list names its streams as missing
//	too many pending requests                    their clients are not read
//	too many answers for a peer that is slow     the requester treats these like the end of a leadership
//
// # Format
//
// Frames travel on peers.LaneRequests. A message is cut into pieces, which follow each other without a gap.
//
//	frame     peers.PartForward | version 1 | size of the message u32 | offset of the piece u32 | piece
//	message   kind u8 | outcome u8 | id u64 | revision u64 | account | subject | client | header | body | clusters | [number u64]
//
// Numbers are little-endian. Each of the six fields from account on begins with its size as u32. Spaces separate the names of clusters.
// Further bytes are ignored, and so are messages of an unknown kind.
//
// # Changes of streams
//
// A create or update is answered when all routed servers know the subjects; a server that hangs delays that by up to a second. If the
// meta leader changes during a create, update or delete, the client's server repeats the request, with one effect and one advisory.
// An advisory can be lost or repeated if its sender fails at that moment, and is lost if the change takes
// over a minute to reach the stream's leader.
package forward
