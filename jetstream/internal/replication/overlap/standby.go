package overlap

import (
	"encoding/binary"
	"time"

	"peregrine/internal/base/invariant"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/transport/notes"
	"peregrine/raft"
)

// standby is a hand-over on the successor. It lasts until the first flush of the new leader. Times are those of Replica.Now.
type standby struct {
	*Handover
	state      standbyState
	from       raft.ReplicaID // the leader that hands over
	call       Call
	far        bool   // that leader is in another cluster
	flush      *flush // in the state subscribed
	stopSignal func() // set in the state ready

	taken takenSet
	held  heldItems
	pulls map[string]bool // the replies of the held pull requests

	counted int64 // the part of held that counts as the stream's backlog, in bytes
	excused int64 // the part that does not, see Fire
	noted   bool  // a note has come since the last review

	timer    timers.Timer
	deadline int64
	ledAt    int64 // the last review that found a leader
}

type standbyState string

const (
	awaitingFlush standbyState = "awaiting flush" // messages of an earlier hand-over may still arrive
	subscribed    standbyState = "subscribed"     // other servers may not know the subscriptions yet
	ready         standbyState = "ready"          // the leader was told
)

var standbyTransitions = invariant.Transitions[standbyState]{awaitingFlush: {subscribed}, subscribed: {ready}}

const (
	// standbyInterval is the time between two reviews of a standby.
	standbyInterval = 2 * time.Second
	// standbyTimeout ends a standby whose leader has stopped serving the stream without a note. It outlasts the leader's attempt.
	standbyTimeout = 3 * attemptTimeout
	// leaderlessTimeout ends a standby whose leader has failed, so that publishers get "no responders".
	leaderlessTimeout = 4 * time.Second
	// farRest is the time for which a leader from another cluster expects copies on ways that no flush covers.
	farRest = time.Second
	// A follower gives up if it holds more than these. Its leader then calls it again.
	heldMax, takenMax = 8 * host.BacklogMax, 1 << 20
	// droppedFrom bounds the held messages of a successor that can no longer give up. Only senders that ignore the backlog get so far.
	droppedFrom = 2 * heldMax
)

// Hear handles a note of the leader.
func (h *Handover) Hear(note []byte) {
	le := binary.LittleEndian
	kind, body := notes.Cut(note)
	switch s := h.standby; {
	case kind == notes.StandBy:
		call := Call{Term: raft.Term(le.Uint64(body[8:])), Number: le.Uint64(body[16:])}
		if s != nil && s.call == call { // the leader repeats its note
			return
		}
		h.End()
		if status := h.replica.Status(); raft.ReplicaID(le.Uint64(body)) == h.replica.Self() && call.Term == status.Term {
			h.standBy(status.Leader, call)
		} else {
			h.replica.DeclineTransfer(false)
		}
	case kind == notes.Cancel:
		h.replica.DeclineTransfer(false)
		if s != nil {
			h.End()
		}
	case s == nil:
	case kind == notes.Taken:
		for rest := body; len(rest) >= 8; rest = rest[8:] {
			if sum := le.Uint64(rest); !s.held.remove(sum) {
				s.taken[sum]++
			}
		}
		s.noted = true
		s.countHeld()
		if len(s.taken) > takenMax {
			s.giveUp()
		}
	}
}

// chosen reports whether raft's transfer has reached the replica. The former leader drops its copies of the held messages then.
func (s *standby) chosen() bool {
	status := s.replica.Status()
	return status.Succeeding || status.Leader == s.replica.Self()
}

// giveUp ends the standby while the leader still has all messages. The leader may hear that too late, so the replica declines
// the transfer until it is ready again, or the leader has cancelled (I5).
func (s *standby) giveUp() {
	if !s.chosen() {
		s.replica.DeclineTransfer(true)
		s.End()
	}
}

// MissNotes is End for a replica whose content was replaced. A snapshot has no notes, so a successor cannot tell any more which messages
// the leader has taken. It gives up.
func (h *Handover) MissNotes() {
	if s := h.standby; s != nil {
		s.giveUp()
	}
	h.End()
}

func (h *Handover) standBy(leader raft.ReplicaID, call Call) {
	now := h.replica.Now()
	s := &standby{Handover: h, state: awaitingFlush, from: leader, call: call, far: leader != 0 && h.replica.IsFar(leader),
		taken: takenSet{}, pulls: map[string]bool{}, deadline: now + int64(standbyTimeout), ledAt: now}
	h.standby = s
	s.timer = timers.New(s)
	h.stream.ArmIn(&s.timer, standbyInterval)
	s.subscribe()
}

// subscribe waits until the messages of an earlier hand-over have arrived, because the leader does not note those.
func (s *standby) subscribe() {
	if s.state != awaitingFlush || s.unflushed > 0 {
		return
	}
	standbyTransitions.Enter(&s.state, subscribed)
	s.setFence()
	s.stream.SetStandsBy(true)
	s.replica.Resubscribe()
	s.flush = s.beginFlush(s.far, s.signalReady)
}

