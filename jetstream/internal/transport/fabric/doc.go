// Package fabric connects each component (part) of a server to its counterpart on the peers. It routes raft frames to the
// shards of their groups, exchanges heartbeats, and routes every other frame to the part that the frame names.
//
//	                           ┌─ heartbeats ─▶ raft.Liveness ─ peer is up or down ─┐
//	peers.Network ─▶ Fabric ───┼─ messages of raft ─────────────────────────────────┴─▶ Shard ─▶ raft.Shard
//	                           └─ other parts ─▶ the peers.Handler of that part
//
// # Ownership
//
// Any goroutine may call a Fabric. It has no goroutine of its own: frames arrive on the loops of their connections,
// and heartbeats leave from a timer. Its locks are held for a copy or for one step of raft.Liveness. A Shard belongs to
// the engine's shard with the same index. That index also chooses the connection for its entries.
//
// # Limits and what full means
//
// The fabric accepts every raft frame, so a full shard never blocks another one. The inboxes of all shards share three
// pools of the budget. The meta group has an inbox of its own, which follows the same rules as the pool for entries.
//
//	memory.Entries      messages use the next pool, and large ones are trimmed, see raft.Shard.ReceiveTrimmed
//	memory.SmallEntries messages are dropped
//	memory.Votes        messages of the control lane are dropped
//	one step            512 messages or 4 MiB from each inbox, so votes and beats never wait behind entries
//	a shard or its disk makes no progress for 5 s   the server counts as down for its peers, and they for it
package fabric
