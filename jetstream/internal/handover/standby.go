package handover

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	"peregrine/internal/base/invariant"
	"peregrine/jetstream/internal/host"
	"peregrine/jetstream/internal/notes"
	"peregrine/jetstream/internal/timers"
	"peregrine/raft"
)

// standby is a hand-over on the successor. It lasts until no copy of a message that the former
// leader has taken can arrive any more.
type standby struct {
	*Handover
	state      standbyState
	from       raft.ReplicaID // the leader that hands over
	fromTerm   raft.Term
	far        bool   // that leader is in another cluster
	reelected  bool   // that leader has led again in a later term
	stopSignal func() // set in the state ready

	taken     map[uint64]int // counts the fingerprints from the leader whose messages have not arrived here
	held      []heldItem     // messages that the leader has not taken so far
	heldBytes int64
	pulls     map[string]bool // the replies of the held pull requests
	expiry    timers.Timer
}

type standbyState string

const (
	awaitingFlush standbyState = "awaiting flush" // messages of an earlier hand-over may still arrive
	subscribed    standbyState = "subscribed"     // other servers may not know the subscriptions yet
	ready         standbyState = "ready"          // the leader was told
)

var standbyTransitions = invariant.Transitions[standbyState]{awaitingFlush: {subscribed}, subscribed: {ready}}

type heldItem struct {
	host.Item
	sum uint64 // its fingerprint
}

const (
	// standbyTimeout is the time for which a follower stands by beyond readyTimeout. It outlasts the leader's attempt.
	standbyTimeout = transferTimeout + time.Second
	// standbyRest is the time for which a new leader expects copies after its flush.
	standbyRest = time.Second
	// A follower gives up if it holds more than these, and then its leader's messages are lost as in a crash.
	heldMax, takenMax = 2 * host.BacklogMax, 1 << 20
)

// Hear handles a note of the leader.
func (h *Handover) Hear(note []byte) {
	le := binary.LittleEndian
	kind, body := notes.Cut(note)
	switch s := h.standby; {
	case kind == notes.StandBy:
		h.End()
		if status := h.replica.Status(); raft.ReplicaID(le.Uint64(body)) == h.replica.Self() && raft.Term(le.Uint64(body[8:])) == status.Term {
			h.standBy(status.Leader, status.Term)
		}
	case s == nil:
	case kind == notes.Cancel:
		h.End()
	case kind == notes.Taken:
		for rest := body; len(rest) >= 8; rest = rest[8:] {
			s.taken[le.Uint64(rest)]++
		}
		s.dropTaken()
		if len(s.taken) > takenMax {
			h.End()
		}
	}
}

func (h *Handover) standBy(leader raft.ReplicaID, term raft.Term) {
	s := &standby{Handover: h, state: awaitingFlush, from: leader, fromTerm: term, far: leader != 0 && h.replica.IsFar(leader),
		taken: map[uint64]int{}, pulls: map[string]bool{}}
	h.standby, s.expiry = s, timers.New(s)
	h.stream.ArmIn(&s.expiry, readyTimeout(s.far)+standbyTimeout)
	s.subscribe()
}

// subscribe waits until the messages of an earlier hand-over have arrived, because the leader does not note those.
func (s *standby) subscribe() {
	if s.state != awaitingFlush || s.unflushed > 0 {
		return
	}
	standbyTransitions.Enter(&s.state, subscribed)
	s.stream.SetStandsBy(true)
	s.replica.Resubscribe()
	s.stream.AfterFlush(s.far, s.signalReady)
}

func (s *standby) signalReady() {
	if s.standby != s || s.replica.Term() != 0 {
		return
	}
	s.stopSignal = s.replica.SignalReady(s.fromTerm)
	if s.stopSignal != nil { // else the leader's timeout ends its wait
		standbyTransitions.Enter(&s.state, ready)
	}
}

// Elected follows the election of this replica. It now stands by until its leader has started.
func (h *Handover) Elected() {
	if h.standby != nil {
		h.stream.Disarm(&h.standby.expiry)
	}
}