func (s *standby) signalReady() {
	if s.replica.Term() != 0 {
		return
	}
	s.stopSignal = s.replica.SignalReady(s.call)
	if s.stopSignal != nil { // else the leader cancels the hand-over
		standbyTransitions.Enter(&s.state, ready)
		s.replica.DeclineTransfer(false)
	}
}

// Elected follows the election of this replica. A successor stands by until its leader has started. unshared means that no other
// leader has stored a message.
func (h *Handover) Elected(unshared bool) {
	if s := h.standby; s != nil && s.handed() {
		h.stream.Disarm(&s.timer)
		return
	}
	h.End() // the former leader may have refused a held publish and taken later ones
	if !unshared {
		h.setFence()
	}
}

// ReviewLeader gives up if another leadership has begun on another server.
func (h *Handover) ReviewLeader() {
	s := h.standby
	if s == nil {
		return
	}
	status := h.replica.Status()
	if status.Leader != 0 && status.Leader != h.replica.Self() && status.Term > s.call.Term {
		h.End()
	}
}

// intercept is Handover.Intercept for a successor that has subscribed.
func (s *standby) intercept(i *host.Item) bool {
	leads := s.stream.Leads()
	sum := uint64(0)
	if onlyOnce(i) && (!leads || len(s.taken) > 0) {
		sum = fingerprint(i)
		if s.taken.remove(sum) {
			return true
		}
	}
	if !leads {
		s.hold(i, sum)
		return true
	}
	return i.Kind == host.ItemAbsent && s.replica.RedirectPull(i) // the former leader may have served the request
}

func (s *standby) hold(i *host.Item, sum uint64) {
	if s.held.bytes > droppedFrom { // the message is lost as in a crash
		i.NotServed("too many messages wait for a leader transfer")
		return
	}
	_, reply, _, _ := i.Parts()
	if i.Kind == host.ItemAbsent {
		if s.pulls[string(reply)] {
			return
		}
		s.pulls[string(reply)] = true
	}
	s.held.add(i, sum)
	s.countHeld()
	if s.held.bytes > heldMax {
		s.giveUp()
	}
}

// countHeld makes publishers wait while the leader is far behind them.
func (s *standby) countHeld() {
	s.excused = min(s.excused, s.held.publishBytes)
	if change := s.held.publishBytes - s.excused - s.counted; change != 0 {
		s.counted += change
		s.stream.CountBacklog(change)
	}
}

// handed reports whether the replica leads because the former leader has completed the hand-over. If a voter was
// away, the replica needs more than one term for that.
func (s *standby) handed() bool {
	return s.state != awaitingFlush && s.replica.Term() > s.call.Term && s.replica.Status().Cause == raft.CauseTransfer
}

// Inherited describes the hand-over to a new leader, before TakeOver. pulls has the reply subjects of the held pull
// requests. completed means that the leader from has handed over to a successor that was ready.
func (h *Handover) Inherited() (pulls map[string]bool, from raft.ReplicaID, completed bool) {
	s := h.standby
	if s == nil {
		return nil, 0, false
	}
	return s.pulls, s.from, s.state == ready
}

// TakeOver runs as a task when a leader has started. It passes the held messages to that leader, before all later ones.
func (h *Handover) TakeOver() {
	if h.calledIn != 0 && h.calledIn == h.replica.Term() { // a reload has ended an attempt, and its successor may still stand by
		h.replica.Tell(notes.Cancel.Append(nil))
	}
	s := h.standby
	if s == nil {
		return
	}
	h.stream.ServeFirst(s.held.takeAll())
	s.countHeld()
	late := &lateCopies{taken: s.taken}
	h.late = late
	late.fence = h.stream.Fence(func() { h.stream.AfterFlush(false, func() { h.forget(late) }) })
	h.stream.AfterFlush(s.far, s.flushedAsLeader)
}

func (s *standby) flushedAsLeader() {
	switch {
	case s.standby != s:
	case s.far:
		s.stream.ArmIn(&s.timer, farRest)
	default:
		s.end()
	}
}

// Fire implements timers.Owner.
func (s *standby) Fire() (more bool) {
	if s.replica.Term() != 0 {
		s.end()
		return false
	}
	now := s.replica.Now()
	chosen := s.chosen()
	if chosen || s.noted {
		s.deadline = now + int64(standbyTimeout)
	}
	if chosen || s.replica.Status().Leader != 0 {
		s.ledAt = now
	}
	if now >= s.deadline || now-s.ledAt >= int64(leaderlessTimeout) {
		s.End()
		return false
	}
	// Without notes, the leader may never take the held publishes. A route that is not read delays the leader's flush, and its other end
	// would close it and lose its messages.
	if (!s.noted && !chosen) || s.replica.HoldsLink() {
		s.excused = min(s.held.publishBytes, heldMax)
		s.countHeld()
	}
	s.noted = false
	s.stream.ArmIn(&s.timer, standbyInterval)
	return false
}

// Title implements timers.Owner.
func (s *standby) Title() string { return s.stream.Title() }

func (s *standby) end() {
	s.standby = nil
	s.held = heldItems{}
	s.countHeld()
	s.flush.stop()
	s.stream.SetStandsBy(false)
	s.stream.Disarm(&s.timer)
	if s.state == ready {
		s.stopSignal()
	}
}
