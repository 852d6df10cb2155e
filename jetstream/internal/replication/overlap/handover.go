package overlap

import (
	"peregrine/jetstream/internal/shard/host"
	"peregrine/raft"
)

// Stream is the part of host.Stream that a hand-over uses.
type Stream interface {
	host.Runner
	Leads() bool
	SetStandsBy(bool)
	AfterFlush(far bool, f func())
	Fence(answered func()) uint64
	InterestSyncs() uint64
	ServeFirst([]host.Item)
	CountBacklog(bytes int64)
}

// Replica is the local replica of the stream.
type Replica interface {
	Self() raft.ReplicaID
	// Now returns the shard's steady time, in nanoseconds.
	Now() int64
	// Term returns the term in which the replica leads, or 0.
	Term() raft.Term
	// Status, Transfer and DeclineTransfer are those of raft.Replica, and Tell is that of engine.Group.
	Status() raft.Status
	Transfer(to raft.ReplicaID) error
	DeclineTransfer(bool)
	Tell(note []byte)
	// IsFar reports whether a replica is in another cluster.
	IsFar(raft.ReplicaID) bool
	// Resubscribe follows a change of Handover.StandsBy.
	Resubscribe()
	// AllUp reports whether no member of the cluster is down.
	AllUp() bool
	// HoldsLink is that of host.Shard.
	HoldsLink() bool
	// SignalReady tells the leader that its successor is ready. It returns nil after an error.
	SignalReady(Call) (stop func())
	// WatchReady calls changed on the shard when that signal begins or ends.
	WatchReady(_ Call, changed func(ready bool)) (stop func())
	// RedirectPull tells the client of a pull request to ask again. It returns false if the consumer does not exist.
	RedirectPull(*host.Item) bool
}

// A Call names one note "stand by", so that a late signal does not count for a later note.
type Call struct {
	Term   raft.Term
	Number uint64
}

// Handover has the hand-overs of one replica. It implements host.Overlap.
type Handover struct {
	stream  Stream
	replica Replica

	attempt  *attempt  // as the leader; may be nil
	calls    uint64    // counts the notes "stand by"
	calledIn raft.Term // of the last of these

	standby *standby    // as the successor; may be nil
	fence   uint64      // of the present or the next leadership; 0: none
	late    *lateCopies // may be nil

	unflushed    int // hand-overs that have ended, and whose messages may still arrive
	unflushedFar int // those of them between two clusters
}

// lateCopies has the notes of the former leader after the end of a standby, for the routes that were silent in its last flush.
type lateCopies struct {
	taken takenSet
	fence uint64 // all copies precede it
}

// New returns a Handover with nothing in flight.
func New(s Stream, r Replica) *Handover { return &Handover{stream: s, replica: r} }

// Active reports whether another server may have a copy of each message.
func (h *Handover) Active() bool { return h.attempt != nil || h.standby != nil || h.unflushed > 0 }

// Shares implements host.Overlap.
func (h *Handover) Shares(i *host.Item) bool {
	return h.Active() || precedes(i, h.fence) || h.late.covers(i)
}

// Successor returns the replica to which this one is handing its leadership over, or 0.
func (h *Handover) Successor() raft.ReplicaID {
	if h.attempt == nil {
		return 0
	}
	return h.attempt.to
}

// Transferring reports whether the leader must take no work, so that its successor can catch up.
func (h *Handover) Transferring() bool { return h.attempt != nil && h.attempt.state == transferring }

// StandsBy reports whether the replica needs the subscriptions of a leader, also if it does not lead.
func (h *Handover) StandsBy() bool { return h.standby != nil && h.standby.state != awaitingFlush }

// End ends both sides of a hand-over on a replica that does not serve as the leader. Until the routes are flushed, the replica may
// still get messages that another server takes.
func (h *Handover) End() {
	a := h.attempt
	s := h.standby
	h.late = nil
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
	far := (a != nil && a.far) || (s != nil && s.far)
	h.unflushed++
	if far {
		h.unflushedFar++
	}
	h.stream.AfterFlush(far, func() { h.flushed(far) })
}

func (h *Handover) flushed(far bool) {
	h.unflushed--
	if far {
		h.unflushedFar--
	}
	if h.standby != nil {
		h.standby.subscribe()
	}
}

// setFence precedes the subscriptions of a leadership (I1).
func (h *Handover) setFence() { h.fence = h.stream.Fence(nil) }

// precedes reports whether an item is a publish that was sent before a fence.
func precedes(i *host.Item, fence uint64) bool { return i.Kind == host.ItemPublish && i.Fence <= fence }

// covers reports whether the former leader may have taken an item. l may be nil.
func (l *lateCopies) covers(i *host.Item) bool {
	return l != nil && len(l.taken) > 0 && i.Fence != 0 && i.Fence <= l.fence
}

func (h *Handover) forget(l *lateCopies) {
	if h.late == l {
		h.late = nil
	}
}

// Intercept implements host.Overlap. It handles an item that two servers may have got.
func (h *Handover) Intercept(i *host.Item) bool {
	switch {
	case precedes(i, h.fence):
		return true
	case i.Kind == host.ItemCall || i.Kind == host.ItemDirect || i.Kind == host.ItemSource:
		return false
	case h.StandsBy():
		return h.standby.intercept(i)
	case h.unflushed > 0 && !h.stream.Leads():
		return true
	case h.unflushedFar > 0 && i.Kind == host.ItemPublish: // fences cover only routes
		return true
	}
	return h.late.covers(i) && h.late.taken.remove(fingerprint(i))
}
