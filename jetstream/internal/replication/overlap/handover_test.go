package overlap

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/transport/notes"
	"peregrine/raft"
)

func TestEachMessageIsServedByOneLeader(t *testing.T) {
	old, next := standingBy(t)
	next.get(publish("1"), publish("same"), publish("same"), publish("3"))
	old.get(publish("1"), publish("same"), publish("late copy"))
	old.Want("tell taken", "serve 1", "serve same", "serve late copy")
	old.replicate(next)

	old.signal(true)
	old.Want("flush")
	old.endFlush()
	old.Want("transfer to 2")
	old.term, old.leads = 0, false
	old.End()
	old.get(publish("3"))
	old.Want("end watch", "resubscribe", "flush")

	next.win(raft.CauseTransfer)
	next.Want("serve same", "serve 3", "flush", "flush")
	next.get(item(host.ItemPublish, "_GR_.cccccc.ssssss.inbox", "late copy"), publish("4"))
	next.Want("serve 4")

	next.Pass(time.Hour) // copies may arrive until the flush has ended
	next.endFlush()
	next.Want("stands by false", "end signal")
	next.endFlush()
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
		next.get(publish("1"))
		cause := raft.CauseNoQuorum
		if reelected {
			next.status.Term, cause = 2, raft.CauseTransfer
			next.ReviewLeader()
		}
		next.win(cause)
		next.Want("stands by false", "end signal", "resubscribe", "flush")
		if _, _, completed := next.Inherited(); completed {
			t.Errorf("reelected %v: the hand-over counts as completed", reelected)
		}
	}
}

// I5
func TestHeldPublishesOutliveSlowVotes(t *testing.T) {
	_, next := standingBy(t)
	next.get(publish("1"), publish("2"))
	next.campaign()
	next.Pass(time.Hour)
	if next.backlog == 0 {
		t.Error("publishers go on, although nobody takes their messages")
	}
	next.win(raft.CauseTransfer)
	next.Want("serve 1", "serve 2", "flush", "flush")
	if _, from, completed := next.Inherited(); from != a || !completed {
		t.Errorf("inherited from %v, completed %v", from, completed)
	}
}

// I5
func TestSuccessorKeepsItsOverflowFromItsCampaignOn(t *testing.T) {
	_, next := standingBy(t)
	next.campaign()
	next.get(item(host.ItemPublish, strings.Repeat("x", heldMax), "1"), publish("2"))
	next.holdsLink = true
	next.Pass(standbyInterval)
	if next.backlog == 0 || next.declines {
		t.Errorf("the backlog has %d bytes, and the replica declines: %v", next.backlog, next.declines)
	}
	next.win(raft.CauseTransfer)
	next.Want("serve 1", "serve 2", "flush", "flush")
}

// I5
func TestSuccessorThatHasGivenUpDeclinesTheTransfer(t *testing.T) {
	old, next := inTransfer(t)
	next.get(item(host.ItemPublish, strings.Repeat("x", heldMax), "1"))
	next.Want("stands by false", "end signal", "resubscribe", "flush")
	old.signal(false)
	old.wantCall("end watch")
	old.replicate(next)
	next.endFlush()
	next.Want("stands by true", "resubscribe", "flush")
	if !next.declines {
		t.Fatal("it accepts a transfer before it is ready again")
	}
	next.endFlush()
	next.Want("signal")
	if next.declines {
		t.Fatal("it is ready, and declines")
	}
	next.standby.giveUp()
	next.Want("stands by false", "end signal", "resubscribe", "flush")
	next.Hear(notes.Cancel.Append(nil))
	if next.declines {
		t.Error("it declines after the end of the hand-over")
	}
}

// I5
func TestSuccessorDeclinesTheTransferAfterASnapshot(t *testing.T) {
	_, next := inTransfer(t)
	next.get(publish("only the leader has it from now on"))
	next.MissNotes()
	next.Want("stands by false", "end signal", "resubscribe", "flush")
	if !next.declines {
		t.Error("it accepts the transfer without its held messages")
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
			s.wantRepeats()
		}
	}
	old.begin(b, nil)
	old.wantCall()
	pass(roundTrip / 2)
	old.replicate(next)
	next.Want("stands by true", "resubscribe", "flush far")
	pass(roundTrip)
	next.endFlush()
	next.Want("signal")
	pass(roundTrip / 2)
	old.signal(true)
	old.Want("flush far")
	next.get(publish("1"))
	pass(roundTrip)
	old.endFlush()
	old.Want("transfer to 2")
	next.win(raft.CauseTransfer)
	next.Want("serve 1", "flush far", "flush")
}

func TestPullRequestsAreHeldOnceAndRedirected(t *testing.T) {
	_, next := standingBy(t)
	next.get(item(host.ItemAbsent, "p", "pull"), item(host.ItemAbsent, "p", "pull"), item(host.ItemDirect, "g", "get"))
	next.Want("serve get")
	next.win(raft.CauseTransfer)
	next.Want("serve pull", "flush", "flush")
	if pulls, from, completed := next.Inherited(); !pulls["p"] || from != a || !completed {
		t.Errorf("inherited %v, %v, %v", pulls, from, completed)
	}
	next.get(item(host.ItemAbsent, "p", "pull"))
	next.Want("redirect")
}

