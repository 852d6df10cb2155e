// Package raft runs thousands of raft groups on one goroutine. It knows nothing about streams. go.etcd.io/raft/v3 provides
// consensus; this package adds timers, liveness, storage, membership changes and the wire format. It has no goroutine,
// clock or I/O, so a run is reproducible from its seed.
//
// # Words
//
//	replica     this server's copy of a group
//	machine     the state that a replica keeps equal to the others, such as a stream with its consumers
//	generation  distinguishes a replica from earlier ones of its group on the same server
//	ahead       the machine holds its own proposals, and they are not known to be committed
//	reload      rebuilding a machine from its checkpoint and the log, because proposals were overwritten
//	tail        the newest entries of the log, which a replica has in memory; the library reads nothing else
//	busy        a leader with something to resend or to wait for; only busy leaders are ticked
//	up          a peer that hears this server and is heard by it, while neither is stuck
//
// # Ownership
//
// Each engine shard owns one Shard with its replicas. One other goroutine owns the server's Liveness.
//
//	                ┌─ IsHeartbeat ─▶ Liveness ── PeerState ─┐
//	link ─▶ frame ──┤                                        ▼
//	                └─ Unpack ─────── Message ────────────▶ Shard ─▶ Machine
//	                                                  Synced ▲ │ └─▶ Transport
//	                                                         │ ▼
//	                                                     commit log
//
// A turn of a shard calls SetPeer, Receive, Synced and SetFull for all pending events, then lets the leading machines work,
// and then calls Step. Step must also run while the log is full, and at the deadline that its last call returned.
//
// state.go has the states of a replica, and the cause of each transition.
//
// # Attaching a machine
//
// Creation. Shard.Found creates a replica of a new group, and Shard.Join one of an existing group. The Spec has a Log,
// which is one owner in the commit log. After a restart, NewRecovery gets the stored Checkpoint.Data, Recovery.Record
// gets the owner's records, and Shard.Recover opens the replica. A machine in memory keeps its records and its
// checkpoint in memory, too, and sets Spec.OnlyInStart.
//
// Leading. Between Machine.Lead and Machine.Follow, a turn looks like this:
//
//	if err := r.MayPropose(); err != nil {
//		return err // ErrBusy: wait for Machine.Proceed
//	}
//	records, output := work()          // changes the state at once
//	if len(records) > 0 {
//		if _, err := r.Propose(records); err != nil {
//			return err // Follow and Reload come next
//		}
//	}
//	hold(output, r.Tip())              // until Machine.Release; dropped by Machine.Follow
//
// An answer without an entry also waits for Replica.Confirm if it must be linearizable, unless it has a Witness. A turn that exceeds
// EntryBytesMax proposes a run of entries. A new leader may truncate that run, so a follower applies only complete runs, drops an open run
// when Entry.Term changes, and begins no checkpoint within a run. Replica.ProposeLazily lets an entry share the frame and the fsyncs of the
// next one, and Replica.MarkUnread saves the frames that announce its commit.
//
// Following. Machine.Apply gets each committed entry once, in order. A former leader does not get its own entries again.
// If they were overwritten, it gets Machine.Reload.
//
// Checkpoints. Replica.BeginCheckpoint fixes the index, and the machine captures its state. Machine.Checkpoint follows
// when that index is committed. The machine stores its state with Checkpoint.Data, and then frees the log. To free the
// log without a quorum, a machine that is ahead calls Replica.Reload first.
//
// Snapshots. The machines move the state themselves:
//
//	leader     SendSnapshot ─▶ BeginCheckpoint ─▶ Checkpoint ─▶ Offer ─▶ send state and offer ─▶ SnapshotSent
//	receiver   keep the state aside ─▶ Restore ─▶ store state and checkpoint at once ─▶ Restored
//
// Members. The meta group chooses the voters, and the leader passes them to Replica.SetVoters in Lead and after each
// change. A replica's files may be deleted when Status.Settled is true for a voter set without that replica.
// Replica.Transfer transfers leadership, and succession.go explains why no timeout gives it to a third replica.
//
// # Invariants
//
//	I1 Vote requests, votes and append responses are sent only after all earlier records of their replica are fsynced. A
//	   snapshot response is sent only after Restored.
//	I2 Release names only entries that the current leadership has committed.
//	I3 A machine holds the committed entries up to one index, followed by nothing but its own proposals of one term.
//	I4 A checkpoint is at a committed index, and replaces all records of its replica so far.
//	I5 A replica that detects that it has lost state never sends a message again, even after a restart.
//	I6 An idle group causes no tick, allocation, record or frame of its own, and keeps no entry in memory.
//
// Every build asserts I1 to I5, and builds tagged invariants assert the memory of I6 (assertions.go). TestIdleGroupsCostNothing counts
// the other costs.
//
// # Liveness
//
// Followers are never ticked. A follower forgets its leader when the leader's server goes down or restarts, and when the leader resigns or
// asks for votes. It then campaigns after a random delay of up to one heartbeat, if a quorum is up. The delay doubles with each attempt, up
// to 16 heartbeats. A shard admits few campaigns at a time, see campaign_slots.go. A leader is ticked while a reachable member lags or its
// quorum is down. It steps down after 10 ticks without a quorum whose servers are up, and never because members answer late. The slow
// exchange repairs lost wake-ups: each shard announces the term and commit index of 1,024 replicas a second. Heartbeats measure the round
// trip to each peer. The tolerated silence, the campaign delays and the tick interval grow with the round-trip time.
//
// # Lost state
//
//	wiped disk                      The new directory has another ServerID, and so other replica ids.
//	directory from a backup         Peers remember its start counter and log position: Liveness.Err.
//	damaged log                     A gap in the serial numbers, or Recovery.Damage after the last record.
//	restart of a replica in memory  Spec.OnlyInStart.
//	backup that no peer has refused A replica with the forgotten entries stops: ErrDiverged.
//	anything else                   The leader's commit index is beyond the log: Machine.Stopped.
//
// The remedy is always a new generation that joins and replaces the old one. A peer that has never seen the later
// state of a restored directory cannot refuse it. If the lost voters leave no quorum, the group needs the votes of all
// living replicas: see Replica.SetLiving and rescue.go.
//
// # Limits and what full means
//
//	unapplied entries   MayPropose returns ErrBusy; a follower drops appends, which the leader resends when it has room
//	the log is full     the same
//	the disk is full    a follower declines entries that make its machine grow, see room.go
//	the tails           the largest ones are cut, and members that lag get snapshots; but see slow_disk.go
//	entries to recover  replicas record their progress, see replay_memory.go
//	many busy groups    ticks are slower by one heartbeat for each 512 groups of a shard that wait
//	a silent follower   the time between its beats grows, up to 16 ticks
//	many campaigns      64 of a shard are under way, and the others wait; Options.First never waits
//	a lane is full      the frame is lost, and the leader resends it after a tick
//	a shard's queue     it keeps the head of an append, and the leader resends the entries, see trimmed.go
//	a panic             of the library stops only its replica
//
// # Formats
//
// wire.go has the frames, and record.go the records and checkpoints. Both have version 1.
//
// # Sources
//
// The documentation of go.etcd.io/raft/v3 3.7, above all on asynchronous storage writes and ForgetLeader.
package raft
