package overlap

import (
	"cmp"
	"errors"
	"testing"

	"peregrine/jetstream/internal/base/scripted"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/transport/notes"
	"peregrine/raft"
)

var a, b, c = raft.NewReplicaID(1, 0), raft.NewReplicaID(2, 0), raft.NewReplicaID(3, 0)

// side is one replica of a script. At the start, a leads in term 1.
type side struct {
	*scripted.Script
	*Handover
	self    raft.ReplicaID
	status  raft.Status
	term    raft.Term
	leads   bool
	far     bool
	refusal error // of Transfer
	notes   [][]byte
	flushes []func()
	signal  func(ready bool) // of the last watch
	call    Call             // of the last watch or signal

	declines  bool // raft ignores a transfer
	down      bool // a member is down
	backlog   int64
	fences    uint64
	syncs     uint64
	holdsLink bool     // a route is not read
	silent    bool     // a route answers no fence
	open      uint64   // the oldest fence that this route has not answered
	answers   []func() // wait for that route
}

func newSide(t *testing.T, self raft.ReplicaID) *side {
	s := &side{Script: scripted.New(t), self: self}
	s.status = raft.Status{Leader: a, Term: 1, Members: raft.Members{Voters: []raft.ReplicaID{a, b, c}}}
	if self == a {
		s.term, s.leads = 1, true
		s.status.Followers = []raft.FollowerStatus{{Replica: b, Reachable: true}, {Replica: c}}
	}
	s.Handover = New(s, s)
	return s
}

func (s *side) Self() raft.ReplicaID      { return s.self }
func (s *side) Term() raft.Term           { return s.term }
func (s *side) Leads() bool               { return s.leads }
func (s *side) Status() raft.Status       { return s.status }
func (s *side) IsFar(raft.ReplicaID) bool { return s.far }
func (s *side) SetStandsBy(on bool)       { s.Record("stands by %v", on) }
func (s *side) Resubscribe()              { s.Record("resubscribe") }

func (s *side) RedirectPull(*host.Item) bool {
	s.Record("redirect")
	return true
}

func (s *side) Transfer(to raft.ReplicaID) error {
	s.Record("transfer to %d", to.Server())
	return s.refusal
}

func (s *side) Tell(note []byte) {
	names := map[notes.Kind]string{notes.StandBy: "stand by", notes.Taken: "taken", notes.Cancel: "cancel"}
	s.Record("tell %s", names[notes.Kind(note[0])])
	s.notes = append(s.notes, note)
}

func (s *side) AfterFlush(far bool, f func()) {
	s.Record("%s", map[bool]string{false: "flush", true: "flush far"}[far])
	s.flushes = append(s.flushes, f)
}

func (s *side) DeclineTransfer(on bool)  { s.declines = on }
func (s *side) AllUp() bool              { return !s.down }
func (s *side) HoldsLink() bool          { return s.holdsLink }
func (s *side) InterestSyncs() uint64    { return s.syncs }
func (s *side) CountBacklog(bytes int64) { s.backlog += bytes }

func (s *side) Fence(answered func()) uint64 {
	s.fences++
	if s.silent && s.open == 0 {
		s.open = s.fences
	}
	switch {
	case answered == nil:
	case s.silent:
		s.answers = append(s.answers, answered)
	default:
		s.Do(answered)
	}
	return s.fences
}

// answerFences ends the silence of the route.
func (s *side) answerFences() {
	for _, answered := range s.answers {
		s.Do(answered)
	}
	s.silent, s.open, s.answers = false, 0, nil
}

func (s *side) SignalReady(call Call) func() {
	s.Record("signal")
	s.call = call
	return func() { s.Record("end signal") }
}

func (s *side) WatchReady(call Call, changed func(bool)) func() {
	s.Record("watch")
	s.call, s.signal = call, changed
	return func() { s.Record("end watch") }
}

