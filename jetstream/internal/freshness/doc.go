// Package freshness decides when a replica may answer a direct get.
//
// A replica holds a direct get until it has applied all entries that it has heard of, and has what the get needs.
// A few entries that change only consumers do not count. So a get does not wait while the stream is not written.
//
//	get ─▶ entries to apply, a watermark ahead, or an election? ─ no ─▶ answer
//	             │ yes
//	             ▼
//	           held ─ applied ─▶ answer
//	             └─ too long ─▶ the follower leaves the queue group, and passes the get on
//
// A direct get shows each write that was acknowledged through the server of its client. Package written says what such a
// get needs. A replica that has the needed sequence answers at once. Otherwise it asks its leader for the commit index
// (raft's ReadIndex), and one answer serves all gets that wait. A replica also asks if it has not heard lately from its leader, or from a
// quorum if it leads: the other servers may have a new leader by then.
//
// The stream's shard owns all state.
package freshness