// ReviewLeader gives up if another server has become the leader.
func (h *Handover) ReviewLeader() {
	s := h.standby
	if s == nil {
		return
	}
	switch status := h.replica.Status(); status.Leader {
	case 0, h.replica.Self():
	case s.from:
		s.reelected = s.reelected || status.Term > s.fromTerm
	default:
		h.End()
	}
}

// wasTaken reports whether the former leader has taken a message. Each of its notes counts once.
func (s *standby) wasTaken(sum uint64) bool {
	n := s.taken[sum]
	if n > 1 {
		s.taken[sum]--
	} else {
		delete(s.taken, sum)
	}
	return n > 0
}

func (s *standby) dropTaken() {
	s.held = slices.DeleteFunc(s.held, func(h heldItem) bool {
		taken := onlyOnce(&h.Item) && s.wasTaken(h.sum)
		if taken {
			s.heldBytes -= h.Size()
		}
		return taken
	})
}

// Intercept implements host.Overlap. It handles an item that two servers may have got.
func (h *Handover) Intercept(i *host.Item) bool {
	if h.standby == nil && h.unflushed == 0 {
		return false
	}
	st, sum := h.stream, uint64(0)
	if i.Kind == host.ItemCall || i.Kind == host.ItemDirect || i.Kind == host.ItemSource {
		return false
	}
	if !h.StandsBy() {
		return !st.Leads() || i.Kind == host.ItemPublish && h.expectsCopies()
	}
	if onlyOnce(i) && (!st.Leads() || len(h.standby.taken) > 0) {
		sum = fingerprint(i)
		if h.standby.wasTaken(sum) {
			return true
		}
	}
	if !st.Leads() {
		h.standby.hold(i, sum)
		return true
	}
	return i.Kind == host.ItemAbsent && h.replica.RedirectPull(i) // the former leader may have served the request
}

func (s *standby) hold(i *host.Item, sum uint64) {
	if s.heldBytes > heldMax { // its leader is slow to start; the message is lost as in a crash
		return
	}
	if _, reply, _, _ := i.Parts(); i.Kind == host.ItemAbsent {
		if s.pulls[string(reply)] {
			return
		}
		s.pulls[string(reply)] = true
	}
	h := heldItem{*i, sum}
	h.Data = bytes.Clone(i.Data)
	s.held, s.heldBytes = append(s.held, h), s.heldBytes+h.Size()
	if s.heldBytes > heldMax && s.replica.Term() == 0 {
		s.End()
	}
}

// handed reports whether the replica leads because the former leader has completed the hand-over. If the votes are slow,
// the replica needs more than one term for that.
func (s *standby) handed() bool {
	return s.replica.Term() > s.fromTerm && !s.reelected && s.replica.Status().Cause == raft.CauseTransfer
}

// Inherited describes the hand-over to a new leader, before TakeOver. pulls has the reply subjects of the held pull
// requests. completed means that the leader from has handed over to a successor that was ready.
func (h *Handover) Inherited() (pulls map[string]bool, from raft.ReplicaID, completed bool) {
	s := h.standby
	if s == nil {
		return nil, 0, false
	}
	return s.pulls, s.from, s.handed() && s.state == ready
}

// TakeOver passes the held messages to the new leader, before all later ones.
func (h *Handover) TakeOver() {
	s := h.standby
	if s == nil {
		return
	}
	handed := s.handed() // after an election, the former leader may have refused a message and taken later ones
	var items []host.Item
	for _, held := range s.held {
		if handed || held.Kind != host.ItemPublish {
			items = append(items, held.Item)
		}
	}
	s.held, s.heldBytes = nil, 0
	s.stream.ServeFirst(items)
	s.stream.AfterFlush(s.far, s.awaitLastCopies)
}

func (s *standby) awaitLastCopies() {
	if s.standby == s {
		s.stream.ArmIn(&s.expiry, standbyRest)
	}
}

// Fire implements timers.Owner.
func (s *standby) Fire() (more bool) {
	if s.replica.Term() == 0 {
		s.End()
	} else {
		s.end()
	}
	return false
}

// Title implements timers.Owner.
func (s *standby) Title() string { return s.stream.Title() }

func (s *standby) end() {
	s.standby = nil
	s.stream.SetStandsBy(false)
	s.stream.Disarm(&s.expiry)
	if s.state == ready {
		s.stopSignal()
	}
}