// I4
func TestLeaderCancelsInsteadOfSkippingAStep(t *testing.T) {
	for state, reach := range map[attemptState]func(*side){
		calling: func(*side) {},
		flushing: func(s *side) {
			s.signal(true)
			s.Want("flush")
		},
	} {
		old := newSide(t, a)
		old.begin(b, nil)
		old.wantCall()
		reach(old)
		old.Pass(attemptTimeout - 1)
		old.wantRepeats()
		old.Pass(1)
		old.Want(cancelled(delays[state]), "tell cancel", "end watch")
		old.signal(true)
		for len(old.flushes) > 0 {
			old.endFlush()
		}
		old.WantIdle()
	}
}

// A flush ends as soon as a route is silent.
func TestLeaderWaitsForASilentRouteUnlessAServerStaysDown(t *testing.T) {
	for _, down := range []bool{false, true} {
		old, _ := standingBy(t)
		old.silent, old.down = true, down
		old.signal(true)
		old.endFlush()
		old.Want("flush")
		if !down {
			old.Pass(attemptTimeout / 2)
			old.Want()
			old.answerFences()
			old.Want()
		}
		old.Pass(absenceTimeout)
		old.Want("flush")
		old.endFlush()
		old.Want("transfer to 2")
	}
}

// I6
func TestLeaderCallsAgainIfAPublishMayHaveOvertakenAHeldOne(t *testing.T) {
	for name, change := range map[string]func(*side){
		"connects":   func(s *side) { s.syncs++ },
		"resumes":    (*side).answerFences,
		"subscribes": (*side).Subscribed,
	} {
		for _, busy := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", busy ", busy), func(t *testing.T) {
				old := newSide(t, a)
				old.silent = name == "resumes"
				old.begin(b, nil)
				old.wantCall()
				change(old)
				if busy {
					old.get(publish("1"))
					old.Want("tell taken", "serve 1")
					old.signal(true)
					old.Want("flush")
					old.endFlush()
					old.wantCall("end watch")
					old.wantTransferAfterAPublish()
					return
				}
				old.signal(true)
				old.Want("flush")
				old.endFlush()
				old.Want("transfer to 2")
			})
		}
	}
}

// I2
func TestLeaderNotesUntilItHasCancelled(t *testing.T) {
	old, _ := standingBy(t)
	old.status.Followers[0].Reachable = false
	old.Pass(absenceTimeout)
	old.wantRepeats()
	old.Do(func() { old.get(publish("1")) }) // its backlog
	old.Pass(reviewInterval)
	old.Want(cancelled("the successor is unreachable or far behind"), "tell taken", "serve 1", "tell cancel", "end watch")
	old.WantIdle()
}

func TestLeaderCancelsAfterAReload(t *testing.T) {
	old, _ := standingBy(t)
	old.End()
	old.Want("end watch", "resubscribe", "flush")
	old.TakeOver()
	old.Want("tell cancel")
}

func TestLeaderWaitsWhileItsSuccessorCatchesUp(t *testing.T) {
	old, _ := inTransfer(t)
	for range 10 {
		old.status.Followers[0].Match++
		old.Pass(time.Second)
		if len(old.Take()) == 0 || !old.Transferring() {
			t.Fatal("the leader has given the transfer up")
		}
	}
	old.Pass(transferTimeout)
	old.Take()
	if old.Transferring() {
		t.Fatal("the stream waits for a successor that makes no progress")
	}
	old.get(publish("1"))
	old.Want("tell taken", "serve 1")
	old.Pass(transferRest)
	if len(old.Take()) == 0 || !old.Transferring() {
		t.Fatal("the leader does not try again")
	}
}

func TestLeaderRepeatsItsCall(t *testing.T) {
	old, next := newSide(t, a), newSide(t, b)
	old.begin(b, nil)
	old.wantCall()
	old.notes = nil // the successor was not open yet
	old.Pass(repeatDelay)
	old.Want("tell stand by")
	old.replicate(next)
	next.Want("stands by true", "resubscribe", "flush")
	old.Pass(repeatDelay)
	old.Want("tell stand by")
	old.replicate(next)
	next.Want()
}

func TestSignalCountsForOneCall(t *testing.T) {
	old, next := standingBy(t)
	if old.call != next.call || old.call.Number == 0 {
		t.Fatalf("the leader watches %v, and the successor signals %v", old.call, next.call)
	}
	first := old.signal
	first(true)
	old.Want("flush")
	first(false) // the successor has given up
	old.wantCall("end watch")
	first(true)
	old.endFlush()
	old.Want()
	if old.call == next.call {
		t.Error("two calls have the same signal")
	}
}

func TestOperatorReplacesTheSuccessor(t *testing.T) {
	old, _ := standingBy(t)
	old.status.Followers[1].Reachable = true
	if err := errors.Join(old.Insist(b), old.Insist(c)); err != nil || old.Successor() != c {
		t.Fatalf("the successor is %v: %v", old.Successor(), err)
	}
	old.wantCall("end watch")
}

