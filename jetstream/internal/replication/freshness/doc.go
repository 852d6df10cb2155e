// Package freshness decides when a replica may answer a direct get.
//
// A replica holds a direct get until it has applied all entries that it knows about, and has the writes that the get must
// see. A few entries that change only consumers do not count. So a get does not wait while the stream is not written.
//
//	get ─▶ entries to apply, a watermark ahead, or an election? ─ no ─▶ answer
//	             │ yes
//	             ▼
//	           held ─ applied ─▶ answer
//	             └─ too long ─▶ the follower leaves the queue group, and passes the get on
//
// A direct get shows each write that was acknowledged through the server of its client. Package watermarks says what such a
// get needs. A replica that has the needed sequence answers at once. Otherwise it asks its leader for the commit index
// (raft's ReadIndex), and one answer serves all gets that wait. A replica also asks if it has not heard recently from its
// leader, or from a quorum if it leads: the other servers may have a new leader by then.
//
// The stream's shard owns all state.
//
// # Thresholds
//
//   - A get can miss the newest writes of other connections. A replica holds gets after 450 ms without a heartbeat, which is before
//     the others elect a leader unless its connections have closed. The follower of a leader without a majority answers until that
//     leader steps down.
//   - A mirror with mirror_direct answers only for an origin in another cluster, domain or account, and only if it has no filter,
//     transform, start or lower limit, and nobody has removed messages from it.
//     It notices a removal when both are idle, unless messages expire. A mirror of another domain does not
//     answer for a local stream of the same name. The limits of an origin on nats-server are unknown, and do not count.
//   - After a start or an election, a follower answers no get while it has messages that have expired more than 500 ms ago.
//   - A follower passes a get on after 250 ms, and takes no more until it has caught up.
//   - During an election, gets wait for up to 2 s. After that, a follower that is cut off answers none. If its connections to the other
//     servers have closed by then, it assumes that those servers have stopped, and answers unless it is known to lack a write of its own
//     clients. Clients on leaf nodes or on servers without JetStream may then miss their own writes.
package freshness
