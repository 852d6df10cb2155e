package handover

import (
	"strings"
	"testing"
	"time"

	"peregrine/jetstream/internal/host"
	"peregrine/raft"
)

func TestEachMessageIsServedByOneLeader(t *testing.T) {
	old, next := standingBy(t)
	next.get(publish("1"), publish("same"), publish("same"), publish("3"))
	old.get(publish("1"), publish("same"), publish("late copy"))
	old.Want("tell taken", "serve 1", "serve same", "serve late copy")
	old.replicate(next)

	old.ready()
	old.Want("flush")
	old.endFlush()
	old.Want("transfer to 2")
	old.term, old.leads = 0, false
	old.End()
	old.get(publish("3"))
	old.Want("end watch", "resubscribe", "flush")

	next.win(raft.CauseTransfer)
	next.Want("serve same", "serve 3", "flush")
	next.get(item(host.ItemPublish, "_GR_.cccccc.ssssss.inbox", "late copy"), publish("4"))
	next.Want("serve 4")

	next.Pass(time.Minute) // copies may arrive until the flush has ended
	next.endFlush()
	next.Want()
	next.Pass(standbyRest)
	next.Want("stands by false", "end signal")
	old.endFlush()
	old.WantIdle()
	next.WantIdle()
	if old.Active() || next.Active() {
		t.Error("the hand-over has not ended")
	}
}

// The former leader may have refused a held publish and taken later ones.
func TestHeldPublishesAreDroppedWithoutACompleteTransfer(t *testing.T) {
	for _, reelected := range []bool{false, true} {
		_, next := standingBy(t)
		next.get(publish("1"), item(host.ItemAck, "", "ack"))
		cause := raft.CauseNoQuorum
		if reelected {
			next.status.Term, cause = 2, raft.CauseTransfer
			next.ReviewLeader()
		}
		next.win(cause)
		next.Want("serve ack", "flush")
		if _, _, completed := next.Inherited(); completed {
			t.Errorf("reelected %v: the hand-over counts as completed", reelected)
		}
	}
}

// If the votes are slow, the successor's first campaigns time out, and it wins in a later term.
func TestHeldPublishesOutliveSlowVotes(t *testing.T) {
	_, next := standingBy(t)
	next.get(publish("1"), publish("2"))
	for range 2 {
		next.status.Leader, next.status.Cause = 0, raft.CauseTransfer
		next.status.Term++
		next.ReviewLeader()
		next.Pass(time.Second)
	}
	next.win(raft.CauseTransfer)
	next.Want("serve 1", "serve 2", "flush")
	if _, from, completed := next.Inherited(); from != a || !completed {
		t.Errorf("inherited from %v, completed %v", from, completed)
	}
}

// Behind a busy gateway, each of the three round trips before the transfer can take seconds.
func TestHandOverWaitsForADistantSuccessor(t *testing.T) {
	const roundTrip = 3 * time.Second
	old, next := newSide(t, a), newSide(t, b)
	old.far, next.far = true, true
	pass := func(d time.Duration) {
		t.Helper()
		for _, s := range []*side{old, next} {
			s.Pass(d)
			s.Want()
		}
	}
	old.begin(b, nil)
	old.Want("tell stand by", "watch")
	pass(roundTrip / 2)
	old.replicate(next)
	next.Want("stands by true", "resubscribe", "flush far")
	pass(roundTrip)
	next.endFlush()
	next.Want("signal")
	pass(roundTrip / 2)
	old.ready()
	old.Want("flush far")
	next.get(publish("1"))
	pass(roundTrip)
	old.endFlush()
	old.Want("transfer to 2")
	next.win(raft.CauseTransfer)
	next.Want("serve 1", "flush far")
}

func TestPullRequestsAreHeldOnceAndRedirected(t *testing.T) {
	_, next := standingBy(t)
	next.get(item(host.ItemAbsent, "p", "pull"), item(host.ItemAbsent, "p", "pull"), item(host.ItemDirect, "g", "get"))
	next.Want("serve get")
	next.win(raft.CauseTransfer)
	next.Want("serve pull", "flush")
	if pulls, from, completed := next.Inherited(); !pulls["p"] || from != a || !completed {
		t.Errorf("inherited %v, %v, %v", pulls, from, completed)
	}
	next.get(item(host.ItemAbsent, "p", "pull"))
	next.Want("redirect")
}

