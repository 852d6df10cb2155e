package host

import (
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/output"
	"peregrine/jetstream/store"
)

// Replica gives a turn the replication state of a clustered stream. The shard calls all interfaces in this file.
type Replica interface {
	// Admit reports whether a task of a grouped stream may begin.
	Admit() bool
	// Uncommitted returns the number of a leader's records that wait for their commit. A turn follows a commit if the stream has a backlog.
	Uncommitted() int
	// Follows reports whether the replica is a working follower.
	Follows() bool
	// Closed reports whether the replica has ended.
	Closed() bool
	// Exists reports whether the cluster still has the stream.
	Exists() bool
	// OnlyLeader reports whether the replica leads and reaches a majority, so that no other one has taken over.
	OnlyLeader() bool
	// ReadMark returns the mark for which the answer to a direct get waits.
	ReadMark() output.Mark
	// AwaitRepair calls retry as a task when the read of a damaged message may work.
	AwaitRepair(seq store.Seq, retry func())
	// CompleteOptions adds the replica's parts to the options of a new leader.
	CompleteOptions(*leader.Options)
	// Failover returns what a new leader knows about the deliveries of a failed one, or nil.
	Failover() *leader.Failover
}

// Overlap is the phase of a hand-over in which two servers get each message. Items are borrowed.
type Overlap interface {
	// Shares reports whether another server may have a copy of the item.
	Shares(*Item) bool
	// Note is called before these items are processed.
	Note([]Item)
	// Intercept returns false if the item takes the normal path.
	Intercept(*Item) bool
}

// GetGuard keeps a replica from answering direct gets from stale state. Items are borrowed.
type GetGuard interface {
	// Readable reports whether a follower answers direct gets.
	Readable() bool
	// StillReadable is Readable for loops that share the shard. Like Fresh and Witnessed, it may run on several at the same time.
	StillReadable() bool
	// Fresh reports whether a get that arrives now can be answered at once.
	Fresh(*port.Incoming) bool
	// Hold keeps a get that cannot be decided yet. Otherwise it returns false, and may set Item.Declined.
	Hold(*Item) bool
	// PassOn sends a get to another replica. It returns false if there may be none.
	PassOn(*Item) bool
	// Witnessed reports whether a strong get carries proof that this replica was the leader when the get began.
	Witnessed(header []byte, own bool) bool
}

// Join makes a new stream clustered. It must be called before any other goroutine can see the stream.
func (st *Stream) Join(r Replica, o Overlap, g GetGuard) {
	st.replica = r
	st.overlap = o
	st.guard = g
	st.BeginEpoch(nil) // refusals need not wait while the stream has no store
}

// Replica returns the first argument of Join, or nil. Any goroutine may call it.
func (st *Stream) Replica() Replica { return st.replica }

// An Epoch is a period in which a stream keeps its role and its content is not replaced. Asynchronous work records its
// epoch, and is discarded in any other epoch.
type Epoch uint64

// Epoch returns the current epoch.
func (st *Stream) Epoch() Epoch { return st.epoch }

// BeginEpoch ends the current epoch. The output of the next one waits behind barrier; with nil it does not wait.
func (st *Stream) BeginEpoch(barrier *output.Barrier) {
	st.epoch++
	st.out = new(st.shard.output.Queue(barrier))
}

// SwitchBarrier makes further output of the current epoch wait behind another barrier.
func (st *Stream) SwitchBarrier(barrier *output.Barrier) { *st.out = st.shard.output.Queue(barrier) }

// SetGrouped says whether the stream is a group or is becoming one. Its tasks then need Replica.Admit.
func (st *Stream) SetGrouped(grouped bool) { st.grouped = grouped }

// SetReplicated tells the loops that the stream is a group.
func (st *Stream) SetReplicated() { st.replicated.Store(true) }

// Replicated reports whether SetReplicated was called. Any goroutine may call it.
func (st *Stream) Replicated() bool { return st.replicated.Load() }

// SetLeads sets the result of Leads.
func (st *Stream) SetLeads(leads bool) { st.leads.Store(leads) }

// SetStandsBy sets the result of StandsBy.
func (st *Stream) SetStandsBy(standsBy bool) { st.standsBy.Store(standsBy) }

// Demote ends the leader, if there is one. Its last messages to clients wait for no commit.
func (st *Stream) Demote() {
	if st.Led() {
		if st.pullsPassed {
			st.leader.DropPulls()
		}
		st.leader.Demote(new(st.shard.output.Queue(nil)))
		st.unlist()
	}
}

// DeleteLeader ends the leader of a deleted stream, if there is one. With atOnce, its last messages wait for no commit.
func (st *Stream) DeleteLeader(atOnce bool) {
	switch {
	case !st.Led():
		return
	case atOnce:
		st.leader.DeleteThrough(new(st.shard.output.Queue(nil)))
	default:
		st.leader.Delete()
	}
	st.unlist()
}

// AnswerAfterLocalLog makes the answer to the current request wait for the local log. Other output of the stream does not.
func (st *Stream) AnswerAfterLocalLog() {
	if c := st.answering; c != nil {
		c.AnswerThrough(new(st.shard.output.Queue(st.shard.output.Local())))
	}
}

// AfterFlush runs f as a task when all routed servers know the stream's subscriptions, and the stream has received the
// messages that they sent earlier. If far is set, that holds for the servers of other clusters, too.
func (st *Stream) AfterFlush(far bool, f func()) {
	st.flushRoutes(far, func() { st.Submit(f) })
}

// flushRoutes is AfterFlush for a function that is not a task.
func (st *Stream) flushRoutes(far bool, f func()) {
	afterItems := func() { st.afterItems(f) }
	flushed := func() { st.shard.Post(afterItems) }
	if namespace, ok := st.handle.Account.Namespace.(port.GatewayNamespace); ok && far {
		namespace.FlushAway(flushed)
	} else if namespace, ok := st.handle.Account.Namespace.(port.RoutedNamespace); ok {
		namespace.Flush(flushed)
	} else {
		flushed()
	}
}

// ServeAsFollower prepares the stream for answering direct gets from its current store.
func (st *Stream) ServeAsFollower() {
	st.queries = &st.asset.Messages.Queries
	st.allowPauses()
}
