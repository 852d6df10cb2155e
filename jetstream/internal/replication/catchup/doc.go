// Package catchup moves snapshots from leaders to replicas that need entries which the leader has dropped. The engine reads
// and installs the bytes of a snapshot. This package decides when they are sent, and how fast.
//
//	leader                                   receiver
//	Send ───────────── ask ────────────────▶ waits for a slot, then engine.Group.TakeSnapshot
//	OpenSnapshot ◀──── ready (last sequence) ┘
//	Next ───────────── piece … ────────────▶ Write
//	     ◀──────────── taken … ───────────── when the store and the disk have kept up
//	SnapshotSent ◀──── done ──────────────── when the snapshot is durable
//
// The leader may send cancel at any time, and the receiver may send refuse. The engine keeps the messages of a transfer
// that ends early, so the next ready names a later sequence.
//
// # Ownership
//
// A transfer belongs to the shard of its group on both servers. Loops only add frames and events to the inbox of that
// shard. Transfers continue while the commit log is full.
//
// # Invariants
//
//	I1 Raft is notified of success only after the receiver has made the snapshot durable.
//	I2 Each Send ends with SnapshotSent, unless a later Send for the same replica replaces it.
//	I3 A snapshot install gets the bytes of one snapshot, in order and without a gap.
//	I4 A leader of an older term neither begins nor ends a snapshot install.
//
// # Limits and what full means
//
//	installs of a shard       2 large and 32 small ones, or fewer in little memory: further leaders wait in order; the meta
//	                          group never waits
//	unacknowledged bytes      0.5 to 16 MiB of one transfer, by its round trip: no more is sent
//	including read-ahead      2 MiB more, and a shard's share of max_outstanding_catchup: no more is read
//	the lane                  frames wait until it has room
//	inbox of a shard          16 MiB: the lane is not read
//	the receiver's disk       it refuses messages that do not fit, and the leader asks again each second
//	a minute of silence       the transfer fails
//	the peer is down          the transfer fails after 10 s of silence, or when the connection closes
//
// Raft is notified of a failure after a backoff that doubles from 100 ms to 12.8 s, and then requests another snapshot.
//
// # Format
//
// See message. All frames use the lane for snapshots.
//
// # Saved progress
//
// A server saves its progress after about 16 MiB or a second. It starts over only if the copy is damaged, its disk fills,
// the stream gets other replicas, or a restart empties an in-memory stream.
package catchup