func TestLeaderDoesNotWaitForASilentSuccessor(t *testing.T) {
	for far, wait := range map[bool]time.Duration{false: nearTimeout, true: farTimeout} {
		old := newSide(t, a)
		old.far = far
		old.begin(b, nil)
		old.Pass(wait - 1)
		old.Want("tell stand by", "watch")
		old.Pass(1)
		old.Want("transfer to 2")
		old.ready() // too late
		old.Pass(transferTimeout - 1)
		old.Want()
		old.Pass(1)
		old.Want("tell cancel", "end watch")
		old.WantIdle()
	}
}

func TestBusyLeaderTransfersWithoutNotes(t *testing.T) {
	old := newSide(t, a)
	old.begin(b, nil)
	old.Pass(nearTimeout) // before the first task
	old.get(publish("1"))
	old.Pass(transferTimeout)
	old.Want("transfer to 2", "serve 1")
	old.WantIdle()
}

func TestNextHandOverWaitsForTheMessagesOfACancelledOne(t *testing.T) {
	old, next := standingBy(t)
	old.refusal = raft.ErrBusy
	old.Pass(nearTimeout)
	old.Want("transfer to 2", "tell cancel", "end watch")
	old.begin(b, nil)
	old.Want("tell stand by", "watch")
	old.replicate(next)
	next.get(publish("taken without a note"))
	next.Want("stands by false", "end signal", "resubscribe", "flush")
	next.endFlush()
	next.Want("stands by true", "resubscribe", "flush")
	next.win(raft.CauseTransfer)
	next.Want("flush")
}

func TestSuccessorGivesUp(t *testing.T) {
	for name, cause := range map[string]func(*side){
		"after a timeout":        func(s *side) { s.Pass(nearTimeout + standbyTimeout) },
		"with too many messages": func(s *side) { s.get(publish(strings.Repeat("x", heldMax))) },
		"if a third replica leads": func(s *side) {
			s.status.Leader = c
			s.ReviewLeader()
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, next := standingBy(t)
			cause(next)
			next.Want("stands by false", "end signal", "resubscribe", "flush")
			next.WantIdle()
		})
	}
}

// On a busy server, the copies of a hand-over can still wait in the routes when the replica begins to lead.
func TestNewLeaderDropsTheCopiesOfAnEndedHandOver(t *testing.T) {
	for name, ended := range map[string]func(*testing.T) *side{
		"the successor has given up": func(t *testing.T) *side {
			_, next := standingBy(t)
			next.Pass(nearTimeout + standbyTimeout)
			next.Want("stands by false", "end signal", "resubscribe", "flush")
			return next
		},
		"the former leader leads again": func(t *testing.T) *side {
			old, _ := standingBy(t)
			old.term, old.leads = 0, false
			old.End()
			old.Want("end watch", "resubscribe", "flush")
			return old
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := ended(t)
			s.win(raft.CauseTransfer)
			s.get(publish("taken by the other leader"), item(host.ItemAck, "", "ack"))
			s.Want("serve ack")
			s.endFlush()
			s.Want()
			s.get(publish("new"))
			s.Want("serve new")
		})
		t.Run(name+", and the flush hangs", func(t *testing.T) {
			s := ended(t)
			s.win(raft.CauseTransfer)
			s.Pass(copiesTimeout)
			s.get(publish("new"))
			s.Want("serve new")
		})
	}
}

func TestOnlyTheNamedReplicaOfTheTermStandsBy(t *testing.T) {
	old, third, later := newSide(t, a), newSide(t, c), newSide(t, b)
	old.begin(b, nil)
	old.Want("tell stand by", "watch")
	later.status.Term = 2
	for n := range len(old.notes[0]) + 1 { // cut notes, too
		third.Hear(old.notes[0][:n])
		later.Hear(old.notes[0][:n])
	}
	third.WantIdle()
	later.WantIdle()
}

func TestBeginChecksTheSuccessor(t *testing.T) {
	newSide(t, b).begin(a, raft.ErrNotLeader)
	old := newSide(t, a)
	old.begin(0, raft.ErrBusy)
	old.begin(a, raft.ErrInvalid)
	old.begin(raft.NewReplicaID(9, 0), raft.ErrInvalid)
	old.begin(c, raft.ErrBusy) // not reachable
	old.leads = false          // a leader that still recovers has no subscriptions
	old.begin(b, nil)
	old.Want("transfer to 2")
	old.leads = true
	old.begin(b, nil)
	old.begin(b, raft.ErrBusy)
	old.Want("tell stand by", "watch")
}