func (s *side) ServeFirst(items []host.Item) {
	for _, i := range items {
		_, _, _, payload := i.Parts()
		s.Record("serve %s", payload)
	}
}

// wantRepeats fails the test if there is any effect but a repeated call.
func (s *side) wantRepeats() {
	s.T.Helper()
	for _, effect := range s.Take() {
		if effect != "tell stand by" {
			s.T.Fatalf("effect %q", effect)
		}
	}
}

// wantCall ends the flush that precedes a call, which is the newest one. It expects some effects, and then the call.
func (s *side) wantCall(before ...string) {
	s.T.Helper()
	s.Want("flush")
	last := len(s.flushes) - 1
	s.Do(s.flushes[last])
	s.flushes = s.flushes[:last]
	s.Want(append(before, "tell stand by", "watch")...)
}

// wantTransferAfterAPublish lets a leader that has called its successor take a publish. The successor's signal must lead to the transfer.
func (s *side) wantTransferAfterAPublish() {
	s.T.Helper()
	s.get(publish("new"))
	s.Want("tell taken", "serve new")
	s.signal(true)
	s.Want("flush")
	s.endFlush()
	s.Want("transfer to 2")
}

// endFlush ends the oldest flush.
func (s *side) endFlush() {
	s.Do(s.flushes[0])
	s.flushes = s.flushes[1:]
}

// replicate passes the notes so far to a follower.
func (s *side) replicate(to *side) {
	for _, note := range s.notes {
		to.Hear(note)
	}
	s.notes = nil
}

func (s *side) begin(to raft.ReplicaID, want error) {
	s.T.Helper()
	if err := s.Begin(to); !errors.Is(err, want) {
		s.T.Fatalf("Begin: got %v, want %v", err, want)
	}
}

// campaign lets raft's transfer reach the replica.
func (s *side) campaign() {
	s.status.Leader, s.status.Cause, s.status.Succeeding = 0, raft.CauseTransfer, true
	s.status.Term++
	s.ReviewLeader()
}

// win elects the replica and starts its leader.
func (s *side) win(cause raft.Cause) {
	s.status.Leader, s.status.Cause, s.status.Succeeding = s.self, cause, false
	s.status.Term++
	s.term, s.leads = s.status.Term, true
	s.Elected(false)
	s.TakeOver()
}

// get passes items to the replica. Those that go their usual way are effects.
func (s *side) get(items ...host.Item) {
	s.Note(items)
	for _, i := range items {
		i.Fence = cmp.Or(i.Fence, s.fences+1)
		if !s.Intercept(&i) {
			s.ServeFirst([]host.Item{i})
		}
		clear(i.Data) // it was borrowed
	}
}

func item(kind host.ItemKind, reply, payload string) host.Item {
	return host.Item{Kind: kind, Data: []byte("s" + reply + payload), SubjectLen: 1, ReplyLen: uint32(len(reply))}
}

func publish(payload string) host.Item { return item(host.ItemPublish, "inbox", payload) }

// delayed returns a publish from the silent route.
func (s *side) delayed(payload string) host.Item {
	i := publish(payload)
	i.Fence = s.open
	return i
}

// inTransfer returns a leader that has just given the transfer to raft, and its successor.
func inTransfer(t *testing.T) (old, next *side) {
	old, next = standingBy(t)
	old.signal(true)
	old.Want("flush")
	old.endFlush()
	old.Want("transfer to 2")
	return old, next
}

func cancelled(reason string) string {
	return "warning: JetStream S keeps its leader, and cancels the hand-over: " + reason
}

// standingBy returns a leader and its successor, which has just signalled that it is ready.
func standingBy(t *testing.T) (old, next *side) {
	old, next = newSide(t, a), newSide(t, b)
	old.begin(b, nil)
	old.wantCall()
	old.replicate(next)
	next.Want("stands by true", "resubscribe", "flush")
	next.endFlush()
	next.Want("signal")
	return old, next
}
