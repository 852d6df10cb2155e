package failover

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/raft"
)

const (
	changed   = ": 409 Leadership Change"
	oneSecond = `{"batch":1,"expires":1000000000}`
)

// wantAnswers is Want for the pull requests that get a status. Their loops may run in any order.
func (w *world) wantAnswers(inboxes ...string) {
	w.T.Helper()
	var want []string
	for _, inbox := range inboxes {
		want = append(want, inbox+changed)
	}
	if got := slices.Sorted(slices.Values(w.Take())); !slices.Equal(got, want) {
		w.T.Fatalf("effects\n got %q\nwant %q", got, want)
	}
}

func TestOnlyAFollowerKeepsPullsFromTheShard(t *testing.T) {
	w := following(t)
	follower := w.keep("a", "")
	w.stream.SetStandsBy(true)
	successor := w.keep("a", "")
	w.win("a")
	if leader := w.keep("a", ""); !follower || successor || leader {
		t.Errorf("done on a follower: %v, on a successor: %v, on a leader: %v", follower, successor, leader)
	}
	w.wantCopies(false)
}

func TestNextLeaderAnswersEachWaitingPullOnce(t *testing.T) {
	w := following(t)
	w.keep("expired", oneSecond)
	w.Pass(3 * time.Second)
	for _, inbox := range []string{"twice", "gone", "held", "twice", "waiting"} {
		w.keep(inbox, oneSecond)
	}
	w.Namespace.Subscribed["gone"] = false
	w.win("held")
	w.wantAnswers("twice", "waiting")
	w.wantCopies(false)
}

// A leader that is silent sends no "408 Request Timeout".
func TestPullsDoNotExpireAfterTheLeadersLastSignOfLife(t *testing.T) {
	w := following(t)
	w.keep("a", oneSecond)
	w.Pass(copyMargin + time.Millisecond)
	w.silent = copyMargin
	w.elect(0)
	w.Pass(time.Hour)
	w.win()
	w.wantAnswers("a")
}

func TestFollowerForgetsCopies(t *testing.T) {
	w := following(t)
	w.keep("a", oneSecond)
	w.Pass(copyMargin)
	w.wantCopies(true)
	w.Pass(3 * copyMargin)
	w.wantCopies(false)

	w.keep("a", "")
	w.Pass(time.Hour)
	w.wantCopies(true)
	w.closed = true
	w.do(w.successor.Close)
	w.wantCopies(false)
	w.keep("a", "") // a loop has not heard of the end yet
	w.Want()
	w.wantCopies(false)
}

func TestCopiesAreBounded(t *testing.T) {
	w := following(t)
	for n := range 5 * consumerCopiesMax {
		w.keep(fmt.Sprint("inbox", n), "")
	}
	if n := len(w.successor.pulls.byConsumer["C"].copies); n > 2*consumerCopiesMax+8 {
		t.Errorf("%d copies", n)
	}
	limit := w.successor.shard.Config().Budget.Pool(memory.PullCopies).Limit() * 9 / 8
	w.successor.shared.CopyBytes.Add(limit)
	w.keep("late", "")
	w.successor.shared.CopyBytes.Add(-limit)
	w.win()
	got, newest := w.Take(), fmt.Sprint("inbox", 5*consumerCopiesMax-1, changed)
	if len(got) != consumerCopiesMax || !slices.Contains(got, newest) || slices.Contains(got, "late"+changed) {
		t.Errorf("%d answers", len(got))
	}
	w.wantCopies(false)
}

func TestFollowerThatWasCutOffAnswersThePullsThatTheLeaderHasMissed(t *testing.T) {
	for leaderless, want := range map[time.Duration][]string{time.Second: nil, 3 * time.Second: {"missed"}} {
		w := following(t)
		w.elect(0)
		w.keep("missed", "")
		w.Pass(leaderless)
		w.elect(c)
		w.keep("later", "")
		w.Pass(reviewDelay - time.Millisecond)
		w.Want()
		w.Pass(time.Minute)
		w.wantAnswers(want...)
	}
}

func TestReviewEndsWithItsEpoch(t *testing.T) {
	w := following(t)
	w.elect(0)
	w.keep("missed", "")
	w.Pass(3 * time.Second)
	w.elect(c)
	w.do(func() { w.stream.BeginEpoch(nil) })
	w.Pass(time.Minute)
	w.Want()
}