// The leader may need longer for its own queue than a route may stay unread.
func TestHeldPublishesHoldNoRouteForLong(t *testing.T) {
	old, next := standingBy(t)
	next.get(publish("2"))
	old.get(publish("1"))
	old.Want("tell taken", "serve 1")
	old.replicate(next)
	next.holdsLink = true
	next.Pass(standbyInterval)
	if next.backlog != 0 {
		t.Fatalf("the backlog has %d bytes", next.backlog)
	}
	next.win(raft.CauseTransfer)
	next.Want("serve 2", "flush", "flush")
}

func TestHeldPublishesMakePublishersWait(t *testing.T) {
	old, next := standingBy(t)
	first, second := publish("1"), publish("2")
	want := func(bytes int64) {
		t.Helper()
		if next.backlog != bytes {
			t.Fatalf("the backlog has %d bytes, want %d", next.backlog, bytes)
		}
	}
	next.get(publish("1"), publish("2"), item(host.ItemAbsent, "p", "pull"))
	want(first.Size() + second.Size())
	old.get(publish("1"))
	old.Want("tell taken", "serve 1")
	old.replicate(next)
	next.Pass(standbyInterval)
	want(second.Size())
	next.Pass(standbyInterval) // without a note
	want(0)
	next.get(publish("3"))
	next.win(raft.CauseTransfer)
	next.Want("serve 2", "serve pull", "serve 3", "flush", "flush")
	want(0)
}

func TestNextHandOverWaitsForTheMessagesOfACancelledOne(t *testing.T) {
	old, next := standingBy(t)
	old.Pass(attemptTimeout - 1)
	old.wantRepeats()
	old.Pass(1)
	old.Want(cancelled(delays[calling]), "tell cancel", "end watch")
	old.begin(b, nil)
	old.wantCall()
	old.replicate(next)
	next.get(publish("taken without a note"))
	next.Want("stands by false", "end signal", "resubscribe", "flush")
	next.endFlush()
	next.Want("stands by true", "resubscribe", "flush")
	next.win(raft.CauseTransfer)
	next.Want("flush", "flush")
}

func TestSuccessorGivesUp(t *testing.T) {
	for name, cause := range map[string]func(*side){
		"after a timeout": func(s *side) { s.Pass(standbyTimeout) },
		"without a leader": func(s *side) {
			s.status.Leader = 0
			s.Pass(leaderlessTimeout)
		},
		"with too many messages": func(s *side) { s.get(publish(strings.Repeat("x", heldMax))) },
		"if a third replica leads": func(s *side) {
			s.status.Leader, s.status.Term = c, 2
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

// I1
func TestLeaderDropsOnlyThePublishesBeforeItsFence(t *testing.T) {
	for name, lead := range map[string]func(*side){
		"after an election": func(s *side) { s.win(raft.CauseUnreachable) },
		"after a hand-over": func(s *side) {
			s.standBy(a, Call{Term: 1})
			s.get(s.delayed("taken before the notes"))
			s.win(raft.CauseTransfer)
			s.Want("stands by true", "resubscribe", "flush", "flush")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSide(t, b)
			s.silent = true
			lead(s)
			s.Pass(time.Hour)
			s.get(s.delayed("taken by another leader"), publish("from another route"))
			s.Want("serve from another route")
		})
	}
}

// I3
func TestNotesOutliveTheFlushThatLeftARouteOut(t *testing.T) {
	old, next := standingBy(t)
	old.get(publish("copy"))
	old.Want("tell taken", "serve copy")
	old.replicate(next)
	next.silent = true
	next.win(raft.CauseTransfer)
	next.endFlush()
	next.Want("flush", "stands by false", "end signal")
	next.Pass(time.Hour)
	next.get(publish("copy"), next.delayed("copy"), next.delayed("new")) // the first is another message with the same content
	next.Want("serve copy", "serve new")
	next.answerFences()
	next.Want("flush")
	next.endFlush()
	next.WantIdle()
	if next.late != nil {
		t.Error("the notes stay")
	}
}

// Fences do not cover the links between clusters.
func TestLeaderDropsPublishesUntilADistantHandOverIsFlushed(t *testing.T) {
	old := newSide(t, a)
	old.far = true
	old.begin(b, nil)
	old.wantCall()
	old.term, old.leads = 0, false
	old.End()
	old.Want("end watch", "resubscribe", "flush far")
	old.win(raft.CauseUnreachable)
	old.Pass(time.Hour)
	old.get(publish("taken by the other leader"), item(host.ItemAck, "", "ack"))
	old.endFlush()
	old.Want("serve ack")
	old.get(publish("new"))
	old.Want("serve new")
}

func TestOnlyTheNamedReplicaOfTheTermStandsBy(t *testing.T) {
	old, third, later := newSide(t, a), newSide(t, c), newSide(t, b)
	old.begin(b, nil)
	old.wantCall()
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
	old.wantCall()
}
