package overlap

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"peregrine/internal/base/invariant"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/transport/notes"
	"peregrine/raft"
)

// attempt is a hand-over on the leader. Times are those of Replica.Now.
type attempt struct {
	*Handover
	state     attemptState
	to        raft.ReplicaID
	far       bool     // a successor of this attempt is in another cluster
	stopWatch func()   // nil until a successor was told to stand by
	note      []byte   // the last note "stand by"
	repeats   int      // of that note
	flush     *flush   // in the state flushing
	senders   *senders // of the present or the planned call
	timer     timers.Timer

	deadline int64
	absentAt int64      // since then the successor is unreachable or waits for a snapshot; 0: it does not
	match    raft.Index // of the successor, during a transfer
	since    int64      // the beginning of the state, or the last change of match
}

type attemptState string

const (
	planned      attemptState = "planned"      // the note for the successor waits for a flush
	calling      attemptState = "calling"      // the successor was told to stand by
	flushing     attemptState = "flushing"     // the successor is ready
	transferring attemptState = "transferring" // the stream takes no work, and raft has the transfer
	resting      attemptState = "resting"      // the stream works between two transfers
	cancelling   attemptState = "cancelling"   // the last note waits for a task
	ended        attemptState = "ended"
)

var attemptTransitions = invariant.Transitions[attemptState]{
	planned:      {calling, cancelling, ended},
	calling:      {flushing, planned, cancelling, ended},
	flushing:     {transferring, planned, cancelling, ended},
	transferring: {resting, planned, cancelling, ended},
	resting:      {transferring, planned, cancelling, ended},
	cancelling:   {planned, ended},
}

const (
	// reviewInterval is the time between two looks at a hand-over that waits.
	reviewInterval = 250 * time.Millisecond
	// repeatDelay is the time after which a call is first repeated, because a replica that starts may miss a note. It doubles.
	repeatDelay = 500 * time.Millisecond
	// attemptTimeout is the time after which the leader cancels a hand-over. Each flush waits behind the publishes on the routes.
	attemptTimeout = 2 * time.Minute
	// absenceTimeout is the time for which a hand-over waits for a server that is down.
	absenceTimeout = time.Second
	// transferTimeout is the time for which the stream waits for a successor whose log does not grow. transferRest follows.
	transferTimeout, transferRest = 2 * time.Second, 5 * time.Second
)

// Begin starts to move the leadership to another voter. The errors are those of raft.Replica.Transfer.
func (h *Handover) Begin(to raft.ReplicaID) error {
	switch err := h.check(to); {
	case err != nil:
		return err
	case h.attempt != nil, !h.stream.Leads() && h.standby != nil: // the held messages would be lost
		return raft.ErrBusy
	case !h.stream.Leads(): // it has no subscriptions yet
		return h.replica.Transfer(to)
	}
	a := &attempt{Handover: h, state: planned, to: to, deadline: h.replica.Now() + int64(attemptTimeout)}
	h.attempt = a
	a.timer = timers.New(a)
	h.stream.ArmIn(&a.timer, reviewInterval)
	a.planCall()
	return nil
}

// Insist is Begin for the request of an operator, which replaces a hand-over to another voter.
func (h *Handover) Insist(to raft.ReplicaID) error {
	a := h.attempt
	if a == nil {
		return h.Begin(to)
	}
	if err := h.check(to); err != nil {
		return err
	}
	a.deadline = h.replica.Now() + int64(attemptTimeout)
	if a.to != to || a.state == cancelling {
		a.to = to
		a.absentAt = 0
		a.callAgain()
	}
	return nil
}

func (h *Handover) check(to raft.ReplicaID) error {
	if h.replica.Term() == 0 {
		return raft.ErrNotLeader
	}
	switch status := h.replica.Status(); {
	case to == 0:
		return raft.ErrBusy
	case to == h.replica.Self() || !slices.Contains(status.Members.Voters, to):
		return fmt.Errorf("%w: %v is not another voter", raft.ErrInvalid, to)
	case !follower(&status, to).Reachable:
		return raft.ErrBusy
	}
	return nil
}

// follower returns the leader's view of a voter. Any other replica is not reachable.
func follower(status *raft.Status, id raft.ReplicaID) raft.FollowerStatus {
	i := slices.IndexFunc(status.Followers, func(f raft.FollowerStatus) bool { return f.Replica == id })
	if i < 0 || !slices.Contains(status.Members.Voters, id) {
		return raft.FollowerStatus{}
	}
	return status.Followers[i]
}

// Note implements host.Overlap. It tells the successor that the leader takes these items. The note comes before their
// changes, so no entry has a change without its note.
func (h *Handover) Note(items []host.Item) {
	if h.attempt == nil || !h.attempt.called() {
		return
	}
	note := notes.Taken.Append(nil)
	for k := range items {
		i := &items[k]
		if onlyOnce(i) {
			note = binary.LittleEndian.AppendUint64(note, fingerprint(i))
		}
		if i.Kind == host.ItemPublish {
			h.attempt.senders.tookPublish()
		}
	}
	if len(note) > 1 {
		h.replica.Tell(note)
	}
}