func TestLeaderWithoutCopiesAsksItsBestFollower(t *testing.T) {
	restarted := opened(t)
	restarted.status.Followers = []raft.FollowerStatus{{Replica: a, Match: 9}, {Replica: c, Match: 5, Reachable: true}}
	restarted.win()
	restarted.Want("tell: 3 answers in term 2")
	restarted.elect(0)
	restarted.replica.Follow()
	restarted.status.Followers = []raft.FollowerStatus{{Replica: a, Match: 4, Reachable: true}, {Replica: b, Match: 5, Reachable: true}}
	restarted.win()
	restarted.Want("tell: 2 answers in term 3")

	w := following(t)
	w.keep("a", "")
	w.hear(restarted) // one note is for another follower, and one is of another term
	w.Want()
	w.elect(c)
	w.hear(restarted)
	w.wantAnswers("a")
}

func TestCopiesAfterAHandOver(t *testing.T) {
	f := func(former raft.FollowerStatus, after time.Duration, want ...string) {
		t.Helper()
		w := following(t)
		for _, inbox := range []string{"asks again", "held", "silent"} {
			w.keep(inbox, "")
		}
		former.Replica = a
		w.status.Cause, w.status.Commit, w.status.Followers = raft.CauseTransfer, 10, []raft.FollowerStatus{former}
		w.elect(b)
		w.start(true, "held")
		w.Pull(w.stream, "asks again", "")
		w.Pass(after - time.Millisecond)
		w.Want()
		w.wantCopies(true)
		w.Pass(time.Millisecond)
		w.wantAnswers(want...)
		w.wantCopies(false)
	}
	f(raft.FollowerStatus{Match: 10, Reachable: true}, reviewDelay) // it has answered the requests itself
	f(raft.FollowerStatus{Match: 9}, reviewDelay, "silent")
	f(raft.FollowerStatus{Match: 9, Reachable: true}, handOverReviews*reviewDelay, "silent")
}

func TestLeaderListsWaitingPullsForNewFollowers(t *testing.T) {
	old := leading(t)
	old.do(old.successor.ListPulls)
	old.Want()
	old.Pull(old.stream, "a", "")
	old.Pass(time.Second)
	old.Want("list has pulls: true")
	old.Pass(time.Minute) // an equal list costs no entry
	old.Pull(old.stream, "b", "")
	old.Pass(time.Minute)
	old.Want()

	next := following(t)
	next.pulls = old.pulls
	next.win()
	next.Want("list has pulls: false", "a"+changed)
}

// deliver makes the replica's consumer deliver a new message, as if the replica applied the entries of its leader.
func (w *world) deliver(payload string, ack bool) {
	w.T.Helper()
	w.Publish(w.stream, "", payload)
	w.Pull(w.stream, "old", "")
	w.Want("old: " + payload)
	if ack {
		w.Ack(w.stream, "old", "")
	}
	w.Pass(time.Millisecond)
}

func TestDeliveriesInUncommittedEntriesAreRepeated(t *testing.T) {
	f := func(status raft.Status, want ...string) {
		t.Helper()
		w := following(t)
		w.replica.Lead()
		w.deliver("committed", false)
		w.status = status
		w.elect(b)
		w.deliver("uncommitted", false)
		w.replica.Follow()
		w.start(false)
		w.Pull(w.stream, "new", `{"batch":2}`)
		w.Want(want...)
	}
	f(raft.Status{Applied: 5, Commit: 5, Last: 7}, "new: uncommitted")
	f(raft.Status{Applied: 5, Commit: 5, Last: 6}) // only the leader's own entry is open
	f(raft.Status{Applied: 4, Commit: 5, Last: 7}) // the state at the election is not that of the commit index
	f(raft.Status{Applied: 5, Commit: 5, Last: 7, Cause: raft.CauseTransfer})
}

// The acknowledgements have probably gone to the failed leader.
func TestConsumerAtItsLimitRepeatsTheLastDeliveries(t *testing.T) {
	for idle, want := range map[time.Duration][]string{0: {"new: 2", "new: 3"}, time.Second: nil} {
		w := following(t)
		w.replica.Lead()
		w.deliver("1", true)
		w.deliver("2", false)
		w.deliver("3", false)
		w.Pass(idle)
		w.replica.Follow()
		w.win()
		w.Pull(w.stream, "new", `{"batch":2}`)
		w.Pass(reviewDelay - time.Millisecond)
		w.Want()
		w.Pass(time.Second)
		w.Want(want...)
	}
}
