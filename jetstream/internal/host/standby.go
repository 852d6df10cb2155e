package host

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/port"
	"peregrine/jetstream/internal/timers"
	"peregrine/raft"
)

// standby is a hand-over on the successor, see handover.go. It lasts until no copy of a message that the former
// leader has taken can arrive any more.
type standby struct {
	*member
	from       raft.ReplicaID // the leader that hands over
	fromTerm   raft.Term
	far        bool // that leader is in another cluster
	subscribed bool
	reelected  bool   // that leader has led again in a later term
	unready    func() // ends the subscription to readySubject; may be nil

	taken     map[uint64]int // counts the fingerprints from the leader whose messages have not arrived here
	held      []heldItem     // messages that the leader has not taken so far
	heldBytes int64
	pulls     map[string]bool // the replies of the held pull requests
	expiry    timers.Timer
}

type heldItem struct {
	item
	sum uint64 // its fingerprint
}

const (
	// standbyPatience is the time for which a follower stands by beyond patienceFor. It outlasts the leader's attempt.
	standbyPatience = transferPatience + time.Second
	// standbyRest is the time for which a new leader expects copies after its flush.
	standbyRest = time.Second
	// A follower gives up if it holds more than these, and then its leader's messages are lost as in a crash.
	heldMax, takenMax = 2 * BacklogMax, 1 << 20
)

// hear handles a note of the leader.
func (m *member) hear(note []byte) {
	le := binary.LittleEndian
	switch s := m.standby; {
	case len(note) == 0:
	case note[0] == noteStandBy && len(note) >= 17:
		m.endOverlap()
		if status := m.group.Raft().Status(); raft.ReplicaID(le.Uint64(note[1:])) == m.self.Replica && raft.Term(le.Uint64(note[9:])) == status.Term {
			m.standBy(status.Leader, status.Term)
		}
	case note[0] == noteNoCopies && len(note) >= 17:
		m.answerForLeader(raft.ReplicaID(le.Uint64(note[1:])), raft.Term(le.Uint64(note[9:])))
	case s == nil:
	case note[0] == noteCancel:
		m.endOverlap()
	case note[0] == noteTaken:
		for rest := note[1:]; len(rest) >= 8; rest = rest[8:] {
			s.taken[le.Uint64(rest)]++
		}
		if s.dropTaken(); len(s.taken) > takenMax {
			m.endOverlap()
		}
	}
}

func (m *member) standBy(leader raft.ReplicaID, term raft.Term) {
	s := &standby{member: m, from: leader, fromTerm: term, far: leader != 0 && m.isFar(leader), taken: map[uint64]int{}, pulls: map[string]bool{}}
	m.standby, s.expiry = s, timers.New(s)
	m.shard.armIn(&s.expiry, patienceFor(s.far)+standbyPatience)
	s.subscribe()
}

// subscribe waits until the messages of an earlier hand-over have arrived, because the leader does not note those.
func (s *standby) subscribe() {
	if s.subscribed || s.unflushed > 0 {
		return
	}
	s.subscribed = true
	s.stream.standsBy.Store(true)
	s.resubscribe()
	s.afterFlush(s.far, func() {
		if s.standby == s && s.term == 0 {
			s.unready, _ = s.stream.handle.Account.Place.Join(s.readySubject(s.fromTerm), deaf{}) // after an error the leader's patience ends
		}
	})
}

// deaf is the receiver of a subscription that is only a signal.
type deaf struct{}

func (deaf) Take(*port.Incoming) port.Verdict { return port.Passed }

// standsBy reports whether the member has the subscriptions of a leader before it leads.
func (m *member) standsBy() bool { return m.standby != nil && m.standby.subscribed }

// reviewStandby gives up if another server has become the leader.
func (m *member) reviewStandby() {
	s := m.standby
	if s == nil {
		return
	}
	switch r := m.group.Raft(); r.Leader() {
	case 0, m.self.Replica:
	case s.from:
		s.reelected = s.reelected || r.Status().Term > s.fromTerm
	default:
		m.endOverlap()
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
		taken := h.onlyOnce() && s.wasTaken(h.sum)
		if taken {
			s.heldBytes -= h.size()
		}
		return taken
	})
}

// intercept handles an item that two servers may have got. It returns false if the item goes its usual way.
func (m *member) intercept(i *item) bool {
	st, sum := m.stream, uint64(0)
	if i.kind == itemCall || i.kind == itemDirect || i.kind == itemSource {
		return false
	}
	if !m.standsBy() {
		return !st.Leads()
	}
	if i.onlyOnce() && (!st.Leads() || len(m.standby.taken) > 0) {
		if sum = i.fingerprint(); m.standby.wasTaken(sum) {
			return true
		}
	}
	if !st.Leads() {
		m.standby.hold(i, sum)
		return true
	}
	subject, reply, _, _ := i.parts()
	if i.kind != itemAbsent || st.handle.Consumer(subject[bytes.LastIndexByte(subject, '.')+1:]) == nil {
		return false
	}
	// The former leader may have served this pull request, so its client has to ask again.
	st.out.Add(int(i.loop), &port.Outgoing{Place: st.handle.Account.Place, To: reply, Header: []byte(api.StatusLeadershipChange)})
	return true
}

func (s *standby) hold(i *item, sum uint64) {
	if s.heldBytes > heldMax { // its leader is slow to start; the message is lost as in a crash
		return
	}
	if _, reply, _, _ := i.parts(); i.kind == itemAbsent {
		if s.pulls[string(reply)] {
			return
		}
		s.pulls[string(reply)] = true
	}
	h := heldItem{*i, sum}
	h.data = bytes.Clone(i.data)
	if s.held, s.heldBytes = append(s.held, h), s.heldBytes+h.size(); s.heldBytes > heldMax && s.term == 0 {
		s.endOverlap()
	}
}

// handed reports whether the member leads because the former leader has completed the hand-over. If the votes are slow,
// the member needs more than one term for that.
func (s *standby) handed() bool {
	return s.term > s.fromTerm && !s.reelected && s.group.Raft().Status().Cause == raft.CauseTransfer
}

// takeOver passes the held messages to the new leader, before all later ones.
func (s *standby) takeOver() {
	handed := s.handed() // after an election, the former leader may have refused a message and taken later ones
	var items []item
	for _, h := range s.held {
		if handed || h.kind != itemPublish {
			items = append(items, h.item)
		}
	}
	s.held, s.heldBytes = nil, 0
	s.stream.serveFirst(items)
	s.afterFlush(s.far, func() {
		if s.standby == s {
			s.shard.armIn(&s.expiry, standbyRest)
		}
	})
}

// Fire implements timers.Owner.
func (s *standby) Fire() (more bool) {
	if s.term == 0 {
		s.endOverlap()
	} else {
		s.end()
	}
	return false
}

// Title implements timers.Owner.
func (s *standby) Title() string { return s.title() }

func (s *standby) end() {
	s.standby = nil
	s.stream.standsBy.Store(false)
	s.shard.timers.Disarm(&s.expiry)
	if s.unready != nil {
		s.unready()
	}
}