func (a *attempt) enter(next attemptState) {
	attemptTransitions.Enter(&a.state, next)
	a.stream.Log().Debugf("JetStream %s has a hand-over in the state %q", a.Title(), next)
	a.flush.stop()
	a.flush = nil
	a.since = a.replica.Now()
}

// called reports whether a successor was told to stand by.
func (a *attempt) called() bool { return a.stopWatch != nil }

// callAgain begins the hand-over anew. The new note ends the earlier standby.
func (a *attempt) callAgain() {
	if a.state != planned {
		a.enter(planned)
		a.planCall()
	}
}

// planCall calls the successor once the routed servers know the subscriptions of the leader (I6).
func (a *attempt) planCall() {
	s := watchSenders(a.stream)
	a.senders = s
	a.stream.AfterFlush(false, func() {
		s.flushed = true
		if a.senders == s {
			a.callSuccessor()
		}
	})
}

// callSuccessor runs as a task.
func (a *attempt) callSuccessor() {
	if a.state != planned {
		return
	}
	a.enter(calling)
	if a.called() {
		a.stopWatch()
	}
	a.calls++
	le := binary.LittleEndian
	number := a.calls
	call := Call{Term: a.replica.Term(), Number: number}
	note := le.AppendUint64(le.AppendUint64(notes.StandBy.Append(nil), uint64(a.to)), uint64(call.Term))
	note = le.AppendUint64(note, number)
	a.far = a.far || a.replica.IsFar(a.to)
	a.calledIn = call.Term
	a.note = note
	a.repeats = 0
	a.replica.Tell(note)
	a.stopWatch = a.replica.WatchReady(call, func(ready bool) {
		if a.calls == number {
			a.hearSignal(ready)
		}
	})
}

// repeatCall runs as a task.
func (a *attempt) repeatCall() {
	if a.state == calling {
		a.replica.Tell(a.note)
	}
}

func (a *attempt) hearSignal(ready bool) {
	switch {
	case ready && a.state == calling: // other servers may have sent messages to this one alone
		a.enter(flushing)
		a.flush = a.beginFlush(a.far, a.transfer)
	case !ready && (a.state == flushing || a.state == transferring || a.state == resting): // the successor has given up
		a.callAgain()
	}
}

func (a *attempt) transfer() {
	if a.replica.Now() >= a.deadline { // the successor may have given up
		a.cancel("it has taken too long")
		return
	}
	if a.senders.mayHaveOvertaken() {
		a.callAgain()
		return
	}
	a.enter(transferring)
	a.match = 0
	_ = a.replica.Transfer(a.to) // Fire tries again
}

// cancel ends the hand-over. The leader notes its messages until the successor can know that.
func (a *attempt) cancel(reason string) {
	a.stream.Log().Warnf("JetStream %s keeps its leader, and cancels the hand-over: %s", a.Title(), reason)
	a.enter(cancelling)
	a.stream.Do(func() {
		if a.state != cancelling {
			return
		}
		if a.called() {
			a.replica.Tell(notes.Cancel.Append(nil))
		}
		a.end()
	})
}

func (a *attempt) end() {
	a.enter(ended)
	a.attempt = nil
	a.stream.Disarm(&a.timer)
	if a.called() {
		a.stopWatch()
	}
}

// delays has the reason for a hand-over that stays in a state until attemptTimeout.
var delays = map[attemptState]string{
	planned:  "the stream is too busy, or a route is late",
	calling:  "the successor is not ready, or one of its routes is late",
	flushing: "a route is late",
	resting:  "the successor does not catch up",
}

// Fire implements timers.Owner.
func (a *attempt) Fire() (more bool) {
	a.stream.ArmIn(&a.timer, reviewInterval)
	status := a.replica.Status()
	now := a.replica.Now()
	f := follower(&status, a.to)
	if f.Reachable && !f.Snapshot {
		a.absentAt = 0
	} else if a.absentAt == 0 {
		a.absentAt = now
	}
	switch {
	case a.state == cancelling:
	case a.absentAt != 0 && now-a.absentAt >= int64(absenceTimeout):
		a.cancel("the successor is unreachable or far behind")
	case a.state == transferring:
		a.reviewTransfer(f.Match, now)
	case now >= a.deadline:
		a.cancel(delays[a.state])
	case a.state == calling && now-a.since >= int64(repeatDelay)<<a.repeats:
		a.repeats++
		a.stream.Do(a.repeatCall)
	case a.state == resting && now-a.since >= int64(transferRest):
		a.transfer()
	}
	return false
}

// reviewTransfer repeats a transfer that raft has given up, for as long as the successor catches up.
func (a *attempt) reviewTransfer(match raft.Index, now int64) {
	if match > a.match {
		a.match = match
		a.since = now
	}
	if now-a.since >= int64(transferTimeout) || now >= a.deadline {
		a.enter(resting)
		return
	}
	_ = a.replica.Transfer(a.to) // ErrBusy while the last one runs
}

// Title implements timers.Owner.
func (a *attempt) Title() string { return a.stream.Title() }
