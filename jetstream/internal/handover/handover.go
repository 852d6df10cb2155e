package handover

import (
	"time"

	"peregrine/jetstream/internal/host"
	"peregrine/raft"
)

// Stream is the part of host.Stream that a hand-over uses.
type Stream interface {
	host.Runner
	Leads() bool
	SetStandsBy(bool)
	AfterFlush(far bool, f func())
	ServeFirst([]host.Item)
}

// Replica is the local replica of the stream.
type Replica interface {
	Self() raft.ReplicaID
	// Now returns the shard's steady time, in nanoseconds.
	Now() int64
	// Term returns the term in which the replica leads, or 0.
	Term() raft.Term
	// Status and Transfer are those of raft.Replica, and Tell is that of engine.Group.
	Status() raft.Status
	Transfer(to raft.ReplicaID) error
	Tell(note []byte)
	// IsFar reports whether a replica is in another cluster.
	IsFar(raft.ReplicaID) bool
	// Resubscribe follows a change of Handover.StandsBy.
	Resubscribe()
	// SignalReady tells the leader of a term that its successor is ready. It returns nil after an error.
	SignalReady(raft.Term) (stop func())
	// WatchReady calls ready on the shard after that signal.
	WatchReady(term raft.Term, ready func()) (stop func())
	// RedirectPull tells the client of a pull request to ask again. It returns false if the consumer does not exist.
	RedirectPull(*host.Item) bool
}

// Handover has the hand-overs of one replica. It implements host.Overlap.
type Handover struct {
	stream  Stream
	replica Replica

	attempt   *attempt // as the leader; may be nil
	standby   *standby // as the successor; may be nil
	unflushed int      // hand-overs that have ended, and whose messages may still arrive
	endedAt   int64    // of the last of these
}

// copiesTimeout bounds the time in which a leader drops publishes after a hand-over. A flush can wait for minutes if a
// routed server without JetStream hangs.
const copiesTimeout = 4 * time.Second

// New returns a Handover with nothing in flight. It must not be copied after its first use.
func New(s Stream, r Replica) Handover { return Handover{stream: s, replica: r} }

// Active implements host.Overlap.
func (h *Handover) Active() bool { return h.attempt != nil || h.standby != nil || h.unflushed > 0 }

// Leaving reports whether the replica is handing its leadership over.
func (h *Handover) Leaving() bool { return h.attempt != nil }

// StandsBy reports whether the replica needs the subscriptions of a leader, also if it does not lead.
func (h *Handover) StandsBy() bool { return h.standby != nil && h.standby.state != awaitingFlush }

// End ends both sides of a hand-over on a replica that does not lead. Until the routes are flushed, the replica may
// still get messages that another server takes.
func (h *Handover) End() {
	a, s := h.attempt, h.standby
	if a == nil && s == nil {
		return
	}
	if a != nil {
		a.end()
	}
	if s != nil {
		s.end()
	}
	h.replica.Resubscribe()
	h.unflushed, h.endedAt = h.unflushed+1, h.replica.Now()
	h.stream.AfterFlush(a != nil && a.far || s != nil && s.far, h.flushed)
}

// expectsCopies reports whether a publish may be a late copy of one that another leader has stored without a note.
// A leader drops such a publish, as a crash would.
func (h *Handover) expectsCopies() bool {
	return h.unflushed > 0 && h.replica.Now()-h.endedAt < int64(copiesTimeout)
}

func (h *Handover) flushed() {
	h.unflushed--
	if h.standby != nil {
		h.standby.subscribe()
	}
}
